/**
 * Applies the MAC address and the link-local addresses that a user chose for a standalone
 * container's network interface. These settings are also stored in an interface alias (ifalias). A
 * restarted daemon reads the alias, so it can recreate a lost interface with the same settings.
 * Tasks have no such settings.
 */

import { withoutPrefixLength } from '../../lib/cidr.ts'
import { macOf } from '../../lib/mac.ts'
import type { InterfaceSettings } from '../../proto/gen/standalone.ts'
import type { TaskLink } from './plan.ts'
import type { Segment } from './segment.ts'
import { findSetupVersion } from './segment-setup.ts'

const LINK_LOCAL = { subnet: '169.254.0.0/16', gateway: '' } as const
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

/**
 * Adds support for containers with custom MAC or link-local addresses to a network's configuration
 * (`segment`). Each such address gets a neighbor (ARP) entry, and the link-local subnet gets a
 * route if needed. `links` describes the local containers' interfaces.
 */
export function withInterfaceSettings(segment: Segment, links: readonly TaskLink[]): Segment {
  const own = links.flatMap(({ networks }) =>
    networks.filter(({ networkId, settings }) => settings && networkId === segment.networkId),
  )
  if (own.length === 0) return segment
  const neighbours = new Map(segment.neighbours)
  for (const { addresses, settings } of own) {
    const plain = addresses.map(withoutPrefixLength)
    const mac = settings?.macAddress || (macOf(plain[0] ?? '') ?? '')
    for (const address of [...plain, ...(settings?.linkLocalAddresses ?? [])])
      neighbours.set(address, mac)
  }
  const hasLinkLocal = own.some(({ settings }) => listLinkLocal(settings).length > 0)
  const subnets = hasLinkLocal ? [...segment.subnets, LINK_LOCAL] : segment.subnets
  // Drop `source`, or later calls would reuse this result even after the containers' custom
  // addresses have changed.
  const { source: _, ...planned } = segment
  return { ...planned, neighbours, subnets, setup: findSetupVersion(subnets) }
}
