/**
 * Decides which copy of each Docker volume goes to which node of tsswarm. Where the data is not
 * certain, or would not reach a service, the move is blocked until the user decides.
 */
import { SERVICE_ID_LABEL } from '../../lib/docker/labels.ts'
import {
  at,
  flagAt,
  type Json,
  labelsAt,
  listAt,
  numberAt,
  setAt,
  textAt,
} from '../../lib/json/json.ts'
import { emptyContainerSpec, emptyMount, emptyTaskSpec } from '../../proto/gen/specs.ts'
import { extensionPath } from '../../rules/docker/extensions.ts'
import { listVolumeMounts } from '../../rules/volume-mounts.ts'
import { blocker, type Finding, note, warning } from './finding.ts'
import { hasSlotVolumes, isGlobal } from './record.ts'
import { DRIVER, isLocalStorage, translateService } from './services.ts'
import type { Situation } from './situation.ts'
import type { OldService, OldStack } from './stacks.ts'
import {
  findNamed,
  idOf,
  labelOf,
  listMounts,
  nameOf,
  nameOfNode,
  ownNodeOf,
  REPLICAS,
  unique,
} from './swarms.ts'

/** The nodes of tsswarm on which each service would start, with one ID for each task. */
export type Forecast = ReadonlyMap<string, readonly string[]>

export type VolumeCopy = {
  readonly name: string
  readonly labels: Json
  readonly fromId: string
  readonly toId: string
}

export type VolumePlan = {
  readonly copies: readonly VolumeCopy[]
  /** The volumes of tsswarm that are deleted first. */
  readonly replaced: readonly string[]
  readonly findings: readonly Finding[]
}

/** One slot's mount of a volume. `name` is undefined if it would differ in tsswarm. */
type Use = {
  readonly service: OldService
  readonly mount: Json
  readonly name: string | undefined
  /** Undefined if all tasks of the service mount the name. */
  readonly slot: number | undefined
}

export function planVolumes(stack: OldStack, situation: Situation, forecast: Forecast): VolumePlan {
  const uses = stack.services.flatMap((service) => listUses(service, situation))
  const plans = [...Map.groupBy(uses, ({ name, mount }) => name ?? textAt(mount, 'Source'))].map(
    ([name, users]) => planVolume({ name, users, stack, situation, forecast }),
  )
  return {
    copies: plans.flatMap(({ copies }) => copies),
    replaced: plans.flatMap(({ replaced }) => replaced),
    findings: [
      ...plans.flatMap(({ findings }) => findings),
      ...stack.services.flatMap((service) => describeAnonymous(service, situation)),
    ],
  }
}

/**
 * Returns the spec with its copied volumes declared as external. Its tasks then wait for a node
 * with the data, and never get an empty volume. A global service has no choice of nodes.
 */
export function withExternalVolumes(
  spec: Json,
  service: OldService,
  { copies }: VolumePlan,
  situation: Situation,
): Json {
  const uses = Map.groupBy(listUses(service, situation), ({ mount }) => textAt(mount, 'Source'))
  const declared = [...uses]
    .filter(([, slots]) => slots.every(({ name }) => copies.some((copy) => copy.name === name)))
    .map(([Source]) => ({ Source, External: true }))
  return declared.length === 0 || isGlobal(spec)
    ? spec
    : setAt(spec, extensionPath('Volumes'), declared)
}

/** Returns the names that `--skip-volume` and `--replace-volume` can mean. */
export function listVolumeNames(situation: Situation): readonly string[] {
  return situation.stacks
    .flatMap(({ services }) => services)
    .flatMap((service) => listUses(service, situation))
    .map(({ name, mount }) => name ?? textAt(mount, 'Source'))
}

/** Returns whether a container can write to the volume. */
export function isWriter(container: Json, name: string): boolean {
  return listAt(container, 'Mounts').some((mount) => nameOf(mount) === name && flagAt(mount, 'RW'))
}

