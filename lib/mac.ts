/**
 * Derives a task's MAC address from its IPv4 address, as Docker does. This way nodes do not need to
 * exchange MAC addresses, and managers can display them.
 */

/**
 * Derives a MAC address from an IPv4 address, with the same result on every node. Returns undefined
 * if the string is not an IPv4 address.
 */
export function macOf(address: string): string | undefined {
  return withPrefix('02:42', address)
}

/**
 * Derives a container's MAC address on the `bridge` network from its IPv4 address. The MAC address
 * starts with `02:54`, while those from `macOf` start with `02:42`.
 */
export function bridgeMacOf(address: string): string | undefined {
  return withPrefix('02:54', address)
}

function withPrefix(prefix: string, address: string): string | undefined {
  const bytes = address.split('.')
  if (bytes.length !== 4) return undefined
  return `${prefix}:${bytes.map((byte) => Number(byte).toString(16).padStart(2, '0')).join(':')}`
}
