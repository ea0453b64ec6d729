/** Derives the owners of the ports on the swarm's nodes, for the table of claims (`table.ts`). */
import type { Service } from '../../../proto/gen/objects.ts'
import type { EndpointSpec, ServiceSpec } from '../../../proto/gen/specs.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import { listMirrorRange } from '../../../rules/data/mirror.ts'
import { CONTROL_PORT, DATA_PATH_PORT, RAFT_PORT } from '../../../rules/swarm-ports.ts'
import { portKey } from '../../store/claim-keys.ts'
import { newDerived } from '../../store/derived.ts'
import type { View } from '../../store/view.ts'
import { listPorts } from '../networks.ts'
import { listFormer, type Owner, ownerOf, SWARM } from './owner.ts'

type SwarmPart = 'mirrors' | 'managers' | 'agents' | 'overlay networks'

export type PortClaim = { readonly owner: Owner } & (
  | { readonly kind: 'swarm'; readonly part: SwarmPart }
  | { readonly kind: 'published'; readonly service: Service; readonly port: PortConfig }
  /** A rollback publishes it again. */
  | { readonly kind: 'former'; readonly port: PortConfig }
)

export type TakenPort = {
  readonly port: PortConfig
  readonly inWay: PortConfig
  readonly service: Service
}

const getSwarmPorts = newDerived(['nodes', 'clusters'], listSwarmPorts)

/** Returns a function that lists the claims on a port's number and protocol. */
export function newPortClaims(view: View): (port: PortConfig) => readonly PortClaim[] {
  const listFormerPorts = newLookup(
    (key) => listFormer(view, key),
    ({ spec }) => spec,
    ({ spec }) => spec.endpoint?.ports ?? [],
  )
  const listPublished = newPublishedLookup(view)
  return (wanted) => {
    const part = findSwarmPart(view, wanted)
    return [
      ...(part === undefined ? [] : [{ kind: 'swarm', owner: SWARM, part } as const]),
      ...listPublished(wanted).map(
        ([service, port]) =>
          ({ kind: 'published', owner: ownerOf(service.spec), service, port }) as const,
      ),
      ...listFormerPorts(wanted).map(
        ([{ owner }, port]) => ({ kind: 'former', owner, port }) as const,
      ),
    ]
  }
}

/** Returns the ports on which a mirror may listen. A service can have kept one of their range. */
export function listMirrorPorts(view: View): readonly number[] {
  return [...getSwarmPorts(view)].flatMap(([key, part]) =>
    part === 'mirrors' && listPublishers(view, key).length === 0 ? Number.parseInt(key, 10) : [],
  )
}

/** Returns the services that have kept a port of the mirrors. */
export function listMirrorRivals(view: View): ReadonlySet<Service> {
  return new Set(listMirrorRange().flatMap((port) => listPublishers(view, `${port}/tcp`)))
}

function listPublishers(view: View, key: string): readonly Service[] {
  return [...view.services.by('claim', key)]
}

export function findSwarmPart(view: View, port: PortConfig): SwarmPart | undefined {
  return getSwarmPorts(view).get(portKey(port))
}

/** Returns a port of the endpoint that another service than the one with this ID publishes. */
export function findTakenPort(
  view: View,
  endpoint: EndpointSpec | undefined,
  id: string,
): TakenPort | undefined {
  const [first] = listTakenPorts(view, endpoint, id)
  return first
}

/** Yields all of these conflicts. */
export function* listTakenPorts(
  view: View,
  endpoint: EndpointSpec | undefined,
  id: string,
): Generator<TakenPort> {
  const listPublished = newPublishedLookup(view)
  for (const port of endpoint?.ports ?? [])
    for (const [service, inWay] of listPublished(port))
      if (service.id !== id && isConflicting(port, inWay)) yield { port, inWay, service }
}

/** Services can share a port in host mode, because the scheduler then puts them on different nodes. */
export function isConflicting(left: PortConfig, right: PortConfig): boolean {
  return left.publishMode === 'ingress' || right.publishMode === 'ingress'
}

function newPublishedLookup(
  view: View,
): (port: PortConfig) => readonly (readonly [Service, PortConfig])[] {
  return newLookup(
    (key) => view.services.by('claim', key),
    (service) => service,
    listPorts,
  )
}

/** A service can have thousands of ports, so the ports of each holder are grouped only once. */
function newLookup<T>(
  listHolders: (key: string) => Iterable<T>,
  identify: (holder: T) => object,
  listOwn: (holder: T) => readonly PortConfig[],
): (port: PortConfig) => readonly (readonly [T, PortConfig])[] {
  const grouped = new Map<object, ReadonlyMap<string, readonly PortConfig[]>>()
  return (wanted) => {
    const key = portKey(wanted)
    return [...(wanted.publishedPort > 0 ? listHolders(key) : [])].flatMap((holder) => {
      const ports = grouped.getOrInsertComputed(identify(holder), () =>
        Map.groupBy(listOwn(holder), portKey),
      )
      return (ports.get(key) ?? []).map((port) => [holder, port] as const)
    })
  }
}

/** The keys come from `portKey`. */
function listSwarmPorts(view: View): ReadonlyMap<string, SwarmPart> {
  const claims = new Map<string, SwarmPart>()
  for (const port of listMirrorRange()) claims.set(`${port}/tcp`, 'mirrors')
  const managerPorts = [CONTROL_PORT, RAFT_PORT]
  for (const { member, description } of view.nodes.list()) {
    if (description?.imagePort) claims.set(`${description.imagePort}/tcp`, 'agents')
    for (const { port } of description?.pathKeys ?? [])
      if (port > 0) claims.set(`${port}/udp`, 'overlay networks')
    for (const address of member ? [member.addr, member.raftAddr] : [])
      managerPorts.push(Number(address.slice(address.lastIndexOf(':') + 1)))
  }
  for (const port of managerPorts) if (port > 0) claims.set(`${port}/tcp`, 'managers')
  const [cluster] = view.clusters.list()
  return claims.set(`${cluster?.dataPathPort || DATA_PATH_PORT}/udp`, 'overlay networks')
}

/** Returns the ports that `is` publishes and `was` does not. */
export function listAddedPorts(
  was: ServiceSpec | undefined,
  is: ServiceSpec | undefined,
): readonly PortConfig[] {
  if (was?.endpoint === is?.endpoint) return []
  const kept = new Set(was?.endpoint?.ports.map(portKey))
  return (is?.endpoint?.ports ?? []).filter((port) => !kept.has(portKey(port)))
}
