/**
 * Decides what becomes of the bind mounts whose source is on the client's machine, such as
 * `./app.conf` (docs/stack-data.md#files-of-the-project). Nodes do not have such a source, so it is sent
 * along with the stack or refused. It stays a bind mount only where a node may have data in it.
 */
import { existsSync, statSync } from 'node:fs'
import { posix } from 'node:path'
import { findNode, itemsOf } from '../../lib/compose/node.ts'
import { AUTOSCALE_LABEL } from '../../lib/docker/autoscale-label.ts'
import { CONTAINER, PLACEMENT } from '../../lib/docker/spec-paths.ts'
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
} from '../../lib/json/json.ts'
import type { StackObjects } from '../../lib/stack/map-project.ts'
import {
  applyAll,
  findServiceKey,
  note,
  type StackContext,
  unlessEmpty,
} from '../../lib/stack/mapping.ts'
import { locateFile } from '../../rules/file-target.ts'
import type { Client } from '../client.ts'
import { looksLikeData } from './data-source.ts'
import { listDeployed } from './deployed-specs.ts'
import { isWithin, readSource, type Source } from './read-source.ts'
import { type SentFile, toFolderMounts, toSentFiles } from './send-source.ts'

const MOUNTS = [...CONTAINER, 'Mounts']
const ON_ONE_NODE = 'an absolute path and a constraint such as node.hostname==NODE'

type Bind = {
  readonly spec: Json
  readonly mount: Json
  /** The key of the service in the Compose file, and the position among its volumes. */
  readonly key: string
  readonly index: number
  readonly source: string
  readonly target: string
  readonly isReadOnly: boolean
  /** The contents of the source, or why it cannot be sent. */
  readonly found: Source | string
}

type Swarm = {
  readonly deployed: readonly Json[]
  /** The reply of `/info`, if the daemon runs on the client's machine. */
  readonly local: Json
}

type Outcome = { readonly mounts: readonly Json[]; readonly files: readonly SentFile[] }

