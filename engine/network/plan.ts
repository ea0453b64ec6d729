/**
 * Computes the plan: the desired state of a host's kernel networking, including the nftables
 * tables. The plan lets tasks reach each other and the outside world, and lets clients reach
 * published ports. The same input always produces the same plan.
 *
 * Each task has a routed point-to-point link to the host. It also has one link for each of its
 * networks. That link leads to a bridge in the network's own namespace (a "segment").
 *
 * `diff.ts` computes the changes between two plans. `commands.ts` and `segment-commands.ts` convert
 * the changes into commands.
 */
import type { InterfaceSettings } from '../../proto/gen/standalone.ts'
import type { LinkOptions } from '../../rules/link-options.ts'
import type { ClosedLinks } from './blocked-forwarding.ts'
import { type IngressPort, newSandboxTable, SANDBOX } from './ingress.ts'
import type { Lan } from './lan.ts'
import type { NftTable } from './nft-table.ts'
import type { Firewall } from './other-firewalls.ts'
import { gatewayOf } from './pool.ts'
import type { PublishedPort } from './published.ts'
import type { Segment } from './segment.ts'
import { newSegmentTable, type VirtualIp } from './segment-table.ts'
import { newHostTable } from './table.ts'
import { newTaskTable } from './task-table.ts'

export type NetworkPlan = {
  readonly hash: string
  /**
   * The /20 subnet that provides the addresses for the point-to-point links between this host and
   * its tasks.
   */
  readonly pool: string
  /**
   * The address that all tasks on this host use as their gateway. It is assigned to the host's
   * loopback interface, because the tasks' veth pairs have no common bridge.
   */
  readonly gateway: string
  /** The network links between the tasks and this host, sorted by task id. */
  readonly links: readonly TaskLink[]
  /** The published ports, sorted by protocol and number. */
  readonly ports: readonly PublishedPort[]
  /** Third-party firewalls on this host that drop task traffic unless a rule accepts it. */
  readonly droppingFirewalls: readonly Firewall[]
  readonly closedLinks: ClosedLinks
  readonly segments: readonly Segment[]
  /**
   * The virtual IPs of services, by network id. A network has no entry until the managers have sent
   * its list of services and tasks.
   */
  readonly virtualIps: ReadonlyMap<string, readonly VirtualIp[]>
  /**
   * The ports that the ingress sandbox, a separate network namespace, forwards to tasks. Undefined
   * until the managers have told this node which services publish ports on the ingress network.
   */
  readonly ingressPorts: readonly IngressPort[] | undefined
  readonly hostTable: NftTable
  /**
   * The desired nftables table of each task's namespace, by task id. Unlisted tasks keep their old
   * table.
   */
  readonly taskTables: ReadonlyMap<string, NftTable>
  /**
   * The desired nftables table for each network's namespace, by network id. A network has no entry
   * until its data arrives from the managers. Until then, the table in the kernel is left as it is.
   */
  readonly segmentTables: ReadonlyMap<string, NftTable>
}

/**
 * A task's direct network link to the host. `address` is the address of the task's end. The other
 * end is in the host's namespace. The ingress sandbox, which forwards published ports, has such a
 * link too (`ingress.ts`).
 */
export type TaskLink = {
  readonly taskId: string
  readonly address: string
  readonly mtu: number
  /**
   * Whether the host drops the task's outgoing connections, except for DNS. True if all of the
   * task's networks are internal.
   */
  readonly isConfined: boolean
  /**
   * Whether this is a standalone container on the default network. The host routes packets between
   * such containers.
   */
  readonly isOnBridge?: boolean
  /**
   * The MAC address and link-local addresses that were requested for a standalone container's
   * interface on the default network.
   */
  readonly settings?: InterfaceSettings
  /**
   * One interface per network of the task, numbered from eth0. The interface that connects the task
   * to the host is not in this list.
   */
  readonly networks: readonly SegmentLink[]
}

export type SegmentLink = {
  readonly networkId: string
  /** The zero-based position of this interface among the task's interfaces. */
  readonly place: number
  /**
   * The task's addresses on the network, with the subnet's prefix length. The IPv4 address comes
   * first.
   */
  readonly addresses: readonly string[]
  /** The options that the service's spec sets for this network link. Absent if there are none. */
  readonly options?: LinkOptions
  /**
   * The MAC address and link-local addresses that were requested for this interface. Only
   * standalone containers have such settings.
   */
  readonly settings?: InterfaceSettings
  /**
   * The settings of a macvlan link, which attaches directly to one of the host's interfaces. Absent
   * for a link to a swarm network.
   */
  readonly lan?: Lan
}

export type NetworkInput = Omit<
  NetworkPlan,
  'gateway' | 'hostTable' | 'taskTables' | 'segmentTables'
> & {
  /**
   * The port that the host's DNS resolver listens on, at the gateway address. Undefined if there is
   * no resolver.
   */
  readonly dnsPort: number | undefined
  /** UDP port on which all nodes receive the VXLAN packets of overlay networks. */
  readonly vxlanPort: number
  /** The UDP port from which the daemon probes other nodes. Absent until it first does so. */
  readonly probePort?: number | undefined
}

/**
 * Computes the desired state of the host's network. All lists in the plan are sorted, so that two
 * plans can be compared. The nftables tables of unchanged networks are reused from the `last` plan.
 */
export function planNetwork(input: NetworkInput, last?: NetworkPlan): NetworkPlan {
  const { dnsPort, vxlanPort, probePort, ...rest } = input
  const gateway = gatewayOf(input.pool)
  const links = [...input.links].sort((a, b) => compare(a.taskId, b.taskId))
  const ports = [...input.ports].sort(
    (a, b) => compare(a.protocol, b.protocol) || a.publishedPort - b.publishedPort,
  )
  const plan = { ...rest, gateway, links, ports }
  return {
    ...plan,
    hostTable: newHostTable({ ...plan, dnsPort, vxlanPort, probePort }),
    taskTables: planTaskTables(input, gateway),
    segmentTables: planSegmentTables(input, last),
  }
}

function planTaskTables(
  { links, ingressPorts, dnsPort }: NetworkInput,
  gateway: string,
): ReadonlyMap<string, NftTable> {
  const tables = new Map<string, NftTable>()
  const shared = dnsPort === undefined ? undefined : newTaskTable(gateway)
  for (const { taskId, networks } of links) {
    const isSandbox = taskId === SANDBOX
    const own = isSandbox ? ingressPorts && newSandboxTable(ingressPorts) : shared
    if (own !== undefined && networks.length > 0) tables.set(taskId, own)
  }
  return tables
}

/**
 * Returns the nftables tables for the networks' namespaces. Unchanged tables are reused from the
 * last plan, because rebuilding a table with thousands of virtual IPs is slow.
 */
function planSegmentTables(
  { segments, virtualIps }: NetworkInput,
  last: NetworkPlan | undefined,
): ReadonlyMap<string, NftTable> {
  return new Map(
    segments.flatMap(({ networkId, subnets }) => {
      const own = virtualIps.get(networkId)
      if (own === undefined) return []
      const known =
        last?.virtualIps.get(networkId) === own ? last.segmentTables.get(networkId) : undefined
      const gateways = subnets.map(({ gateway }) => gateway).filter((gateway) => gateway !== '')
      return [[networkId, known ?? newSegmentTable(own, gateways)]]
    }),
  )
}

function compare(left: string, right: string): number {
  return left < right ? -1 : left > right ? 1 : 0
}
