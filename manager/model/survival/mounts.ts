/**
 * Judges each place in which a service keeps data. `copies.ts` and `backups.ts` judge the volumes
 * that have a home.
 */
import type { Service } from '../../../proto/gen/objects.ts'
import type { Mount } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { cleanMountPath as clean } from '../../../rules/data/image-volumes.ts'
import { listVolumeMounts, type VolumeMount } from '../../../rules/volume-mounts.ts'
import { driverOf, SHARE_TYPES } from '../../../rules/volume-options.ts'
import type { View } from '../../store/view.ts'
import { getMostReplicas } from '../autoscaling/replicas.ts'
import { isGlobal, isJob } from '../mode.ts'
import { describeRescue } from '../mounts/unkept-data.ts'
import { nameOfNode } from '../node.ts'
import { hostPortsOf } from '../reservations.ts'
import { findDatabaseAt, findDatabaseByPath, findWriterLimit } from '../volumes/databases.ts'
import { findVolume, listMounted, mounterOf } from '../volumes/homes.ts'
import { isLeftOutOnPurpose } from '../volumes/missed-paths.ts'
import { isShared } from '../volumes/placement.ts'
import { findMirrorObstacle } from '../volumes/targets.ts'
import { judgeHome } from './copies.ts'
import { type Finding, fails, isUnsure, keyOf, quote, toUpdate } from './finding.ts'
import type { Subject } from './restart.ts'
import type { Survey } from './survey.ts'
import { isSystemPath } from './system-paths.ts'

const NO_BACKUPS = { ms: -2, text: 'none' }
const UNKNOWN: Finding = {
  loss: { level: 'unknown', text: 'unknown' },
  backups: { ms: -1, text: 'unknown' },
}
const PER_NODE: Finding = {
  loss: { level: 'nothing', text: 'its per-node files' },
}
const ON_STORAGE: Finding = { ...UNKNOWN, survival: isUnsure('depends on its storage') }

/** `isStuck` says that the tasks could not move anyway, and that a weakness says why. */
export function judgeMounts(
  survey: Survey,
  subject: Subject,
  isStuck: boolean,
): readonly Finding[] {
  const { service } = subject
  const mounts = service.spec?.task?.container?.mounts ?? []
  const homed = listMounted(survey.view, service)
    .map(({ volume }) => volume)
    .filter(({ users }) => users.some(({ serviceId }) => serviceId === service.id))
  const named = listVolumeMounts(mounterOf(service, 1))
  return [
    ...[...new Set(homed)].flatMap((volume) => [
      ...judgeHome(survey, volume, isStuck),
      ...judgeRedis(service, volume),
    ]),
    ...mounts.flatMap((mount) => {
      if (mount.type === 'bind') return judgeBind(survey.view, subject, mount)
      if (mount.type !== 'volume') return []
      if (mount.volumeOptions.size > 0) return judgeOptions(service, mount)
      if (mount.source === '')
        return mount.readOnly
          ? []
          : judgeScratch(subject, mount.target, { isMounted: true, isMeant: true })
      const use = named.find(({ source }) => source === mount.source)
      if (use === undefined || homed.some(({ name }) => name === use.name)) return []
      return judgeHomeless(survey, subject, { ...use, isWritable: !mount.readOnly })
    }),
    ...judgeUnmounted(subject),
  ]
}

/** Only a task that has started knows the `VOLUME`s of its image. */
function judgeUnmounted(subject: Subject): readonly Finding[] {
  const { service, tasks, running } = subject
  if (
    running.length === 0 &&
    !isJob(service) &&
    (tasks.length > 0 || getMostReplicas(service.spec) > 0)
  )
    return [{ loss: { level: 'unknown', text: 'unknown' } }]
  const targets = service.spec?.task?.container?.mounts.map(({ target }) => clean(target)) ?? []
  const reported = new Set(running.flatMap(({ status }) => status?.container?.imageVolumes ?? []))
  const paths = [...reported].map(clean)
  const container = service.spec?.task?.container
  return paths
    .filter((path) => !targets.includes(path))
    .flatMap((path) => {
      const isMeant = container !== undefined && isLeftOutOnPurpose(container, paths, path)
      return judgeScratch(subject, path, { isMounted: false, isMeant })
    })
}

/**
 * `isMeant` says that the user probably does not need the files. A database still starts empty,
 * which is serious unless it is a cache.
 */
function judgeScratch(
  { service, running }: Subject,
  path: string,
  { isMounted, isMeant }: Readonly<Record<'isMounted' | 'isMeant', boolean>>,
): readonly Finding[] {
  const container = service.spec?.task?.container
  if (container === undefined || isJob(service)) return []
  const loss = { level: 'all', text: `files in ${path}` } as const
  const isDatabase = findDatabaseAt(container, clean(path)) !== undefined
  if (isMeant && !isDatabase) return [{ loss }]
  const what = isMounted ? 'an anonymous volume' : 'a VOLUME of its image without a mount'
  const only = getMostReplicas(service.spec) === 1 ? running[0] : undefined
  const volume = nameOf(service) + toSuffix(path)
  // The command lacks the flag, so that one who pastes it before the copy loses nothing.
  const advice = only
    ? `to keep its files, ${describeRescue(service, only, path, volume)}. Then add --accept-loss ${volume} to the update`
    : 'save its files first'
  return [
    {
      survival: { ...fails('restarts empty'), isRunning: true },
      loss,
      backups: NO_BACKUPS,
      weakness: {
        Kind: 'mount',
        Message: `${nameOf(service)} loses ${path}, ${what}, whenever a task is replaced: ${advice}. If the files are not needed, mount a tmpfs there`,
        IsSerious: isMounted || !isMeant,
        ...toNamedVolume(service, path),
      },
    },
  ]
}

