/**
 * Defines which networks are encrypted, and which IP address each node has inside the encrypted
 * tunnels (docs/encryption.md). Managers and agents share this code. The address is derived from
 * the node's id, so managers do not have to assign it.
 */
import { sha256 } from '../lib/crypto.ts'
import { PORT_MAX } from '../lib/port.ts'
import type { Network, PathKey } from '../proto/gen/objects.ts'

/** The network option that enables encryption. Its value is empty or `true`. */
export const ENCRYPTED_OPTION = 'encrypted'

const PREFIX = 'fd74:7377'
const HASH_BYTES = 12

export function isEncrypted({ spec }: Pick<Network, 'spec'>): boolean {
  const value = spec?.options.get(ENCRYPTED_OPTION)
  return value !== undefined && value !== 'false'
}

/** Matches a WireGuard key: 32 bytes in base64, as WireGuard's own tools print them. */
const PUBLIC_KEY = /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/

/** Whether the key is in a format that WireGuard accepts. */
export function isPathKey({ publicKey, port, generation }: PathKey): boolean {
  return PUBLIC_KEY.test(publicKey) && port > 0 && port <= PORT_MAX && generation > 0
}

/**
 * Returns the node's IPv6 address inside the WireGuard tunnels, in the notation that the kernel
 * prints. It contains 96 bits of a hash of the node's id, so collisions are practically impossible.
 */
export function tunnelAddressOf(nodeId: string): string {
  const digest = sha256(new TextEncoder().encode(nodeId)).subarray(0, HASH_BYTES)
  const groups = Array.from({ length: HASH_BYTES / 2 }, (_, at) => {
    const group = (digest[2 * at] ?? 0) * 256 + (digest[2 * at + 1] ?? 0)
    // Avoid zeros among the 16-bit groups of the IPv6 address. The kernel would print them as `::`,
    // and its output must match this string exactly.
    return (group || 1).toString(16)
  })
  return [PREFIX, ...groups].join(':')
}
