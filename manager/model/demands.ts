/**
 * Demands are a task's requirements on a node: constraints, platforms, and the drivers and MTUs of
 * the task's networks. Demands do not depend on what else runs on the node. The scheduler uses them
 * to choose a node. A rolling update also checks that a node meets the demands before stopping an
 * old task to make room there.
 */

import type { Network, Node } from '../../proto/gen/objects.ts'
import type { Platform } from '../../proto/gen/types.ts'
import { isEncrypted } from '../../rules/encryption.ts'
import { findIpamPlugin } from '../../rules/plugins/drivers.ts'
import { type Constraint, matchesConstraints } from './constraint.ts'
import { isNodeAllocated } from './networks.ts'
import { getNetworkMtu, hasNetworkDriver, hasPlugin, matchesPlatform } from './node.ts'

export type NetworkDemand = {
  readonly driver: string
  readonly ipamPlugin?: string
  readonly isEncrypted: boolean
  /** The MTU that the node must support, in bytes. 0 means any MTU. */
  readonly mtu: number
}

export type Demands = {
  readonly constraints: readonly Constraint[]
  /**
   * The driver, encryption and MTU that a node must support for the task's networks. Network ids
   * are left out, so that more tasks can share one list of suitable nodes.
   */
  readonly networks: readonly NetworkDemand[]
  readonly platforms: readonly Platform[]
  readonly volumePlugins: readonly string[]
}

export type UnmetDemand =
  'constraints' | 'network' | 'volume-plugin' | 'encryption' | 'mtu' | 'platform'

/**
 * Returns what these networks require of a node, such as support for encryption, without
 * duplicates. The result does not depend on the order of the networks.
 */
export function listNetworkDemands(networks: readonly Network[]): readonly NetworkDemand[] {
  const demands = new Map<string, NetworkDemand>()
  for (const network of networks) {
    const driver = network.spec?.driver || 'overlay'
    const ipam = findIpamPlugin(network.spec)
    const demand = isNodeAllocated(network)
      ? { driver, isEncrypted: false, mtu: 0, ...(ipam && { ipamPlugin: ipam.name }) }
      : { driver, isEncrypted: isEncrypted(network), mtu: network.mtu }
    const key = `${driver}/${demand.isEncrypted}/${demand.mtu}/${ipam?.name}`
    demands.set(key, demand)
  }
  if (demands.size < 2) return [...demands.values()]
  return [...demands].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, demand]) => demand)
}

/**
 * Returns the first requirement that the node does not meet, or undefined if it meets all of them.
 */
export function findUnmetDemand(wanted: Demands, node: Node): UnmetDemand | undefined {
  if (!matchesConstraints(wanted.constraints, node)) return 'constraints'
  for (const { driver, ipamPlugin, isEncrypted: isSecret, mtu } of wanted.networks) {
    if (!hasNetworkDriver(node, driver)) return 'network'
    if (ipamPlugin !== undefined && !hasPlugin(node, 'IPAM', ipamPlugin)) return 'network'
    if (isSecret && !hasNetworkDriver(node, 'wireguard')) return 'encryption'
    if (mtu > 0 && getNetworkMtu(node, isSecret) < mtu) return 'mtu'
  }
  for (const driver of wanted.volumePlugins)
    if (!hasPlugin(node, 'Volume', driver)) return 'volume-plugin'
  if (wanted.platforms.length === 0) return undefined
  return wanted.platforms.some((each) => matchesPlatform(node, each)) ? undefined : 'platform'
}
