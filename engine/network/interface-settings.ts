/**
 * Applies the MAC address and the link-local addresses that a user chose for a standalone
 * container's network interface. These settings are also stored in an interface alias (ifalias). A
 * restarted daemon reads the alias, so it can recreate a lost interface with the same settings.
 * Tasks have no such settings.
 */

import type { InterfaceSettings } from '../../proto/gen/standalone.ts'

/**
 * A container's custom MAC and link-local addresses are saved as text in its interface's alias
 * (ifalias). This character marks the start of that text.
 */
const MARK = '='

/**
 * Returns an interface's link-local addresses in CIDR notation. As in Docker, the prefix length is
 * 16 for IPv4 and 64 for IPv6.
 */
export function listLinkLocal(settings: InterfaceSettings | undefined): readonly string[] {
  const addresses = settings?.linkLocalAddresses ?? []
  return addresses.map((address) => `${address}/${address.includes(':') ? 64 : 16}`)
}

/**
 * Encodes user-specified MAC and link-local addresses for storage in an interface alias (ifalias).
 * Colons become dashes, because the alias uses colons as separators. Returns a one-element list, or
 * an empty list if `settings` is undefined.
 */
export function formatSettingsMark(settings: InterfaceSettings | undefined): readonly string[] {
  if (settings === undefined) return []
  const text = [settings.macAddress, ...settings.linkLocalAddresses].join('+')
  return [MARK + text.replaceAll(':', '-')]
}

export function isSettingsMark(part: string): boolean {
  return part.startsWith(MARK)
}

/**
 * Decodes the user-specified MAC and link-local addresses that `formatSettingsMark` encoded for an
 * interface alias (ifalias).
 */
export function parseSettingsMark(parts: readonly string[]): {
  readonly settings?: InterfaceSettings
} {
  const text = parts.find(isSettingsMark)?.slice(MARK.length)
  if (text === undefined) return {}
  const [macAddress = '', ...linkLocalAddresses] = text.replaceAll('-', ':').split('+')
  return { settings: { macAddress, linkLocalAddresses } }
}