function judgeBind(view: View, { service, running }: Subject, mount: Mount): readonly Finding[] {
  const source = clean(mount.source)
  if (isSystemPath(source)) return []
  if (mount.readOnly)
    return isGlobal(service) ? [] : [{ survival: isUnsure(`each host needs ${source}`) }]
  const node = view.nodes.get(running[0]?.nodeId ?? '')
  const place = quote(`${node === undefined ? 'NODE' : nameOfNode(node)}:${source}`)
  const isMovable = !isGlobal(service) && new Set(running.map(({ nodeId }) => nodeId)).size < 2
  return [
    {
      survival: fails('data in a host folder'),
      loss: { level: 'all', text: `files in ${source}` },
      backups: NO_BACKUPS,
      weakness: {
        Kind: 'mount',
        Message: `${nameOf(service)} writes to ${source} on its host, which has no copy and no backup: ${isMovable ? 'move the folder into a volume' : 'use a volume, and copy the files into it'}`,
        IsSerious: true,
        ...(isMovable
          ? {
              Command: `tsswarm volume import ${nameOf(service)}${toSuffix(mount.target)} ${place}`,
            }
          : toNamedVolume(service, mount.target)),
      },
    },
  ]
}

function judgeOptions(service: Service, mount: Mount): readonly Finding[] {
  const { volumeOptions: options, source, target, readOnly } = mount
  const type = options.get('type') ?? ''
  if (type === 'tmpfs') return []
  if (readOnly || driverOf(options) !== 'local' || SHARE_TYPES.includes(type)) return [ON_STORAGE]
  const weakness = {
    Kind: 'mount',
    Message: `volume ${source} is ${options.get('device')} on each host, and the swarm neither copies it nor backs it up: use a plain volume, and copy the files into it`,
    ...toNamedVolume(service, target),
  }
  return [{ ...ON_STORAGE, weakness }]
}

function toNamedVolume(service: Service, path: string): ReturnType<typeof toUpdate> {
  const [key, name] = [keyOf(service) + toSuffix(path), nameOf(service) + toSuffix(path)]
  return toUpdate(
    service,
    ['--mount-add', `type=volume,source=${name},target=${path}`],
    `mount "${key}:${path}" in its volumes, and add "${key}:" to the volumes of the file`,
  )
}

function toSuffix(path: string): string {
  return `-${clean(path)
    .split('/')
    .at(-1)
    ?.replaceAll(/[^\w.-]/g, '-')}`
}

function judgeHomeless(
  survey: Survey,
  { service, running }: Subject,
  { name, isMovable, isWritable }: VolumeMount,
): readonly Finding[] {
  const { view, nodes, sight } = survey
  const volume = findVolume(view, name)
  // A name with a template for the node or the task says that each has its own files.
  if (!isMovable || volume?.settings?.perNode) return [PER_NODE]
  if (nodes.length === 0 || running.length === 0) return [UNKNOWN]
  survey.spend(3 * nodes.length)
  if (isShared(view, name, '')) return [ON_STORAGE]
  if (volume === undefined && sight.isScoped)
    return [{ ...UNKNOWN, survival: isUnsure(`volume ${name} has no home in your scope`) }]
  if (!isWritable) return [{ survival: isUnsure(`each node has its own ${name}`) }]
  const { maxReplicas = 0, affinities = [] } = service.spec?.task?.placement ?? {}
  // Replicas that are kept apart, or that are databases, may copy their data themselves.
  const canShare =
    !isGlobal(service) &&
    maxReplicas + affinities.length + hostPortsOf({ endpoint: service.spec?.endpoint }).length ===
      0 &&
    (volume?.users.length ?? 0) === 0 &&
    findWriterLimit(view, name, [mounterOf(service, 1)]) === undefined &&
    findMirrorObstacle(view, '') === undefined
  const start = `each node has its own files in volume ${name}, without a copy or a backup`
  return [
    {
      survival: { ...fails('separate data on each node'), isRunning: true },
      loss: { level: 'all', text: "that host's files" },
      backups: NO_BACKUPS,
      weakness: {
        Kind: 'volume',
        Message: canShare
          ? `${start}: merge them, and give it one home with a mirror`
          : `${start}: if it is a cache, or the program copies its data itself, declare that`,
        Command: `tsswarm volume update ${name} ${canShare ? '--mirrors 1' : '--per-node'}`,
        IsSerious: true,
      },
    },
  ]
}

/** No copy can have what Redis has acknowledged, but holds only in its memory. */
function judgeRedis(service: Service, { name, database }: SwarmVolume): readonly Finding[] {
  const found = database || findDatabaseByPath(mounterOf(service, 1), name)
  if (found !== 'Redis') return []
  const { command = [], args = [] } = service.spec?.task?.container ?? {}
  const line = [...command, ...args].join(' ')
  if (line.includes('--appendonly yes') && line.includes('--appendfsync always')) return []
  const isLogged = line.includes('--appendonly yes')
  const text = isLogged ? "Redis's unsynced writes" : "Redis's unsaved writes"
  return [
    {
      loss: { level: 'writes', text, ms: isLogged ? 2_000 : 3_600_000 },
      note: `Redis syncs each write only with "--appendonly yes --appendfsync always". By default it saves at least once an hour.`,
    },
  ]
}
