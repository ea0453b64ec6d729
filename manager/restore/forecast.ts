/**
 * Says in plain words what a restore does with each node, volume and service of a backup. The user
 * reads this before anything changes. It is computed from the changes that the restore would make.
 */

import { findReference, formatReference } from '../../lib/docker/image-reference.ts'
import type { Node, NodeCopy, Service } from '../../proto/gen/objects.ts'
import { emptyBackupStatus, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { nameOf } from '../../proto/object-name.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import { getCluster } from '../ca/ca.ts'
import { getBackupSchedule } from '../model/backup-schedule.ts'
import { findRevisionOf, findVolumeStack } from '../model/backups/code.ts'
import { findMisfit } from '../model/backups/pairing.ts'
import { listFollowed } from '../model/following/tag-status.ts'
import { ImageHolders } from '../model/images/holders.ts'
import { isGlobal, isJob, isScheduled } from '../model/mode.ts'
import { matchesPlatform, nameOfNode } from '../model/node.ts'
import { matchesPlacement } from '../model/outdated-task.ts'
import { listRoutes } from '../model/routes/routes.ts'
import { expectsLiveBackup } from '../model/volumes/backup-series.ts'
import { findNodeVolume, listTaskVolumes, mounterOf, nameOfNodeId } from '../model/volumes/homes.ts'
import { findMissingTool, listRestoreTools } from '../model/volumes/targets.ts'
import { Draft } from '../store/draft.ts'
import type { View } from '../store/view.ts'
import type { OldNodes } from './old-nodes.ts'
import { describeRights } from './paused-access.ts'
import { listRestoreChanges } from './restored-state.ts'

/** `fate` is a fixed word for programs, and `text` explains it. */
export type Row<Fate> = { readonly name: string; readonly fate: Fate; readonly text: string }

export type Forecast = {
  readonly nodes: readonly Row<'this-host' | 'replaced' | 'survives' | 'lost'>[]
  readonly volumes: readonly Row<'stays' | 'standby' | 'backup' | 'no-backup' | 'new'>[]
  readonly services: readonly Row<'starts' | 'waits' | 'stopped'>[]
  readonly tokens: readonly Row<'paused'>[]
  readonly warnings: readonly string[]
}

export type ForecastOptions = {
  readonly host: Node
  readonly old: OldNodes
  /** The names of the images that the backup lacks. */
  readonly missingImages: readonly string[]
  readonly wallMs: number
}

/** The warnings about what `machine restore` resumes by itself. */
export const PAUSES = {
  backups: "scheduled backups are paused after the restore, until you run 'tsswarm backup resume'",
  notifications:
    "notifications are paused after the restore, until you run 'tsswarm notify resume NAME'",
} as const

type Situation = ForecastOptions & { readonly before: View; readonly view: View }
type Fate<K extends Exclude<keyof Forecast, 'warnings'>> = Omit<Forecast[K][number], 'name'>

export function forecastRestore(before: View, options: ForecastOptions): Forecast {
  const draft = new Draft(before)
  draft.apply(listRestoreChanges(before, options.host, options.old, options.wallMs))
  const { view } = draft
  const host = view.nodes.get(options.host.id) ?? options.host
  const situation = { ...options, before, view, host }
  const homed = [...view.volumes.list()].filter(
    ({ settings, nodeId, users }) => !settings?.perNode && (nodeId !== '' || users.length > 0),
  )
  return {
    nodes: toRows(before.nodes.list(), nameOfNode, (node) => describeNode(situation, node)),
    volumes: toRows(
      homed,
      ({ name }) => name,
      (volume) => describeVolume(situation, volume),
    ),
    services: toRows(view.services.list(), nameOf, (each) => describeService(situation, each)),
    tokens: toRows(
      view.tokens.list(),
      ({ name }) => name,
      (token) => ({ fate: 'paused', text: `is paused, and has ${describeRights(view, token)}` }),
    ),
    warnings: listWarnings(situation, homed),
  }
}

function toRows<T, F>(
  objects: Iterable<T>,
  getName: (object: T) => string,
  describe: (object: T) => Omit<Row<F>, 'name'>,
): readonly Row<F>[] {
  return [...objects]
    .map((object) => ({ name: getName(object), ...describe(object) }))
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
}

function describeNode({ old }: Situation, node: Node): Fate<'nodes'> {
  if (node === old.self) return { fate: 'this-host', text: 'is this host, and keeps its volumes' }
  if (node === old.replaced)
    return { fate: 'replaced', text: 'is replaced by this host, which gets its labels' }
  return old.survivorIds.has(node.id)
    ? { fate: 'survives', text: "survives: run 'tsswarm swarm reconnect' on it" }
    : { fate: 'lost', text: 'is lost' }
}

function describeVolume({ before, old, host }: Situation, volume: SwarmVolume): Fate<'volumes'> {
  const { nodeId, standbys, settings, users, backups } = volume
  const [standby] = standbys
  if (hasLatestCopy(host, volume)) return { fate: 'stays', text: 'uses its files on this host' }
  if (old.survivorIds.has(nodeId))
    return { fate: 'stays', text: `stays on ${nameOfNodeId(before, nodeId)}` }
  const ofHost = describeHostCopies(host, volume)
  if (ofHost !== undefined) return ofHost
  if (!volume.isRestoreDue && nodeId === '' && !volume.needsRestore)
    return { fate: 'new', text: 'starts empty, because no task had used it yet' }
  if (!volume.isRestoreDue)
    return {
      fate: 'no-backup',
      text: backups?.repository
        ? `has no backups in its settings: restore it by hand from ${backups.repository}`
        : 'has no backup: its data is lost with its node',
    }
  const when = users.length === 0 ? ', when a service mounts it' : ''
  if (standby !== undefined) {
    const node = nameOfNodeId(before, standby.nodeId)
    return { fate: 'standby', text: `switches to its standby on ${node}${when}` }
  }
  const repository = settings?.backup?.destination?.repository
  if (expectsLiveBackup(volume))
    return {
      fate: 'backup',
      text: `waits for 'tsswarm volume restore --allow-inconsistent', because its backups in ${repository} hold files that were changing`,
    }
  const doubt = backups?.repository === repository ? '' : ', if it has one by now'
  const text = `gets its latest backup from ${repository}${doubt}${when}`
  return { fate: 'backup', text: `${text}${describeMisfit(before, volume)}` }
}

/** The managers prefer the newest copy that this host lists to any backup (`../volumes/search.ts`). */
function describeHostCopies(host: Node, volume: SwarmVolume): Fate<'volumes'> | undefined {
  const listed = (host.description?.volumeSupport?.copies ?? []).filter(
    ({ volumeId, epoch }) => volumeId === volume.id && epoch >= volume.epoch,
  )
  const listEpochs = (kind: NodeCopy['kind']): readonly number[] =>
    listed.flatMap((copy) => (copy.kind === kind ? copy.epoch : []))
  const isKnown = (epoch: number): boolean =>
    volume.copies.some((copy) => copy.nodeId === host.id && copy.epoch === epoch)
  const kept = Math.max(0, ...listEpochs('kept').filter((epoch) => !isKnown(epoch)))
  if (listEpochs('standby').some((epoch) => epoch > kept)) {
    const note =
      kept > 0 ? `; copy ${kept} is kept, and may have writes that the standby lacks` : ''
    const text = `switches to its standby on this host, which may lack the last writes${note}`
    return { fate: 'standby', text }
  }
  if (kept === 0) return undefined
  return {
    fate: 'backup',
    text: `waits for your choice between copy ${kept} on this host and a backup`,
  }
}

/** The backup of the swarm knows only the backups of volumes that were made before it. */
function describeMisfit(view: View, volume: SwarmVolume): string {
  const { succeededWallMs: wallMs, isEmpty, stack } = volume.backups ?? emptyBackupStatus
  const misfit = wallMs > 0 && findMisfit(view, volume, { wallMs, isEmpty, stack })
  if (!misfit) return ''
  const revision = findRevisionOf(view, findVolumeStack(volume) ?? '', stack)
  return revision === undefined
    ? `; unless it has a later one, it may not fit its services, because ${misfit}`
    : `; unless it has one from after the last deployment, its stack goes back to revision ${revision}`
}

/** Returns whether the host has files that are at least as new as those of the volume's home. */
function hasLatestCopy({ id, description }: Node, volume: SwarmVolume): boolean {
  const live = description?.volumeSupport?.copies.find(
    ({ kind, volumeId }) => kind === 'live' && volumeId === volume.id,
  )
  if (live === undefined || id === volume.nodeId) return false
  return live.epoch >= volume.epoch && volume.copies.every(({ epoch }) => epoch !== live.epoch)
}

function describeService(situation: Situation, service: Service): Fate<'services'> {
  const { view, host, old } = situation
  const mode = service.spec?.mode
  if (mode?.kind === 'replicated' && mode.replicated.replicas === 0)
    return { fate: 'stopped', text: 'stays scaled to 0' }
  if (isScheduled(service))
    return { fate: 'stopped', text: "is paused until you run 'tsswarm service resume'" }
  const survivors = [...old.survivorIds].flatMap((id) => view.nodes.get(id) ?? [])
  const [node] = [host, ...survivors].filter((each) => fits(service, each))
  const volumes = [...view.volumes.list()].filter(({ users }) =>
    users.some(({ serviceId }) => serviceId === service.id),
  )
  const bare = volumes.find((each) => describeVolume(situation, each).fate === 'no-backup')
  const obstacle =
    (bare && `for the data of volume ${bare.name}`) ??
    findMissingImage(situation, service) ??
    (node === undefined ? `for a node that fits ${describePlacement(service)}` : undefined)
  if (obstacle !== undefined) return { fate: 'waits', text: `waits ${obstacle}` }
  const homeIds = volumes.map(({ nodeId, standbys }) =>
    old.survivorIds.has(nodeId) ? nodeId : standbys[0]?.nodeId,
  )
  const awaited = [...homeIds, node?.id].find((id) => id !== undefined && id !== host.id)
  const verb = isJob(service) && !isGlobal(service) ? 'runs what it had not completed' : 'starts'
  const when = volumes.some(({ isRestoreDue }) => isRestoreDue) ? ' when its data is back' : ''
  return {
    fate: 'starts',
    text: awaited ? `${verb} when ${nameOfNodeId(view, awaited)} is back` : `${verb}${when}`,
  }
}

function fits(service: Service, node: Node): boolean {
  const platforms = service.spec?.task?.placement?.platforms ?? []
  return (
    node.spec?.availability === 'active' &&
    matchesPlacement(service, node) &&
    (platforms.length === 0 || platforms.some((each) => matchesPlatform(node, each)))
  )
}

function describePlacement({ spec }: Service): string {
  const { constraints = [], platforms = [] } = spec?.task?.placement ?? {}
  const processors = platforms.map(({ architecture }) => architecture).filter(Boolean)
  return constraints.join(', ') || processors.join(' or ') || 'it'
}

function findMissingImage(
  { before, missingImages }: Situation,
  { spec }: Service,
): string | undefined {
  const reference = findReference(spec?.task?.container?.image ?? '')
  if (reference === undefined || missingImages.length === 0) return undefined
  const holders = new ImageHolders(before)
  const tag = { ...reference, digest: undefined }
  const pinned = holders.pin(reference)
  const names = [pinned, ...(holders.pin(tag).digest === pinned.digest ? [tag] : [])]
  const missing = names.map(formatReference).find((name) => missingImages.includes(name))
  return missing && `for image ${missing}, which the backup lacks`
}

function listWarnings(situation: Situation, homed: readonly SwarmVolume[]): readonly string[] {
  const { before, view, host, old } = situation
  const services = [...view.services.list()]
  const restored = homed.filter(({ isRestoreDue, standbys }) => isRestoreDue && !standbys[0])
  const inTheWay = homed.filter(
    (each) =>
      each.nodeId !== host.id && findNodeVolume(host, each.name) && !hasLatestCopy(host, each),
  )
  const { spec } = getCluster(before)
  const about = (names: readonly string[], text: string): string | false =>
    names.length > 0 && `${text}: ${[...new Set(names)].toSorted().join(', ')}`
  const stacksWith = (...fates: readonly Fate<'volumes'>['fate'][]): readonly string[] =>
    homed
      .filter((each) => each.users[0] && fates.includes(describeVolume(situation, each).fate))
      .flatMap((each) => findVolumeStack(each) ?? [])
  const surviving = stacksWith('stays', 'standby')
  const warnings = [
    about(
      stacksWith('backup').filter((stack) => surviving.includes(stack)),
      'these stacks get backups beside data that has survived, so their volumes are not from one instant',
    ),
    about(
      services.flatMap((service) => listUnsavedMounts(view, service)),
      'these mounts have no backups, and hold only what each host has',
    ),
    about(
      [...before.nodes.list()].filter(hidesImages).map(nameOfNode),
      'these nodes had image-exchange off, so the backup lacks what was built or loaded there',
    ),
    about(
      inTheWay.map(({ name }) => name),
      `this host has its own files for these volumes, which are not used${old.replaced ? ` unless you add --survivor ${nameOfNode(old.replaced)}` : ''}`,
    ),
    // A backup that is only verified has no host yet.
    host.description?.hostname !== '' &&
      restored.map((each) => findMissingTool(host, listRestoreTools(each))).find(Boolean),
    getBackupSchedule(view).isPaused && PAUSES.backups,
    view.destinations.size > 0 && PAUSES.notifications,
    view.tokens.size > 0 &&
      "tokens are paused after the restore, because some may have been removed since the backup: confirm them with 'tsswarm token resume NAME' or 'tsswarm token resume --all'",
    services.some(({ spec }) => spec?.endpoint?.ports[0] ?? listRoutes(view, spec)[0]) &&
      'routes and ports open as they were at the backup: add again each guard that came later, and close what you had closed since',
    view.branches.size > 0 &&
      "stacks follow no branch after the restore, until you run 'tsswarm stack follow resume STACK'",
    about(
      listFollowed(view).map(({ name }) => name),
      "these services follow no tag after the restore, until you run 'tsswarm service follow resume NAME'",
    ),
    spec?.autolockManagers === true && 'autolock stays on, with the unlock key of that time',
  ]
  return warnings.flatMap((warning) => warning || [])
}

function hidesImages({ description }: Node): boolean {
  return (
    description?.runtime === 'containerd' && !description.imagePort && !description.loadedImages[0]
  )
}

/** Returns the bind mounts, and the volumes of which each node has its own. */
function listUnsavedMounts(view: View, service: Service): readonly string[] {
  const mounter = mounterOf(service, 1)
  const homed = listTaskVolumes(view, mounter).filter(({ users }) => users.length > 0)
  const binds = (mounter.spec?.container?.mounts ?? []).filter(({ type }) => type === 'bind')
  return [
    ...listVolumeMounts(mounter)
      .filter(({ name, isMovable }) => isMovable && !homed.some((each) => each.name === name))
      .map(({ name }) => name),
    ...binds.map(({ source }) => source),
  ]
}
