/**
 * Kernel: the interface for reading and changing the host's network. `node/host/kernel.ts`
 * implements it, and `test/sim/kernel.ts` simulates it. `plan.ts` decides which network objects
 * should exist, and `diff.ts` decides which changes are needed.
 */
import type { SwarmError } from '../../lib/errors.ts'
import type { NetworkChange } from './change.ts'
import type { FirewallView } from './other-firewalls.ts'
import type { Segment } from './segment.ts'
import type { SegmentLink, TaskLink } from './task-link.ts'

export interface Kernel {
  /**
   * Reads the current state of the host's network, including objects that an earlier daemon
   * created. The segments of the networks in `unread` come without their neighbors, forwarding
   * entries and nftables digest.
   */
  read(unread?: ReadonlySet<string>): Promise<KernelView>
  /** Returns only the host's routes, in the same form as `KernelView.routes`. */
  readRoutes(): Promise<readonly string[]>
  /**
   * Returns the version (a digest of the rules) of each task's nftables table, by task id. Tasks
   * without a table are omitted.
   */
  readTaskTables(taskIds: readonly string[]): Promise<ReadonlyMap<string, string>>
  /**
   * Reserves an address for the tasks' gateway by adding it to the loopback interface. Returns
   * false if the address is already in use, for example because another tsswarm daemon on this
   * machine has just claimed it.
   */
  claimGateway(address: string): Promise<boolean>
  /**
   * Applies the changes and returns those that failed. Changes to the same object are applied in
   * order. A failure in one namespace does not block changes in other namespaces.
   */
  apply(changes: readonly NetworkChange[]): Promise<readonly FailedChange[]>
}

export type FailedChange = {
  readonly change: NetworkChange
  /** The reason for the failure, including the tool's error message. */
  readonly error: SwarmError
}

export type KernelView = FirewallView & {
  /**
   * The network links between tasks and the host. Links whose setup was interrupted are not listed.
   */
  readonly links: readonly Omit<TaskLink, 'networks'>[]
  /**
   * Each task's interfaces on overlay and macvlan networks, by task id. Half-created interfaces are
   * left out.
   */
  readonly segmentLinks: ReadonlyMap<string, readonly SegmentLink[]>
  /**
   * The macvlan networks whose interface is missing from a task's namespace. Maps each task id to
   * the ids of these networks.
   */
  readonly lostLans: ReadonlyMap<string, readonly string[]>
  /**
   * The interface group ids (`ip link … group`) of the VLAN interfaces that tsswarm created on this
   * host.
   */
  readonly vlanGroups: readonly number[]
  readonly linkNames: readonly string[]
  /** The names of the host's bridges. `linkNames` contains them too. */
  readonly bridgeNames: readonly string[]
  /** The actions needed to remove namespaces and interfaces whose setup was interrupted. */
  readonly remains: readonly NetworkChange[]
  readonly segments: readonly Segment[]
  /**
   * A digest of the nftables rules in each network's namespace, by network id. The digest is empty
   * if the namespace has no nftables table.
   */
  readonly segmentTables: ReadonlyMap<string, string>
  /** A digest of the rules in the host's nftables table. Empty if there is no table. */
  readonly hostTable: string
  /** The destination subnets of the host's routes. Routes to the host's tasks are left out. */
  readonly routes: readonly string[]
  readonly addresses: readonly string[]
  /**
   * The host addresses that programs can listen on, by interface name. Link-local addresses
   * (fe80::/10) are excluded.
   */
  readonly linkAddresses: ReadonlyMap<string, readonly string[]>
  readonly isForwarding: boolean
  /**
   * The MTU of the network link with the default route, or 1500 if the host has no default route.
   */
  readonly mtu: number
  /** Maps an address to the MTU of its interface, if that differs from `mtu`. */
  readonly otherMtus?: ReadonlyMap<string, number>
}
