/**
 * Decides what becomes of the bind mounts whose source is on the client's machine, which the nodes
 * do not have (docs/folders.md). Data becomes a volume. Other files are sent along with the stack,
 * as configs or in an image. A bind mount stays only where a node may have data in it.
 */
import { existsSync, statSync } from 'node:fs'
import { mapOrRefuse, runOrRefuse } from '../../../lib/compose/faults/refusal-list.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { CONTAINER, PLACEMENT } from '../../../lib/docker/spec-paths.ts'
import { isCode } from '../../../lib/errors.ts'
import {
  at,
  compact,
  type Json,
  listAt,
  numberAt,
  objectAt,
  setAt,
  textAt,
  textsAt,
} from '../../../lib/json/json.ts'
import { findSubpath } from '../../../lib/linux-paths.ts'
import type { VolumeStatus } from '../../../rules/api/volume-status.ts'
import type { StackObjects } from '../../../rules/stack/map-project.ts'
import { applyAll, type StackContext, unlessEmpty } from '../../../rules/stack/mapping.ts'
import type { Client } from '../../client.ts'
import { listDeployed } from '../deployed-specs.ts'
import {
  type Bind,
  describeLostFiles,
  findDeployedSpec,
  isHidden,
  isSpread,
  listBinds,
  listTargets,
  MOUNTS,
  wasSent,
} from './binds.ts'
import { hasDataFile, hasTemplates, isNamedLikeFile } from './data-source.ts'
import { type LargeSource, toImageMounts } from './folder-images.ts'
import type { FolderMerge } from './folder-merges.ts'
import { type FolderUpload, type Planning, planUpload } from './folder-uploads.ts'
import {
  type FolderVolume,
  listFolderVolumes,
  listInnerMounts,
  mayCreate,
  nameOfVolume,
  toVolumeMount,
} from './folder-volumes.ts'
import { withMergeLabel } from './merge-label.ts'
import { isHollow, readSource, type Source } from './read-source.ts'
import { type SentFile, toFolderMounts, toSentFiles } from './send-source.ts'

type Swarm = {
  readonly deployed: readonly Json[]
  readonly volumes: ReadonlyMap<string, VolumeStatus>
  /** The reply of `/info`, if the daemon runs on the client's machine. */
  readonly local: Json
}

type Outcome = {
  readonly mounts: readonly Json[]
  readonly files?: readonly SentFile[]
  readonly large?: LargeSource
}

export type ProjectFiles = {
  readonly objects: StackObjects
  readonly uploads: readonly FolderUpload[]
  readonly merges: readonly FolderMerge[]
  readonly large: readonly LargeSource[]
  readonly deployed: readonly Json[]
  /** The lines to print after the notes about the services. */
  readonly messages: readonly string[]
}

const EMPTY_FOLDER: Source = { isFolder: true, files: [], emptyFolders: [] }

/** Returns the stack's objects with the files that its services mount. Throws for refused mounts. */
export async function withProjectFiles(
  objects: StackObjects,
  context: StackContext,
  { client, isPreview, isPlan, dataFrom }: Omit<Planning, 'warn'>,
): Promise<ProjectFiles> {
  const binds = mapOrRefuse(objects.Services, (spec) => listBinds(spec, context)).flat()
  if (binds.length === 0)
    return { objects, uploads: [], merges: [], large: [], deployed: [], messages: [] }
  const swarm = await readSwarm(client, context)
  const kept = new Map(
    binds.flatMap((bind) => {
      const outcome = keepDeployed(bind, swarm, context.stack)
      return outcome ? [[bind, outcome] as const] : []
    }),
  )
  const open = binds.filter((bind) => !kept.has(bind))
  const volumes = await listFolderVolumes(open, { ...swarm, isPreview }, context)
  const messages: string[] = []
  const warn = (line: string): void => void messages.push(line)
  const planned = await Promise.allSettled(
    volumes.map((each) => planUpload(each, context, { isPreview, isPlan, dataFrom, warn, client })),
  )
  const bySource = Map.groupBy(open, ({ source }) => source)
  const [decided, due] = runOrRefuse(
    () =>
      mapOrRefuse(open, (bind) => {
        const sharers = bySource.get(bind.source) ?? []
        return [bind, decide(bind, { sharers, volumes, swarm }, context)] as const
      }),
    () =>
      mapOrRefuse(planned, (result) => {
        if (result.status === 'rejected') throw result.reason
        return result.value ?? []
      }).flat(),
  )
  const fresh = volumes.find(({ status }) => status === undefined)
  if (fresh !== undefined && !isPreview)
    warn(
      `note: the data of these folders lives in the swarm from now on, and deployments add only what you change: an administrator gets it out with 'tsswarm volume look ${fresh.name} -o FILE.tar'`,
    )
  const outcomes = new Map([...kept, ...decided].map(([{ mount }, outcome]) => [mount, outcome]))
  const large = [...outcomes.values()].flatMap((each) => each.large ?? [])
  const merges = due.filter((each): each is FolderMerge => 'offer' in each)
  const Services = objects.Services.map((spec) => withMergeLabel(spec, merges, swarm.deployed))
  return {
    objects: withObjects({ ...objects, Services }, outcomes),
    uploads: due.filter((each) => !('offer' in each)),
    merges,
    large,
    deployed: swarm.deployed,
    messages,
  }
}

