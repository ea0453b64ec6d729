/**
 * Generates the host's nftables table, which does the following:
 * - It allows and masquerades outgoing connections from tasks.
 * - It allows connections to published ports, and preserves the client's address.
 * - It drops all other connections to tasks, and those from the internet to private ports.
 * - It accepts an overlay network's VXLAN packets only from nodes on that network.
 * - It drops VXLAN packets from tasks, because a task could forge them.
 * - With production settings, it keeps tasks from the swarm's own ports (`shield.ts`).
 * - It passes the answers to this node's VXLAN probes to the daemon.
 *
 * This table cannot override other programs' tables: packets that they drop stay dropped.
 */

import { withoutPrefixLength } from '../../lib/cidr.ts'
import { formatClosedLinks } from './blocked-forwarding.ts'
import type { NetworkInput } from './desired-network.ts'
import { isOnSegment } from './lan.ts'
import { linkPrefix, tableName } from './names.ts'
import {
  formatChain,
  formatHook,
  formatSet,
  type NftTable,
  newNftTable,
  REFUSE,
} from './nft-table.ts'
import { formatPrivatePorts } from './private-ports.ts'
import { formatProbeRedirect } from './probe-packet.ts'
import { formatDnatRules, formatPublishedMap, formatRejectRules } from './published.ts'
import { formatShield } from './shield.ts'

/**
 * The nftables expression for a packet's VXLAN network id (VNI): 24 bits, at an offset of 96 bits
 * from the start of the UDP header.
 */
const VNI = '@th,96,24'
/**
 * The per-task DNS rate limit: average queries per second, and burst size. Normal programs stay
 * below it. Excess queries are dropped, so that one task cannot flood the host's resolver.
 */
const [QUESTIONS_PER_SECOND, QUESTIONS_AT_ONCE] = [1_000, 100] as const
/**
 * An nftables pattern that matches the interface names of all tasks on this machine, including
 * tasks of other tsswarm daemons.
 */
const ANY_TASK = '"ts*"'

export type HostTableInput = Omit<
  NetworkInput,
  'droppingFirewalls' | 'virtualIps' | 'ingressPorts'
> & { readonly gateway: string }

export function newHostTable(input: HostTableInput): NftTable {
  const links = `"${linkPrefix(input.hash)}-*"`
  const body = [
    // Drop packets from tasks if the source address is spoofed. The `rp_filter` sysctl does the
    // same, but is not reliable, because other programs can change it.
    formatChain('sources', [
      'type filter hook prerouting priority raw; policy accept;',
      `iifname ${links} fib saddr . iif oif missing drop`,
    ]),
    formatPrivatePorts(input.ports, links),
    ...formatNat(input, links),
    ...formatFilters(input, links),
    formatDnsLimit(input, links),
    formatUntracked(input),
    formatProbes(input),
  ]
  return newNftTable(tableName(input.hash), body.join(''))
}

function formatProbes({ segments, vxlanPort, probePort }: HostTableInput): string {
  if (probePort === undefined || segments.length === 0) return ''
  return formatProbeRedirect(vxlanPort, probePort)
}

function formatNat(input: HostTableInput, links: string): readonly string[] {
  const { pool, gateway, ports } = input
  const leads = formatDnatRules(ports)
  const forward = (match: string): readonly string[] => [
    // nftables 0.9.8 translates a port only after a match on the protocol.
    `${match} meta l4proto { tcp, udp, sctp } dnat ip addr . port to meta l4proto . th dport map @published`,
    ...(leads.length === 0 ? [] : [`${match} jump lead`]),
  ]
  return [
    `  map published {
    type inet_proto . inet_service : ipv4_addr . inet_service
${formatPublishedMap(ports)}  }
`,
    formatHook('prerouting', 'nat hook prerouting', [
      ...redirectToResolver(input, links),
      ...forward('fib daddr type local'),
    ]),
    // Skip connections whose destination is a loopback address, because the kernel cannot forward
    // them. A helper process (the keeper) proxies them instead.
    formatHook('output', 'nat hook output', [
      ...forward('ip daddr != 127.0.0.0/8 fib daddr type local'),
      ...reachBridges(input),
    ]),
    formatHook('postrouting', 'nat hook postrouting', [
      ...masqueradeLanClients(input),
      ...skipNeighbourSnat(input),
      // A task that connects to a published port may be forwarded to a task on this host, or even
      // to itself. Replies must return through the host, which undoes the DNAT. So use the host's
      // address as the source.
      `ip saddr ${pool} oifname ${links} snat ip to ${gateway}`,
      `ip saddr ${pool} masquerade`,
    ]),
    leads.length === 0 ? '' : formatChain('lead', leads),
  ]
}

