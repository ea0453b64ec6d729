/**
 * NameTable: the data that the keeper, a helper process, needs to answer DNS queries from this
 * node's tasks. It is plain data, because it is sent to the keeper and written to a file. It is
 * built from the node's tasks and from the managers' list of tasks and services on each network.
 * `name-answer.ts` resolves the names.
 */

import { SHORT_ID_LENGTH } from '../../../lib/docker/short-id.ts'
import { isEqual } from '../../../lib/equal.ts'
import type { Endpoint, NetworkService } from '../../../proto/gen/dispatcher.ts'
import type { PortProtocol } from '../../../proto/gen/types.ts'
import { areAllInternal } from '../../../rules/data/closed-network.ts'
import type { NetworkTable } from '../swarm/network-table.ts'

export type NameTable = {
  readonly networks: readonly NetworkNames[]
  readonly askers: readonly DnsClient[]
}

/**
 * A task that sends DNS queries. The resolver identifies the task by `address`, the source address
 * of its queries. The address belongs to the task's veth pair with the host, and cannot be spoofed.
 */
export type DnsClient = {
  readonly address: string
  /**
   * Ids of the task's networks, in DNS lookup order. If a name exists on several networks, the
   * first one wins. The ingress network comes last.
   */
  readonly networkIds: readonly string[]
  /**
   * The id of the task's service. Empty if the task has no service, or if the service is unknown.
   */
  readonly serviceId: string
  readonly stack: string
  /**
   * Whether all of the task's networks are internal. If so, the task cannot resolve names outside
   * the swarm.
   */
  readonly isInternal: boolean
  /**
   * The upstream DNS servers from the service's spec. If the list is empty, the node's own DNS
   * servers are used.
   */
  readonly nameServers: readonly string[]
  /** DNS aliases visible only to this container (`docker run --link`), as `container:alias`. */
  readonly links?: readonly string[]
}

export type NetworkNames = {
  readonly id: string
  readonly name: string
  readonly subnets: readonly string[]
  readonly services: readonly ServiceNames[]
  readonly tasks: readonly TaskNames[]
  /** Absent if no task has a host name of its own. */
  readonly hostnames?: readonly Hostname[]
}

/** A host name that tasks of one service have. */
export type Hostname = {
  readonly name: string
  readonly stack: string
  readonly addresses: readonly string[]
}

export type ServiceNames = {
  readonly id: string
  /** The service's name, followed by its aliases on this network. */
  readonly names: readonly string[]
  /** The service's stack, or empty if it is not part of one. */
  readonly stack: string
  /**
   * The service's virtual IPs. If there are none, the service's names resolve to the addresses of
   * its tasks.
   */
  readonly virtualIps: readonly string[]
  readonly ports: readonly NamedPort[]
}

export type NamedPort = {
  readonly name: string
  readonly protocol: PortProtocol
  readonly targetPort: number
}

export type TaskNames = {
  /** The task's two DNS names: its container name and its short container id. */
  readonly names: readonly string[]
  readonly serviceId: string
  readonly addresses: readonly string[]
  readonly isServing: boolean
  /** Whether the task's process is running, even if it is not healthy yet. */
  readonly isStarted: boolean
}

export type NamedTask = Pick<DnsClient, 'links'> & {
  readonly id: string
  /** The task's address on the veth pair that connects the task to the host. */
  readonly address: string
  /** Ids of the task's networks, in interface order. */
  readonly networkIds: readonly string[]
  /** The DNS servers from the service's spec (`DnsConfig.nameservers`). */
  readonly nameServers: readonly string[]
}

/**
 * Builds the table of DNS names that these tasks can resolve. `tables` lists the tasks and services
 * on each network of this node.
 */