async function readSwarm(client: Client, { stack, repository }: StackContext): Promise<Swarm> {
  // A role may lack the permission to list the volumes.
  const unlessHidden = (error: unknown): undefined => {
    if (!isCode(error, 'permission-denied')) throw error
  }
  const isLocal = client.isLocal && repository === undefined
  const [deployed, volumes = [], local] = await Promise.all([
    listDeployed(client, stack),
    client.ask('GET /volumes', {}).catch(unlessHidden),
    isLocal ? client.get('/info') : undefined,
  ])
  // A removed volume has no data that a service would get.
  const present = volumes.filter(({ State }) => State !== 'removed')
  const byName = new Map(present.map((each) => [each.Name, each]))
  return { deployed, volumes: byName, local }
}

/** The managers mount the volume in place of a folder that `volume import` has moved. */
function keepDeployed(bind: Bind, swarm: Swarm, stack: string): Outcome | undefined {
  const moved = [...swarm.volumes.values()].find(
    ({ Imported, Labels }) =>
      Imported?.ReplacesFolder &&
      Labels[STACK_LABEL] === stack &&
      findSubpath(bind.source, Imported.Folder) !== undefined,
  )
  const before = findDeployed(bind, swarm)
  if (moved !== undefined) bind.say(`is kept in volume ${moved.Name}`)
  else if (before === undefined) return undefined
  else {
    const advice = `: move it into a volume with 'tsswarm volume import ${nameOfVolume(stack, bind.path)} NODE:${bind.source}'`
    bind.say(
      `stays a bind mount of ${bind.source} on the node, as it is deployed${bind.isReadOnly ? '' : advice}`,
    )
  }
  return keep(bind, before)
}

type Surroundings = {
  /** All mounts of the same source. They must see the same files. */
  readonly sharers: readonly Bind[]
  readonly volumes: readonly FolderVolume[]
  readonly swarm: Swarm
}

function decide(bind: Bind, around: Surroundings, { project, stack }: StackContext): Outcome {
  const { sharers, volumes, swarm } = around
  const { source, target, path } = bind
  const volume = volumes.find(({ binds }) => binds.includes(bind))
  // A service that mounts the whole project must not count as a second writer of its database.
  const isReadOnly = bind.isReadOnly || volume === undefined
  const inner = listInnerMounts(volumes, { ...bind, isReadOnly }, stack)
  if (volume !== undefined && volume.status === undefined) checkUnbound(bind, volume, swarm)
  if (volume !== undefined) return { mounts: [toVolumeMount(volume, bind, stack), ...inner] }
  const covered = [...listTargets(bind.spec), ...inner.map((each) => textAt(each, 'Target'))]
  const hidden = new Set(covered.flatMap((each) => findSubpath(each, target) || []))
  const isWithheld = bind.isInHome && !(isHidden(path) && isHollow(source))
  const found = isWithheld
    ? ({ reason: 'is in your home folder, whose files are not sent', kind: 'other' } as const)
    : readSource(source, { project: project.folder, hidden })
  const isWritten = sharers.some((each) => !each.isReadOnly)
  const isSendable = !('reason' in found) && found.files.length > 0
  const isForHost = 'reason' in found && found.kind === 'other'
  if (isForHost && sharers.every((each) => runsHere(each, swarm))) {
    bind.say('is mounted from this host, which is the only node that can run the service')
    return keep(bind, undefined)
  }
  const sayReadOnly = (): void => {
    if (!bind.isReadOnly)
      bind.say(
        'is sent along with the stack, so writes to it fail: for data, use a named volume, or else add :ro',
      )
  }
  if ('reason' in found && found.kind === 'large') {
    const large = { ...bind, isFolder: statSync(source).isDirectory(), hidden }
    checkLarge(large, found.reason)
    sayReadOnly()
    return { mounts: [...toImageMounts(large, stack), ...inner], large }
  }
  if (isForHost)
    throw bind.refuse(
      `${found.reason}, and the nodes do not have it: put the files into the project or the image, or write an absolute path and a constraint such as node.hostname==NODE`,
    )
  const sent = 'reason' in found ? EMPTY_FOLDER : found
  const isScratch = hasTemplates(
    bind,
    sent.files.map((file) => file.path),
  )
  if (!isSendable && inner.length === 0) checkEmpty(bind, 'reason' in found, swarm)
  else if (isWritten && hasDataFile(source, sent))
    throw bind.refuse('is the project itself and holds data: mount a folder with the data alone')
  else if (isScratch) bind.say('has templates, so it takes new files, and loses them with the task')
  else sayReadOnly()
  const place = { stack, path, target }
  return {
    mounts: [...toFolderMounts(sent, place, isScratch), ...inner],
    files: toSentFiles(sent, place),
  }
}