/** The host has no interface on a bridge network, so it reaches a container through its own link. */
function reachBridges({ links, reachedBridges = [] }: HostTableInput): readonly string[] {
  const pairs = new Map(
    links.flatMap(({ address, networks }) =>
      networks
        .filter(({ networkId }) => reachedBridges.includes(networkId))
        .flatMap(({ addresses }) => addresses.slice(0, 1))
        .map((own) => [withoutPrefixLength(own), address]),
    ),
  )
  const map = formatSet([...pairs].map((pair) => pair.join(' : ')))
  return map === undefined ? [] : [`dnat ip to ip daddr map ${map}`]
}

function formatFilters(input: HostTableInput, links: string): readonly string[] {
  const refusals = formatRejectRules(input.ports)
  const shielding = input.shield === undefined ? [] : [`iifname ${links} jump shield`]
  return [
    input.shield === undefined ? '' : formatShield(input.shield, input.links),
    formatHook('forward', 'filter hook forward', [
      dropVxlanFromTasks(input),
      ...confineForwarded(input),
      ...shielding,
      `oifname ${links} ct state established,related accept`,
      `oifname ${links} ct status dnat accept`,
      ...acceptNeighbours(input),
      `oifname ${links} drop`,
      ...formatClosedLinks(input.closedLinks),
    ]),
    formatHook('input', 'filter hook input', [
      dropVxlanFromTasks(input),
      ...guardTunnels(input),
      ...confineLocal(input),
      ...shielding,
      ...refusals,
    ]),
    refusals.length === 0 ? '' : formatChain('refuse', REFUSE),
  ]
}

/**
 * Returns rules that redirect the tasks' DNS queries from port 53 of the gateway to the resolver's
 * port. The resolver has its own port because another resolver on the host may use port 53.
 */
function redirectToResolver(
  { dnsPort, gateway }: HostTableInput,
  links: string,
): readonly string[] {
  if (dnsPort === undefined) return []
  return ['udp', 'tcp'].map(
    (protocol) =>
      `iifname ${links} ip daddr ${gateway} ${protocol} dport 53 dnat ip to ${gateway}:${dnsPort}`,
  )
}

/**
 * Formats an nftables chain that limits how many DNS queries each task can send. Otherwise one task
 * could fill the resolver's queue and block the other tasks. `formatHook` is not used here: it
 * attaches a chain twice, so each query would count twice.
 */
function formatDnsLimit({ dnsPort }: HostTableInput, links: string): string {
  if (dnsPort === undefined) return ''
  const limit = `limit rate over ${QUESTIONS_PER_SECOND}/second burst ${QUESTIONS_AT_ONCE} packets`
  return `  set askers {
    type ipv4_addr
    size 4096
    flags dynamic,timeout
    timeout 10s
  }
${formatChain('dns-limit', [
  'type filter hook input priority filter; policy accept;',
  `iifname ${links} udp dport ${dnsPort} update @askers { ip saddr ${limit} } drop`,
])}`
}

/**
 * Returns rules that accept a swarm network's VXLAN packets only from nodes on that network.
 * Packets with an unknown VXLAN id pass, because they may belong to another program, such as
 * Docker.
 */
