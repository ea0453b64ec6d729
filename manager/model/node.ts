/**
 * Helpers that derive properties from a node object: whether it accepts new tasks, its addresses,
 * and its normalized architecture name. `withNodeStatus` changes a node's state and records when it
 * changed.
 */
import { findAddress, findHostAddress } from '../../lib/cidr.ts'
import type { Node, NodeStatus } from '../../proto/gen/objects.ts'
import type { Platform } from '../../proto/gen/types.ts'
import { VXLAN_BYTES } from '../../rules/vxlan.ts'

/** Returns a node's hostname, or its id if the hostname is not known yet. */
export function nameOfNode({ id, description }: Node): string {
  return description?.hostname || id
}

/** Returns whether new tasks can be placed on the node. */
export function isNodeReady(node: Node): boolean {
  return node.status?.state === 'ready' && (node.spec?.availability ?? 'active') === 'active'
}

export function hasNetworkDriver({ description }: Node, driver: string): boolean {
  return (
    description?.plugins.some(({ name, type }) => type === 'Network' && name === driver) ?? false
  )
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

const LINK_MTU = 1_500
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
 * Normalizes an architecture to the name that images use. `x86_64` becomes `amd64`, `aarch64`
 * becomes `arm64`, all 32-bit ARM variants become `arm`, and all 32-bit x86 variants become `386`.
 */
function normalArchitecture(architecture: string): string {
  const lower = architecture.toLowerCase()
  switch (lower) {
    case 'x86_64':
    case 'x86-64':
    case 'x64':
      return 'amd64'
    case 'aarch64':
    case 'arm64/v8':
      return 'arm64'
    case 'i386':
    case 'i486':
    case 'i586':
    case 'i686':
    case 'x86':
      return '386'
    default:
      // Matches all 32-bit ARM variants: armv6l, armv7l, armhf, armel and arm/v7. Also matches
      // armv8l, a 64-bit processor in 32-bit mode.
      return /^arm(?:v\d|hf|el|\/v\d)/.test(lower) ? 'arm' : lower
  }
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
    normalArchitecture(wanted.architecture) === normalArchitecture(own.architecture)
  return isArchitecture && (wanted.os === '' || wanted.os.toLowerCase() === own.os.toLowerCase())
}