/** The deployed folder may be the same one in another checkout, whose data a new volume would lack. */
function checkUnbound(bind: Bind, { name }: FolderVolume, { deployed }: Swarm): void {
  const before = listAt(findDeployedSpec(bind, deployed), ...MOUNTS).find(
    (each) => textAt(each, 'Target') === bind.target,
  )
  if (textAt(before, 'Type') !== 'bind' || at(before, 'ReadOnly') === true) return
  const folder = textAt(before, 'Source')
  throw bind.refuse(
    `would get a new volume, but the service has its data in ${folder} on its node: write that path, or move the data with 'tsswarm volume import ${name} NODE:${folder}'. To begin without it, first run 'tsswarm service update --mount-rm ${bind.target} ${textAt(bind.spec, 'Name')}'`,
  )
}

function checkLarge(large: LargeSource, reason: string): void {
  const outer = listAt(large.spec, ...MOUNTS).find((each) =>
    findSubpath(large.target, textAt(each, 'Target')),
  )
  if (!large.isFolder && outer !== undefined)
    throw large.refuse(
      `${reason}, and its target is in another mount: mount the file's folder instead`,
    )
}

/** Docker shows an empty folder too. But a site that was not built must not replace the live one. */
function checkEmpty(bind: Bind, isMissing: boolean, { deployed }: Swarm): void {
  const what = isMissing ? 'does not exist' : 'has no files'
  if (wasSent(bind, deployed)) throw bind.refuse(describeLostFiles(isMissing))
  if (isMissing && (isNamedLikeFile(bind.source) || !mayCreate(bind)))
    throw bind.refuse(`${what}: create it, or remove the mount`)
  bind.say(`${what}, so the service gets an empty folder, which is read-only`)
}

function withObjects(objects: StackObjects, outcomes: ReadonlyMap<Json, Outcome>): StackObjects {
  const objectsOf = (kind: SentFile['kind']): readonly Json[] => {
    const files = [...outcomes.values()].flatMap(({ files = [] }) => files)
    const own = files.filter((file) => file.kind === kind)
    return [...new Map(own.map(({ object }) => [textAt(object, 'Name'), object])).values()]
  }
  return {
    ...objects,
    Secrets: [...objects.Secrets, ...objectsOf('Secret')],
    Configs: [...objects.Configs, ...objectsOf('Config')],
    Services: objects.Services.map((spec) => withOutcomes(spec, outcomes)),
  }
}

/** Returns a deployed mount whose data the service sees today, or is meant to share. */
function findDeployed(bind: Bind, { deployed }: Swarm): Json {
  const mountsOf = (each: Json): readonly Json[] =>
    listAt(each, ...MOUNTS).filter(
      (mount) => textAt(mount, 'Type') === 'bind' && textAt(mount, 'Source') === bind.source,
    )
  const [own] = mountsOf(findDeployedSpec(bind, deployed))
  return own ?? deployed.flatMap(mountsOf).find((mount) => at(mount, 'ReadOnly') !== true)
}

function runsHere({ spec, source }: Bind, { local }: Swarm): boolean {
  if (local === undefined || !existsSync(source)) return false
  const here = [
    `node.id==${textAt(local, 'Swarm', 'NodeID')}`,
    `node.hostname==${textAt(local, 'Name')}`,
  ]
  const constraints = textsAt(spec, ...PLACEMENT, 'Constraints').map((each) =>
    each.replaceAll(' ', ''),
  )
  return numberAt(local, 'Swarm', 'Nodes') === 1 || constraints.some((each) => here.includes(each))
}

/**
 * A node that lacks the source must not create it, or the task would start without its data. A
 * service with a task on several nodes has always had a folder on each, and goes on like that.
 */
function keep({ mount, spec, isReadOnly }: Bind, before: Json): Outcome {
  const CreateMountpoint =
    isSpread({ spec }) && !isReadOnly ? at(before, 'BindOptions', 'CreateMountpoint') : undefined
  const BindOptions = unlessEmpty(compact({ ...objectAt(mount, 'BindOptions'), CreateMountpoint }))
  return { mounts: [compact({ ...objectAt(mount), BindOptions })] }
}

function withOutcomes(spec: Json, outcomes: ReadonlyMap<Json, Outcome>): Json {
  const given = listAt(spec, ...MOUNTS)
  if (!given.some((mount) => outcomes.has(mount))) return spec
  const files = given.flatMap((mount) => outcomes.get(mount)?.files ?? [])
  const references = (['Secret', 'Config'] as const).map((kind) => {
    const path = [...CONTAINER, `${kind}s`]
    const added = files.filter((file) => file.kind === kind).map(({ reference }) => reference)
    return [path, unlessEmpty([...listAt(spec, ...path), ...added])] as const
  })
  const mounts = given.flatMap((mount) => outcomes.get(mount)?.mounts ?? [mount])
  return applyAll(setAt(spec, MOUNTS, mounts), references)
}