function guardTunnels({ segments, vxlanPort }: HostTableInput): readonly string[] {
  // Drop VXLAN packets from unknown nodes. Skip encrypted networks, because their VXLAN packets
  // never pass through the host's namespace.
  const plain = segments.filter(({ tunnel }) => tunnel?.isEncrypted !== true)
  const vnis = formatSet(plain.flatMap(({ tunnel }) => tunnel?.vni ?? []).map(String))
  if (vnis === undefined) return []
  const ours = `udp dport ${vxlanPort} ${VNI} ${vnis}`
  const nodes = [...new Set(plain.flatMap(({ forwards }) => [...forwards.values()]))].sort()
  return (['ip', 'ip6'] as const).map((family) => {
    const known = formatSet(nodes.filter((node) => node.includes(':') === (family === 'ip6')))
    return known === undefined
      ? `meta nfproto ${family === 'ip' ? 'ipv4' : 'ipv6'} ${ours} drop`
      : `${ours} ${family} saddr != ${known} drop`
  })
}

/**
 * Returns the rule that drops VXLAN packets from tasks. Without it, a task could inject forged
 * packets into networks that it is not attached to.
 */
function dropVxlanFromTasks({ vxlanPort }: HostTableInput): string {
  return `iifname ${ANY_TASK} udp dport ${vxlanPort} drop`
}

/**
 * Returns rules that exclude VXLAN packets from the kernel's connection tracking (conntrack). Only
 * NAT needs tracking, and VXLAN packets do not go through NAT on this host.
 */
function formatUntracked({ segments, vxlanPort }: HostTableInput): string {
  if (segments.length === 0) return ''
  return `
  chain untracked-in {
    type filter hook prerouting priority raw; policy accept;
    udp dport ${vxlanPort} fib daddr type local notrack
  }

  chain untracked-out {
    type filter hook output priority raw; policy accept;
    udp dport ${vxlanPort} notrack
  }
`
}

/**
 * Returns source NAT rules for UDP packets that the host forwards to tasks with a macvlan or
 * plugin's link. The rules replace the client's address with the host's gateway address, so that
 * the task replies through the host. Otherwise the reply could leave through that link, with a
 * source address that the client does not expect.
 */
function masqueradeLanClients({ links, gateway }: HostTableInput): readonly string[] {
  const addresses = formatSet(
    links.filter(({ networks }) => !networks.every(isOnSegment)).map(({ address }) => address),
  )
  return addresses === undefined
    ? []
    : [`meta l4proto udp ip daddr ${addresses} snat ip to ${gateway}`]
}

/**
 * Returns the rule that lets standalone containers on the default network reach each other by IP
 * address.
 */
function acceptNeighbours({ links }: HostTableInput): readonly string[] {
  const neighbours = listNeighbours(links)
  return neighbours === undefined ? [] : [`ip saddr ${neighbours} ip daddr ${neighbours} accept`]
}

/**
 * Returns the rule that exempts direct connections between standalone containers on the default
 * network from source NAT.
 */
function skipNeighbourSnat({ links }: HostTableInput): readonly string[] {
  const neighbours = listNeighbours(links)
  return neighbours === undefined
    ? []
    : [`ip saddr ${neighbours} ct original ip daddr ${neighbours} accept`]
}

function listNeighbours(links: HostTableInput['links']): string | undefined {
  const addresses = links.filter((link) => link.isOnBridge).map((link) => link.address)
  return addresses.length < 2 ? undefined : formatSet(addresses)
}

function confineForwarded({ links }: HostTableInput): readonly string[] {
  const confined = listConfined(links)
  return confined === undefined ? [] : [`ip saddr ${confined} ct state new drop`]
}

function confineLocal({ links, dnsPort }: HostTableInput): readonly string[] {
  const confined = listConfined(links)
  if (confined === undefined) return []
  const asking =
    dnsPort === undefined
      ? []
      : ['udp', 'tcp'].map((protocol) => `ip saddr ${confined} ${protocol} dport ${dnsPort} accept`)
  return [...asking, `ip saddr ${confined} ct state new drop`]
}

function listConfined(links: HostTableInput['links']): string | undefined {
  return formatSet(links.filter((link) => link.isConfined).map((link) => link.address))
}