export function planNames(tables: readonly NetworkTable[], tasks: readonly NamedTask[]): NameTable {
  const specs = new Map(tables.map(({ network }) => [network.id, network.spec]))
  const ports = collectPorts(tables)
  return {
    networks: tables.map((table) => toNetworkNames(table, ports)),
    askers: tasks.map(({ id, address, networkIds, nameServers, links = [] }) => ({
      address,
      ...findService(tables, id),
      networkIds: [
        ...networkIds.filter((id) => specs.get(id)?.ingress !== true),
        ...networkIds.filter((id) => specs.get(id)?.ingress === true),
      ],
      isInternal: areAllInternal(networkIds.map((id) => ({ spec: specs.get(id) }))),
      nameServers,
      ...(links.length === 0 ? {} : { links }),
    })),
  }
}

function findService(
  tables: readonly NetworkTable[],
  taskId: string,
): Pick<DnsClient, 'serviceId' | 'stack'> {
  const on = tables.find(({ endpoints }) => endpoints.has(taskId))
  const serviceId = on?.endpoints.get(taskId)?.serviceId ?? ''
  return { serviceId, stack: on?.services.get(serviceId)?.stack ?? '' }
}

function toNetworkNames(
  table: NetworkTable,
  ports: ReadonlyMap<string, readonly NamedPort[]>,
): NetworkNames {
  const { network, services, endpoints } = table
  const hostnames = listHostnames(table)
  return {
    id: network.id,
    name: network.spec?.annotations?.name ?? '',
    subnets: network.ipam.map((each) => each.subnet),
    services: [...services.values()].map(({ id, name, aliases, virtualIps, stack }) => ({
      id,
      names: [name, ...aliases],
      stack,
      virtualIps,
      ports: ports.get(id) ?? [],
    })),
    // Each node has an endpoint on the ingress network. This endpoint is not a task and has no
    // name, so it is left out.
    tasks: [...endpoints.values()]
      .filter(({ name }) => name !== '')
      .map(({ id, name, serviceId, addresses, serving, starting }) => ({
        names: [name, id.slice(0, SHORT_ID_LENGTH)],
        serviceId,
        addresses,
        isServing: serving,
        isStarted: serving || starting,
      })),
    ...(hostnames.length > 0 && { hostnames }),
  }
}

function listHostnames({ services, endpoints }: NetworkTable): readonly Hostname[] {
  const named = [...endpoints.values()].filter(({ hostname }) => hostname !== '')
  return [...Map.groupBy(named, ({ serviceId }) => serviceId)].flatMap(([serviceId, tasks]) =>
    [...Map.groupBy(tasks, ({ hostname }) => hostname)].map(([name, namesakes]) => ({
      name,
      stack: services.get(serviceId)?.stack ?? '',
      addresses: listMostReady(namesakes).flatMap(({ addresses }) => addresses),
    })),
  )
}

/**
 * Chooses among tasks with the same host name, such as a task and its replacement. A task need not
 * be serving, because the members of a cluster must find each other before they become healthy.
 */
function listMostReady(tasks: readonly Endpoint[]): readonly Endpoint[] {
  const ranks = [tasks.filter(({ serving }) => serving), tasks.filter(({ starting }) => starting)]
  return ranks.find(({ length }) => length > 0) ?? tasks.filter(({ lost }) => !lost)
}

/**
 * Returns each service's ports by service id, merged across all networks. The managers list ingress
 * ports only for the ingress network, but a service accepts connections to these ports on all of
 * its networks.
 */
function collectPorts(tables: readonly NetworkTable[]): ReadonlyMap<string, readonly NamedPort[]> {
  const found = new Map<string, readonly NamedPort[]>()
  for (const service of tables.flatMap((table) => [...table.services.values()])) {
    const known = found.get(service.id) ?? []
    const others = namedPorts(service).filter((port) => !known.some((each) => isEqual(each, port)))
    found.set(service.id, [...known, ...others])
  }
  return found
}

function namedPorts({ ports }: NetworkService): readonly NamedPort[] {
  return ports
    .filter((port) => port.name !== '')
    .map(({ name, protocol, targetPort }) => ({ name, protocol, targetPort }))
}
