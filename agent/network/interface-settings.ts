/**
 * Applies the MAC address and the link-local addresses that a user chose for an interface of a
 * standalone container. The settings are stored in the interface alias (ifalias) of a link, so that
 * a restarted daemon can repair the link. Tasks have no such settings.
 */

import { macOf } from '../../lib/mac.ts'
import type { InterfaceSettings } from '../../proto/gen/standalone.ts'
import type { TaskLink } from './plan.ts'
import type { Segment } from './segment.ts'
import { findSetupVersion } from './segment-setup.ts'

const LINK_LOCAL = { subnet: '169.254.0.0/16', gateway: '' } as const
/** The first character of the settings in an interface alias. */
const MARK = '='

/** Returns the link-local addresses of an interface with Docker's prefix lengths. */
export function listLinkLocal(settings: InterfaceSettings | undefined): readonly string[] {
  const addresses = settings?.linkLocalAddresses ?? []
  return addresses.map((address) => `${address}/${address.includes(':') ? 64 : 16}`)
}

/**
 * Returns the part of an interface alias that stores the settings, or an empty list if there are
 * none. The part has no colons and no commas, because they separate the parts of an alias.
 */
export function formatSettingsMark(settings: InterfaceSettings | undefined): readonly string[] {
  if (settings === undefined) return []
  const text = [settings.macAddress, ...settings.linkLocalAddresses].join('+')
  return [MARK + text.replaceAll(':', '-')]
}

export function isSettingsMark(part: string): boolean {
  return part.startsWith(MARK)
}

/** Parses the settings from the parts of an interface alias. */
export function parseSettingsMark(parts: readonly string[]): {
  readonly settings?: InterfaceSettings
} {
  const text = parts.find(isSettingsMark)?.slice(MARK.length)
  if (text === undefined) return {}
  const [macAddress = '', ...linkLocalAddresses] = text.replaceAll('-', ':').split('+')
  return { settings: { macAddress, linkLocalAddresses } }
}

/**
 * Adds the neighbor entries and the route that the settings of `links` need in a network's
 * namespace. Returns the segment itself if no link on its network has settings.
 */
export function withInterfaceSettings(segment: Segment, links: readonly TaskLink[]): Segment {
  const own = links.flatMap(({ networks }) =>
    networks.filter(({ networkId, settings }) => settings && networkId === segment.networkId),
  )
  if (own.length === 0) return segment
  const neighbours = new Map(segment.neighbours)
  for (const { addresses, settings } of own) {
    const plain = addresses.map((address) => address.split('/')[0] ?? '')
    const mac = settings?.macAddress || (macOf(plain[0] ?? '') ?? '')
    for (const address of [...plain, ...(settings?.linkLocalAddresses ?? [])])
      neighbours.set(address, mac)
  }
  const hasLinkLocal = own.some(({ settings }) => listLinkLocal(settings).length > 0)
  const subnets = hasLinkLocal ? [...segment.subnets, LINK_LOCAL] : segment.subnets
  // The result has no source. The next plan therefore starts from the network's table again.
  const { source: _, ...planned } = segment
  return { ...planned, neighbours, subnets, setup: findSetupVersion(subnets) }
}
