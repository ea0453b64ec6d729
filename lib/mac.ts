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
 * Derives a container's MAC address on the `bridge` network. The MAC address is `02:54` followed by
 * the four bytes of the container's IPv4 address.
 */
export function bridgeMacOf(address: string): string | undefined {
  return withPrefix('02:54', address)
}

/** Returns the IPv4 address from which `macOf` derives this MAC address, if there is one. */
export function findMacOwner(mac: string): string | undefined {
  if (!mac.startsWith('02:42:')) return undefined
  return mac
    .split(':')
    .slice(2)
    .map((byte) => Number.parseInt(byte, 16))
    .join('.')
}

/**
 * Returns a MAC address in lowercase with colons. As in Docker, the text may also use hyphens, or
 * the notation `0200.0000.0001`. Returns undefined for any other text.
 */
export function findMac(text: string): string | undefined {
  if (!/^(?:(?:\w\w:){5}\w\w|(?:\w\w-){5}\w\w|(?:\w{4}\.){2}\w{4})$/.test(text)) return undefined
  const bytes = text.toLowerCase().match(/[0-9a-f]{2}/g) ?? []
  return bytes.length === 6 ? bytes.join(':') : undefined
}

function withPrefix(prefix: string, address: string): string | undefined {
  const bytes = address.split('.')
  if (bytes.length !== 4) return undefined
  return `${prefix}:${bytes.map((byte) => Number(byte).toString(16).padStart(2, '0')).join(':')}`
}
