/**
 * Creates the `ip` commands for macvlan interfaces, which connect tasks directly to the host's LAN.
 * tsswarm must read the macvlan settings back later, but the host cannot see into the task's
 * namespace. So the settings are also stored in the alias (ifalias) of the veth interface that
 * connects the host to the task (`commands.ts`).
 *
 * Each macvlan interface has a parent interface on the host. If tsswarm creates a VLAN interface as
 * the parent, tsswarm marks it as safe to remove by assigning an interface group (`ip link …
 * group`).
 */
import { defined } from '../../../lib/assert.ts'
import { withoutPrefixLength } from '../../../lib/cidr.ts'
import { macOf } from '../../../lib/mac.ts'
import type { LanLinkChange } from '../change.ts'
import { formatLinkAdd, type NetworkCommand, run, runIn, runSysctls, tryRun } from '../command.ts'
import { formatSettingsMark, listLinkLocal, parseSettingsMark } from '../interface-settings.ts'
import { findVlan, type LanLink } from '../lan.ts'
import { taskLinkName } from '../names.ts'

/** The kernel's length limit for an interface alias. */
export const MARK_LENGTH_MAX = 255

export function addLanLink(change: LanLinkChange): readonly NetworkCommand[] {
  const { namespace, network, group, isWayOut } = change
  const { lan, place, settings } = network
  const [address = ''] = network.addresses
  const own = withoutPrefixLength(address)
  const mac =
    settings?.macAddress || defined(macOf(own), 'a task has an IPv4 address on a macvlan network')
  const name = taskLinkName(place)
  return [
    ...addVlan(lan.parent, group),
    run([
      ...['ip', ...formatLinkAdd(name, place, namespace).split(' '), 'link', lan.parent],
      ...['address', mac, 'type', 'macvlan', 'mode', lan.mode],
    ]),
    // Other machines might have cached a different MAC for the container's IP address. `arp_notify`
    // makes the new interface announce the MAC that the user chose.
    ...(settings?.macAddress ? [runSysctls(namespace, '1', [`ipv4/conf/${name}/arp_notify`])] : []),
    runIn(namespace, [
      `link set ${name} addrgenmode none`,
      `address add ${address} brd + dev ${name}`,
      ...listLinkLocal(settings).map(
        (each) => `address add ${each} dev ${name}${each.includes(':') ? ' nodad' : ''}`,
      ),
      `link set ${name} up`,
      ...(isWayOut ? [`route replace default via ${lan.gateway} dev ${name} src ${own}`] : []),
    ]),
  ]
}

export function removeVlan(group: number): NetworkCommand {
  return tryRun(['ip', 'link', 'delete', 'group', String(group)])
}

/**
 * Serializes the settings of a task's macvlan interface. The daemon keeps the text on the host, in
 * an interface alias (ifalias), and reads it back from there.
 */
export function formatLanMark({ networkId, place, addresses, lan, settings }: LanLink): string {
  const parts = [networkId, place, addresses[0], lan.parent, lan.mode, lan.gateway]
  return [...parts, ...formatSettingsMark(settings)].join(':')
}

/**
 * Parses the output of `formatLanMark` back into the settings of a macvlan interface. Returns
 * undefined for any other text.
 */
export function findLanMark(text: string): LanLink | undefined {
  const [networkId = '', place, address = '', parent = '', mode, gateway, ...rest] = text.split(':')
  if (gateway === undefined) return undefined
  const known = (['bridge', 'private', 'vepa', 'passthru'] as const).find((each) => each === mode)
  const lan = { parent, mode: known ?? 'bridge', gateway }
  return { networkId, place: Number(place), addresses: [address], lan, ...parseSettingsMark(rest) }
}

/**
 * Returns commands that create a VLAN link. Failures are ignored, because the link may already
 * exist. A real failure still shows up in the next step, which creates the task's macvlan link on
 * top of this link.
 */
function addVlan(parent: string, group: number): readonly NetworkCommand[] {
  const vlan = findVlan(parent)
  if (vlan === undefined) return []
  const { base, id } = vlan
  const link = ['link', base, 'name', parent, 'up', 'group', String(group)]
  return [tryRun(['ip', 'link', 'add', ...link, 'type', 'vlan', 'id', String(id)])]
}