export function nameOfContainer(container: Json): string {
  return String(listAt(container, 'Names')[0] ?? idOf(container)).replace(/^\//, '')
}

function listUses(service: OldService, situation: Situation): readonly Use[] {
  const { spec } = service
  const count = Math.max(
    1,
    numberAt(spec, ...REPLICAS),
    numberAt(spec, 'Mode', 'ReplicatedJob', 'TotalCompletions'),
  )
  return listMounts(translateService(service, situation), 'volume').flatMap((mount): Use[] => {
    const expand = (slot: number): string | undefined => findName(service, mount, slot)
    if (isGlobal(spec) || expand(1) === expand(2))
      return [{ service, mount, name: expand(isGlobal(spec) ? 0 : 1), slot: undefined }]
    return Array.from({ length: count }, (_, index) => index + 1).map((slot) => ({
      service,
      mount,
      name: expand(slot),
      slot,
    }))
  })
}

function findName({ name, spec }: OldService, mount: Json, slot: number): string | undefined {
  const mounts = [{ ...emptyMount, type: 'volume' as const, source: textAt(mount, 'Source') }]
  const labels = labelsAt(spec, 'Labels')
  const [one, other] = ['a', 'b'].flatMap((serviceId) =>
    listVolumeMounts({
      spec: { ...emptyTaskSpec, container: { ...emptyContainerSpec, mounts } },
      serviceId,
      serviceAnnotations: { name, labels },
      slot,
    }),
  )
  return one?.isMovable && one.name === other?.name ? one.name : undefined
}

type Case = {
  readonly name: string
  readonly users: readonly Use[]
  readonly stack: OldStack
  readonly situation: Situation
  readonly forecast: Forecast
}

function planVolume(given: Case): VolumePlan {
  const { name, users, stack, situation } = given
  const { source, target, options } = situation
  const only = (finding: Finding): VolumePlan => ({ copies: [], replaced: [], findings: [finding] })
  const refuse = (text: string): VolumePlan =>
    only(blocker(`volume ${name} ${text}, or leave its data behind with --skip-volume ${name}`))
  const driver = users.map(({ mount }) => at(mount, ...DRIVER)).find((d) => !isLocalStorage(d))
  if (driver !== undefined) return only(describeStorage(name, driver, target.nodes))
  const present = findNamed(target.volumes, name)
  const isPresent = (present?.Nodes ?? []).length > 0 || present?.Home !== undefined
  if (options.skipped.includes(name))
    return only(
      warning(
        `volume ${name} is not copied, and ${isPresent ? "tsswarm's is used" : 'starts empty'}`,
      ),
    )
  if (users.some((use) => use.name === undefined))
    return refuse('has a name that depends on an ID or on the node: give it a fixed name')
  if (users.some(({ service }) => hasSlotVolumes(service.spec) && hasSlotGap(service)))
    return refuse('belongs to a service whose running slots are not 1 to N: deploy it anew')
  if (isPresent && isBroughtByOther(given))
    return only(note(`volume ${name} came with another stack, and is used as it is in tsswarm`))
  const fromIds = findSources(given)
  if (typeof fromIds === 'string') return refuse(fromIds)
  const isReplaced = [...options.replaced, ...(stack.mark?.copying ?? [])].includes(name)
  if (isPresent && !isReplaced)
    return refuse(
      `exists in tsswarm, and may have data that Docker lacks: delete it with --replace-volume ${name}`,
    )
  const writer = fromIds
    .flatMap((id) => source.engines.get(id)?.containers ?? [])
    .filter((each) => !stack.services.some(({ id }) => id === labelOf(each, SERVICE_ID_LABEL)))
    .find((container) => isWriter(container, name))
  if (writer !== undefined)
    return refuse(`is also written by the container ${nameOfContainer(writer)}: stop that first`)
  const copies = pairCopies(given, fromIds)
  if (typeof copies === 'string') return refuse(copies)
  const stale = [...source.engines]
    .filter(([id, { volumes }]) => !fromIds.includes(id) && findNamed(volumes, name))
    .map(([id]) => nameOfNode(source, id))
  const findings = [
    ...(isPresent ? [warning(`volume ${name} is deleted in tsswarm first, with its data`)] : []),
    ...copies.map(({ fromId, toId }) =>
      note(
        `volume ${name} is copied from ${nameOfNode(source, fromId)} to ${nameOfNode(target, toId)}`,
      ),
    ),
    ...(fromIds.length === 0 ? [note(`volume ${name} does not exist yet, and starts empty`)] : []),
    ...stale.map((node) => warning(`the volume ${name} on ${node} is unused, and stays behind`)),
  ]
  return { copies, replaced: isPresent ? [name] : [], findings }
}

function hasSlotGap({ places }: OldService): boolean {
  return places.some(({ slot }, index) => slot !== index + 1)
}

function isBroughtByOther({ name, stack, situation }: Case): boolean {
  return situation.stacks
    .filter((other) => other !== stack && other.mark?.phase === 'moved')
    .flatMap(({ services }) => services.flatMap((service) => listUses(service, situation)))
    .some((use) => use.name === name)
}

/** Returns the Docker nodes whose volumes hold the data, or the reason why they are unknown. */
function findSources({ name, users, situation }: Case): readonly string[] | string {
  const { source } = situation
  const used = users.flatMap(({ service, slot }) =>
    service.places.filter((place) => (slot ?? place.slot) === place.slot).map((p) => p.nodeId),
  )
  const names = (ids: readonly string[]): string =>
    ids.map((id) => nameOfNode(source, id)).join(', ')
  const asked = used.length > 0 ? unique(used) : source.nodes.map(idOf)
  const unseen = asked.filter((id) => !source.engines.has(id))
  if (unseen.length > 0) return `cannot be read on ${names(unseen)}: add the socket with --from`
  const holders = asked.filter((id) => findNamed(source.engines.get(id)?.volumes ?? [], name))
  if (used.length > 0 && holders.length < asked.length)
    return `is gone from ${names(asked.filter((id) => !holders.includes(id)))}: restore it`
  if (used.length === 0 && holders.length > 1)
    return `is on ${names(holders)}, and no task shows which is current: remove the others`
  return holders
}

/** Returns the copies that give each new task its data, or the reason why there are none. */
function pairCopies(given: Case, fromIds: readonly string[]): readonly VolumeCopy[] | string {
  const { name, users, situation, forecast } = given
  const { source, target, pairs } = situation
  const wanted = unique(
    users.flatMap(({ service, slot }) => {
      const nodes = forecast.get(service.name) ?? []
      return slot === undefined ? nodes : (nodes[(slot - 1) % nodes.length] ?? [])
    }),
  )
  const isRunning = users.some(({ service }) => service.places.length > 0)
  // The plan says elsewhere why no task can start.
  if (fromIds.length === 0 || (wanted.length === 0 && isRunning)) return []
  const toIds = wanted.length > 0 ? wanted : [ownNodeOf(target)]
  const copy = (fromId: string, toId: string): VolumeCopy => {
    const labels = at(findNamed(source.engines.get(fromId)?.volumes ?? [], name), 'Labels')
    return { name, labels, fromId, toId }
  }
  const [first = ''] = fromIds
  if (fromIds.length === 1 && users.every(({ mount }) => flagAt(mount, 'ReadOnly')))
    return toIds.map((toId) => copy(first, toId))
  // A new node of a global service starts with an empty volume in Docker too.
  const mayGrow = users.every(({ service }) => isGlobal(service.spec))
  if (toIds.length < fromIds.length || (toIds.length > fromIds.length && !mayGrow))
    return `is used on ${fromIds.length} of Docker's nodes, but its tasks would run on ${toIds.length} here, and each node has its own: change the constraints or the replicas`
  const free = new Set(toIds)
  const take = (id: string | undefined): string | undefined =>
    id !== undefined && free.delete(id) ? id : undefined
  return fromIds
    .map((fromId) => ({
      fromId,
      toId: take(idOf(pairs.find(({ old }) => idOf(old) === fromId)?.next)),
    }))
    .map(({ fromId, toId }) => copy(fromId, toId ?? take([...free][0]) ?? ''))
}

function describeStorage(name: string, driver: Json, nodes: readonly Json[]): Finding {
  const plugin = textAt(driver, 'Name') || 'local'
  const isOffered = nodes
    .flatMap((node) => listAt(node, 'Description', 'Engine', 'Plugins'))
    .some((each) => textAt(each, 'Type') === 'Volume' && textAt(each, 'Name') === plugin)
  if (plugin !== 'local' && !isOffered)
    return blocker(`volume ${name} needs the plugin ${plugin}: start it on a new node first`)
  const [type, device] = [textAt(driver, 'Options', 'type'), textAt(driver, 'Options', 'device')]
  if (type === 'tmpfs') return note(`volume ${name} is in memory, and starts empty`)
  const place = device || `the driver ${textAt(driver, 'Name')}`
  return warning(`volume ${name} is not copied: the new nodes must find its data at ${place}`)
}

/** Docker deletes an anonymous volume with its container, so not even the way back has its data. */
function describeAnonymous(
  service: OldService,
  { source, options }: Situation,
): readonly Finding[] {
  const named = listMounts(service.spec, 'volume').map((mount) => textAt(mount, 'Source'))
  return [...source.engines.values()]
    .flatMap(({ containers }) => containers)
    .filter((container) => labelOf(container, SERVICE_ID_LABEL) === service.id)
    .flatMap((container) => listAt(container, 'Mounts'))
    .filter((mount) => /^[0-9a-f]{64}$/.test(nameOf(mount)) && !named.includes(nameOf(mount)))
    .map((mount) => {
      const key = `${service.name}:${textAt(mount, 'Destination')}`
      const text = `Docker deletes the anonymous volume ${key} when the service stops`
      return options.skipped.includes(key)
        ? warning(text)
        : blocker(
            `${text}: put its files into a named volume, or accept this with --skip-volume ${key}`,
          )
    })
}