/** Returns the stack's objects with the files that its services mount. Throws for a refused mount. */
export async function withProjectFiles(
  objects: StackObjects,
  context: StackContext,
  client: Client,
): Promise<StackObjects> {
  const binds = objects.Services.flatMap((spec) => listBinds(spec, context))
  if (binds.length === 0) return objects
  const swarm = {
    deployed: await listDeployed(client, context.stack),
    local:
      client.isLocal && context.repository === undefined ? await client.get('/info') : undefined,
  }
  const bySource = Map.groupBy(binds, ({ source }) => source)
  const outcomes = new Map(
    binds.map((bind) => [
      bind.mount,
      decide(bind, bySource.get(bind.source) ?? [], swarm, context),
    ]),
  )
  const objectsOf = (kind: SentFile['kind']): readonly Json[] => {
    const files = [...outcomes.values()].flatMap(({ files }) => files)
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

function listBinds(spec: Json, { project, stack, repository }: StackContext): readonly Bind[] {
  const key = findServiceKey(project, stack, textAt(spec, 'Name')) ?? ''
  const written = itemsOf(findNode(project.source, 'services', key, 'volumes'))
  return written.flatMap((item, index) => {
    const node = findNode(item, 'source')
    const origin = node?.kind === 'value' ? node.origin : undefined
    const target = textAt(listAt(project.model, 'services', key, 'volumes')[index], 'target')
    const mount = listAt(spec, ...MOUNTS).find((each) => textAt(each, 'Target') === target)
    if (origin === undefined || textAt(mount, 'Type') !== 'bind') return []
    const source = textAt(mount, 'Source')
    if (repository !== undefined && (origin === 'home' || !isWithin(source, repository)))
      throw project.refuse(
        ['services', key, 'volumes', String(index)],
        'the source is outside of the repository: for a folder of the node, write an absolute path',
      )
    const found =
      origin === 'home'
        ? 'is in your home folder, whose files are not sent'
        : readSource(source, { project: project.folder, hidden: listHidden(spec, target) })
    return {
      spec,
      mount,
      key,
      index,
      source,
      target,
      isReadOnly: at(mount, 'ReadOnly') === true,
      found,
    }
  })
}

/** Returns the paths in the folder at `target` that the service's other mounts and files cover. */
function listHidden(spec: Json, target: string): ReadonlySet<string> {
  const filesOf = (kind: 'secret' | 'config', member: string): readonly string[] =>
    listAt(spec, ...CONTAINER, member).map((each) =>
      locateFile(kind, { target: textAt(each, 'File', 'Name') }),
    )
  const mounts = listAt(spec, ...MOUNTS).map((each) => textAt(each, 'Target'))
  const all = [...mounts, ...filesOf('secret', 'Secrets'), ...filesOf('config', 'Configs')]
  return new Set(all.map((each) => posix.relative(target, each)))
}

/** `sharers` are all mounts of the same source. They must see the same files. */
function decide(
  bind: Bind,
  sharers: readonly Bind[],
  swarm: Swarm,
  context: StackContext,
): Outcome {
  const { project, stack, notes } = context
  const { source, target, isReadOnly, found, key } = bind
  const path = posix.relative(project.folder, source)
  const shown = path.startsWith('../') ? source : `./${path}`
  const say = (text: string): void => note({ notes, name: key }, shown, text)
  const before = findDeployed(bind, swarm)
  if (before !== undefined) {
    say(`stays a bind mount of ${source} on the node, as it is deployed`)
    return keep(bind, before)
  }
  const obstacle = findObstacle(sharers)
  const isWritten = sharers.some((each) => !each.isReadOnly && isFolder(each.source))
  if ((obstacle !== undefined || isWritten) && sharers.every((each) => runsHere(each, swarm))) {
    say('is mounted from this host, which is the only node that can run the service')
    return keep(bind, undefined)
  }
  if (obstacle !== undefined || typeof found === 'string')
    throw project.refuse(['services', key, 'volumes', String(bind.index)], `${shown} ${obstacle}`)
  if (!isReadOnly)
    say(
      'is sent along with the stack, so writes to it fail: for data, use a named volume, or else add :ro',
    )
  const place = { stack, path, target }
  return { mounts: toFolderMounts(found, place), files: toSentFiles(found, place) }
}

/** Returns why the source cannot be sent, followed by the alternatives. */
function findObstacle(sharers: readonly Bind[]): string | undefined {
  const forData = `for data, use a named volume, or ${ON_ONE_NODE}`
  for (const { source, found, isReadOnly, key } of sharers) {
    if (typeof found === 'string')
      return `${found}, and the nodes do not have it: ${forData}; other files belong into the image, or into configs or secrets`
    if (found.isFolder && found.files.length === 0) return `has no files: ${forData}`
    if (!isReadOnly && looksLikeData(source, found))
      return `looks like data, which a copy would not keep: ${forData}; if ${key} only reads it, add :ro, and it is sent along with the stack`
  }
  return undefined
}

/** Returns a deployed mount whose data the service sees today, or is meant to share. */
function findDeployed({ spec, source }: Bind, { deployed }: Swarm): Json {
  const mountsOf = (each: Json): readonly Json[] =>
    listAt(each, ...MOUNTS).filter(
      (mount) => textAt(mount, 'Type') === 'bind' && textAt(mount, 'Source') === source,
    )
  const [own] = mountsOf(deployed.find((each) => textAt(each, 'Name') === textAt(spec, 'Name')))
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
  const isSpread =
    at(spec, 'Mode', 'Global') !== undefined ||
    at(spec, 'Labels', AUTOSCALE_LABEL) !== undefined ||
    numberAt(spec, 'Mode', 'Replicated', 'Replicas') > 1
  const CreateMountpoint =
    isSpread && !isReadOnly ? at(before, 'BindOptions', 'CreateMountpoint') : undefined
  const BindOptions = unlessEmpty(compact({ ...objectAt(mount, 'BindOptions'), CreateMountpoint }))
  return { mounts: [compact({ ...objectAt(mount), BindOptions })], files: [] }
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

function isFolder(path: string): boolean {
  return existsSync(path) && statSync(path).isDirectory()
}
