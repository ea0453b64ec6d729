/**
 * Functions that derive properties from a node's object: whether the node accepts new tasks, its
 * addresses, and a uniform name of its architecture. `withNodeStatus` changes the state of a node
 * and records the time of the change.
 */
import { findAddress, findHostAddress } from '../../lib/cidr.ts'
import type { Node, NodeStatus } from '../../proto/gen/objects.ts'
import type { Platform } from '../../proto/gen/types.ts'

/** Returns the host name of a node, or its id if the host name is not known yet. */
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
 * Returns the MTU of an overlay network on this node, in bytes. It is the MTU of the node's link
 * minus the VXLAN headers. Encrypted networks lose more, because they use VXLAN over IPv6 within
 * WireGuard.
 */
export function getNetworkMtu(node: Node, isEncrypted: boolean): number {
  const bits = findAddress(getDataPathAddr(node))?.bits ?? 32
  const overhead = isEncrypted ? VXLAN_BYTES[128] + WIREGUARD_BYTES[bits] : VXLAN_BYTES[bits]
  return (node.description?.dataPathMtu || LINK_MTU) - overhead
}

const LINK_MTU = 1_500
/**
 * The size of the VXLAN headers in bytes. The key is the length of the nodes' IP addresses in bits:
 * 32 for IPv4 and 128 for IPv6.
 */
export const VXLAN_BYTES = { 32: 50, 128: 70 } as const
const WIREGUARD_BYTES = { 32: 60, 128: 80 } as const

/**
 * Returns the address to which other nodes send packets of overlay networks, or '' if it is not
 * known.
 */
export function getDataPathAddr({ description, status }: Node): string {
  return findHostAddress(description?.dataPathAddr || (status?.addr ?? '')) ?? ''
}

/** Returns the node's object with this status. `now` is the cluster time of the change. */
export function withNodeStatus(node: Node, status: NodeStatus, now: number): Node {
  const isSame = node.status?.state === status.state
  return { ...node, status, stateSinceMs: isSame ? node.stateSinceMs : now }
}

/**
 * Returns the name of an architecture as it is used by images. `x86_64` becomes `amd64`, `aarch64`
 * becomes `arm64`, all names of 32-bit ARM become `arm`, and all names of 32-bit x86 become `386`.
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
      // The regular expression matches all names of 32-bit ARM: armv6l, armv7l, armhf, armel and
      // arm/v7. It also matches armv8l, which is a 64-bit processor in 32-bit mode.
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
