/**
 * Generates the shield: the rules of the host's table that keep containers from the swarm's own
 * ports and from the cloud's metadata service (docs/contributing/networks.md). The rules see a packet
 * after its DNAT, so a published port that leads to a container stays open.
 */
import { findAddress, formatAddress } from '../../lib/cidr.ts'
import { PORT_MAX } from '../../lib/port.ts'
import type { ShieldedHost } from '../../proto/gen/dispatcher.ts'
import { MIRROR_PORTS } from '../../rules/data/mirror.ts'
import type { Reachable } from '../../rules/swarm-ports.ts'
import { formatChain, formatSet, REFUSE } from './nft-table.ts'
import type { TaskLink } from './task-link.ts'

export type Shield = {
  /** The ports that are closed on every address of this host. */
  readonly ownPorts: readonly number[]
  /** The addresses of all nodes. The mirrors' ports are closed on each. */
  readonly addresses: readonly string[]
  /** The other closed ports, as elements of an nftables set, such as `10.0.0.1 . 2377`. */
  readonly listeners: readonly string[]
  /** The ids of the tasks that pass. */
  readonly granted: Readonly<Record<Reachable, readonly string[]>>
}

/** Most clouds use the first. The others belong to Tencent, Scaleway, Alibaba and Azure. */
const METADATA = '{ 169.254.169.254, 169.254.0.23, 169.254.42.42, 100.100.100.200, 168.63.129.16 }'
const MIRRORS = `${MIRROR_PORTS.first}-${MIRROR_PORTS.last}`

/**
 * Plans the shield of a node. It leaves invalid values out, because `nft` would reject the whole
 * table. It leaves IPv6 out, because a container's link to its host has none.
 */
export function planShield(hosts: Iterable<ShieldedHost>, nodeId: string): Omit<Shield, 'granted'> {
  const [addresses, listeners] = [new Set<string>(), new Set<string>()]
  let ownPorts: readonly number[] = []
  for (const host of hosts) {
    const ports = [...new Set(host.ports)].filter((port) => port > 0 && port <= PORT_MAX)
    if (host.id === nodeId) ownPorts = ports
    for (const address of host.addresses.map(findAddress)) {
      if (address?.bits !== 32) continue
      const text = formatAddress(address)
      addresses.add(text)
      for (const port of ports) listeners.add(`${text} . ${port}`)
    }
  }
  return { ownPorts, addresses: [...addresses].sort(), listeners: [...listeners].sort() }
}

/** Formats the chain `shield`, for the packets that containers send to or through their host. */
export function formatShield(shield: Shield, links: readonly TaskLink[]): string {
  const unlessGranted = (name: Reachable): string => {
    const ids = new Set(shield.granted[name])
    const sources = formatSet(
      links.flatMap(({ taskId, address }) => (ids.has(taskId) ? address : [])),
    )
    return sources === undefined ? '' : `ip saddr != ${sources} `
  }
  return [
    formatNamedSet('nodes', 'ipv4_addr', shield.addresses),
    formatNamedSet('listeners', 'ipv4_addr . inet_service', shield.listeners),
    formatChain('shield', [
      // A client of a published port may have any source port.
      'ct direction reply return',
      `${unlessGranted('cloud-metadata')}ip daddr ${METADATA} jump cloud-metadata`,
      `${unlessGranted('swarm-ports')}jump swarm-ports`,
      // A match on `ip saddr` skips IPv6, which a container with raw sockets could send.
      'meta nfproto ipv6 jump swarm-ports',
    ]),
    // Some clouds serve DNS and NTP at the same address.
    formatChain('cloud-metadata', [
      'udp dport { 53, 123 } return',
      'tcp dport 53 return',
      'goto closed',
    ]),
    formatChain('swarm-ports', [
      `tcp dport ${MIRRORS} fib daddr type local goto closed`,
      `tcp dport ${MIRRORS} ip daddr @nodes goto closed`,
      // Nodes look for managers that have moved with UDP.
      ...['tcp', 'udp'].flatMap((protocol) => [
        ...shield.ownPorts.map(
          (port) => `${protocol} dport ${port} fib daddr type local goto closed`,
        ),
        `ip daddr . ${protocol} dport @listeners goto closed`,
      ]),
    ]),
    formatChain('closed', REFUSE),
  ].join('')
}

function formatNamedSet(name: string, type: string, elements: readonly string[]): string {
  const set = formatSet(elements)
  return `  set ${name} {\n    type ${type}\n${set === undefined ? '' : `    elements = ${set}\n`}  }\n`
}
