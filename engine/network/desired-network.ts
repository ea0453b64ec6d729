/**
 * Describes the desired state of a host's kernel networking, and the input that it is computed
 * from. `plan.ts` computes it.
 */
import type { ClosedLinks } from './blocked-forwarding.ts'
import type { IngressPort } from './ingress.ts'
import type { NftTable } from './nft-table.ts'
import type { Firewall } from './other-firewalls.ts'
import type { PublishedPort } from './published.ts'
import type { Segment } from './segment.ts'
import type { VirtualIp } from './segment-table.ts'
import type { Shield } from './shield.ts'
import type { TaskLink } from './task-link.ts'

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
  /** The bridge networks whose containers the host can reach at their addresses. */
  readonly reachedBridges?: readonly string[]
  /** Absent if containers may reach the swarm's ports and the cloud's metadata service. */
  readonly shield?: Shield | undefined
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
