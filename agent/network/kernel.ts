/**
 * Kernel: the interface for reading and changing the host's network. `node/host/kernel.ts`
 * implements it, and `test/sim/kernel.ts` simulates it. `plan.ts` decides which network objects
 * should exist, and `diff.ts` decides which changes are needed.
 */
import type { SwarmError } from '../../lib/errors.ts'
import type { NetworkChange } from './diff.ts'
import type { FirewallView } from './other-firewalls.ts'
import type { SegmentLink, TaskLink } from './plan.ts'
import type { Segment } from './segment.ts'

export interface Kernel {
  /**
   * Reads the current state of the host's network, including objects that an earlier daemon
   * created.
   */
  read(): Promise<KernelView>
  /** Returns only the host's routes, in the same form as `KernelView.routes`. */
  readRoutes(): Promise<readonly string[]>
  /**
   * Returns the version of each task's nftables table, which is a digest of the table's rules. The
   * key is the id of the task. Tasks without a table are missing in the result.
   */
  readTaskTables(taskIds: readonly string[]): Promise<ReadonlyMap<string, string>>
  /**
   * Reserves an address for the tasks' gateway by adding it to the loopback interface. Returns
   * false if the address is already in use, for example because another tsswarm daemon on this
   * machine has just claimed it.
   */
  claimGateway(address: string): Promise<boolean>
  /**
   * Makes the changes and returns those that failed. Changes of the same object are made in order.
   * If changes in one namespace fail, those in other namespaces are still made.
   */
  apply(changes: readonly NetworkChange[]): Promise<readonly FailedChange[]>
}

export type FailedChange = {
  readonly change: NetworkChange
  /** The reason for the failure, with the message of the tool that failed. */
  readonly error: SwarmError
}

export type KernelView = FirewallView & {
  /**
   * The network links between tasks and the host. A link is left out if its configuration was
   * interrupted.
   */
  readonly links: readonly Omit<TaskLink, 'networks'>[]
  /**
   * The tasks' links to overlay and macvlan networks, by task id. A link is left out if its
   * configuration was interrupted.
   */
  readonly segmentLinks: ReadonlyMap<string, readonly SegmentLink[]>
  /**
   * For each task, the ids of the macvlan networks whose network link has disappeared from the
   * task's namespace. Such networks connect tasks directly to a physical network.
   */
  readonly lostLans: ReadonlyMap<string, readonly string[]>
  /**
   * The interface groups (`ip link … group`) of the VLAN links that were created for this host's
   * tasks.
   */
  readonly vlanGroups: readonly number[]
  readonly linkNames: readonly string[]
  /** The names of the host's bridges. `linkNames` contains them too. */
  readonly bridgeNames: readonly string[]
  /**
   * Cleanup changes that remove half-created namespaces and network links, whose creation was
   * interrupted.
   */
  readonly remains: readonly NetworkChange[]
  readonly segments: readonly Segment[]
  /**
   * Versions of the nftables tables in the networks' namespaces, by network id. The version is
   * empty if there is no table.
   */
  readonly segmentTables: ReadonlyMap<string, string>
  /** The version of the host's nftables table. Empty if there is no table. */
  readonly hostTable: string
  /**
   * All subnets to which the host has a route or in which it has an address. The subnets of the
   * host's own tasks are left out.
   */
  readonly routes: readonly string[]
  readonly addresses: readonly string[]
  /**
   * The host's addresses on which programs can listen, by the name of the network link. Link-local
   * addresses (fe80::/10) are left out.
   */
  readonly linkAddresses: ReadonlyMap<string, readonly string[]>
  readonly isForwarding: boolean
  /**
   * The MTU of the network link with the default route, or 1500 if the host has no default route.
   */
  readonly mtu: number
}
