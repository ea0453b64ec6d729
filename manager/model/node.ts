/**
 * Helpers that derive properties from a node object: whether it accepts new tasks, its addresses,
 * and the platforms that it matches. `withNodeStatus` changes a node's state and records when it
 * changed.
 */

import { findAddress, findHostAddress } from '../../lib/cidr.ts'
import { normalizeArchitecture } from '../../lib/docker/platform.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Node, NodeStatus } from '../../proto/gen/objects.ts'
import type { Platform } from '../../proto/gen/types.ts'
import type { PluginType } from '../../rules/plugins/drivers.ts'
import { VXLAN_BYTES } from '../../rules/vxlan.ts'
import type { View } from '../store/view.ts'

/** Returns a node's hostname, or its id if the hostname is not known yet. */
export function nameOfNode({ id, description }: Node): string {
  return description?.hostname || id
}

/** Returns whether new tasks can be placed on the node. */
export function isNodeReady(node: Node): boolean {
  return node.status?.state === 'ready' && (node.spec?.availability ?? 'active') === 'active'
}

export function hasPlugin({ description }: Node, type: PluginType, name: string): boolean {
  return description?.plugins.some((each) => each.type === type && each.name === name) ?? false
}

export function hasNetworkDriver(node: Node, driver: string): boolean {
  return hasPlugin(node, 'Network', driver)
}

/** Returns whether the node can use overlay networks, but no encrypted ones. */
export function lacksWireGuard(node: Node): boolean {
  return hasNetworkDriver(node, 'overlay') && !hasNetworkDriver(node, 'wireguard')
}

/**
 * Returns the MTU of an overlay network on this node, in bytes: the node's link MTU minus the VXLAN
 * headers. Encrypted networks have more overhead, because they use VXLAN over IPv6 inside
 * WireGuard.
 */
export function getNetworkMtu(node: Node, isEncrypted: boolean): number {
  const bits = findAddress(getDataPathAddr(node))?.bits ?? 32
  const overhead = isEncrypted ? VXLAN_BYTES[128] + WIREGUARD_BYTES[bits] : VXLAN_BYTES[bits]
  return (node.description?.dataPathMtu || LINK_MTU) - overhead
}

export const LINK_MTU = 1_500
const WIREGUARD_BYTES = { 32: 60, 128: 80 } as const

/** Returns the address that other nodes send overlay traffic to, or '' if it is not known. */
export function getDataPathAddr({ description, status }: Node): string {
  return findHostAddress(description?.dataPathAddr || (status?.addr ?? '')) ?? ''
}

/** Returns the address, as host:port, at which the node sends images and volumes to other nodes. */
export function getPeerAddr({ description, status }: Node): string {
  const host = status?.addr ?? ''
  return `${host.includes(':') ? `[${host}]` : host}:${description?.imagePort ?? 0}`
}

/** Returns a copy of the node with this status. `now` is the cluster time of the change. */
export function withNodeStatus(node: Node, status: NodeStatus, now: number): Node {
  const isSame = node.status?.state === status.state
  return { ...node, status, stateSinceMs: isSame ? node.stateSinceMs : now }
}

/**
 * Returns whether an image for the platform `wanted` runs on the node. Empty fields of the platform
 * match every node.
 */
export function matchesPlatform(node: Node, wanted: Platform): boolean {
  const own = node.description?.platform
  if (own === undefined) return false
  const isArchitecture =
    wanted.architecture === '' ||
    normalizeArchitecture(wanted.architecture) === normalizeArchitecture(own.architecture)
  return isArchitecture && (wanted.os === '' || wanted.os.toLowerCase() === own.os.toLowerCase())
}

export function getNode(view: View, id: string): Node {
  const node = view.nodes.get(id)
  if (node === undefined) throw new SwarmError('not-found', `node ${id} not found`)
  return node
}
