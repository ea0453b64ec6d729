/**
 * Generates the nftables table that load-balances virtual IPs in a segment (one network's namespace
 * on this host). All traffic of the network's local tasks passes through this table
 * (`commands/segment-commands.ts`).
 *
 * The table translates a service's virtual IP to the address of a backend (a task that accepts
 * connections), and preserves the client's address. If a virtual IP has no backends, connections to
 * it are rejected immediately. A task that is removed from load balancing keeps its existing
 * connections. They are reset when the task is lost or has left the network.
 */
import { defined } from '../../lib/assert.ts'
import { findAddress } from '../../lib/cidr.ts'
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import { NAMESPACE_TABLE } from './names.ts'
import {
  formatChain,
  formatHook,
  formatSet,
  type NftTable,
  newNftTable,
  REFUSE,
} from './nft-table.ts'
import type { NetworkTable } from './swarm/network-table.ts'

/** The conntrack mark of a connection whose two ends have both been on the network. */
const KNOWN = 1

/**
 * A virtual IP of a service. `backends` contains the sorted addresses of the tasks that accept its
 * connections.
 */
export type VirtualIp = { readonly address: string; readonly backends: readonly string[] }

/** Returns the virtual IPs of all services on a network, sorted by address. */
export function planVirtualIps({ services, endpoints }: NetworkTable): readonly VirtualIp[] {
  const serving = Map.groupBy(
    [...endpoints.values()].filter((endpoint) => endpoint.serving),
    (endpoint) => endpoint.serviceId,
  )
  return [...services.values()]
    .flatMap(({ id, virtualIps }) => {
      const backends = (serving.get(id) ?? []).flatMap((endpoint) => endpoint.addresses).sort()
      return virtualIps.map((address) => ({
        address,
        backends: backends.filter((backend) => isIpv4(backend) === isIpv4(address)),
      }))
    })
    .sort((a, b) => (a.address < b.address ? -1 : 1))
}

/**
 * Creates the nftables table for a network's namespace. `gateways` contains the namespace's own
 * addresses on the network.
 */
export function newSegmentTable(
  virtualIps: readonly VirtualIp[],
  gateways: readonly string[],
  endpoints: readonly Endpoint[] = [],
  table?: NetworkTable,
): NftTable {
  const served = virtualIps.filter((each) => each.backends.length > 0)
  const redirects = formatRedirects(table)
  const body = [
    formatHook('prerouting', 'nat hook prerouting', [
      ...byFamily(served, 'vmap', goTo),
      ...redirects.rules,
    ]),
    ...redirects.chains,
    ...served.map((each) => formatChain(chainName(each), [formatDnatRule(each)])),
    // A task's connection to a virtual IP can be forwarded back to the same task. The task would
    // drop these packets, because their source address is its own. So replace the source address
    // with the gateway's address.
    formatHook(
      'postrouting',
      'nat hook postrouting',
      gateways.flatMap((gateway) => formatHairpinSnat(served, gateway)),
    ),
    formatChain('unserved', [
      'type filter hook forward priority filter; policy accept;',
      ...byFamily(virtualIps, '', (each) => each.address).map((match) => `${match} jump refuse`),
    ]),
    formatChain('refuse', REFUSE),
    table?.network.spec?.ingress === true ? formatIngressGuard(table) : '',
    ...(['ip', 'ip6'] as const).map((family) => formatResets(family, endpoints)),
  ].join('')
  return newNftTable(NAMESPACE_TABLE, body)
}

/**
 * Returns the rules that keep the tasks on the ingress network from each other, because they belong to
 * any stack. Only nodes may connect freely. A task reaches just the ports that are published to
 * everybody, and none of a routed service, whose authentication it would bypass. The table lists only
 * the services that publish ports, so the tasks of all other services are there for a route.
 */
function formatIngressGuard({ endpoints, services }: NetworkTable): string {
  const members = Map.groupBy(endpoints.values(), ({ serviceId }) => serviceId)
  const tasks = [...endpoints.values()].filter(({ serviceId }) => serviceId !== '')
  const open = [...services.values()].filter(({ routed }) => !routed)
  const rules = (['ip', 'ip6'] as const).flatMap((family) => {
    const formatMembers = (id: string) => formatSet(listAddresses(members.get(id) ?? [], family))
    const [nodes, all] = [formatMembers(''), formatSet(listAddresses(tasks, family))]
    const others = nodes === undefined ? '' : `${family} saddr != ${nodes} `
    const exceptions = open.flatMap(({ id, ports }) => {
      const to = formatMembers(id)
      return to ? listOpenPorts(ports).map((match) => `${family} daddr ${to} ${match} accept`) : []
    })
    const guard = all && `${family} daddr ${all} ${others}ct state new jump strangers`
    return { guard, exceptions }
  })
  const guards = rules.flatMap(({ guard }) => guard ?? [])
  if (guards.length === 0) return ''
  return (
    formatChain('guard', ['type filter hook forward priority filter; policy accept;', ...guards]) +
    formatChain('strangers', [
      ...rules.flatMap(({ exceptions }) => exceptions).sort(),
      'jump refuse',
    ])
  )
}

/** Returns one match for each protocol. */
function listOpenPorts(ports: readonly PortConfig[]): readonly string[] {
  const open = ports.filter(
    (port) => port.publishMode === 'ingress' && port.address === '' && port.interface === '',
  )
  return [...Map.groupBy(open, ({ protocol }) => protocol)].map(([protocol, list]) => {
    const targets = new Set(list.map(({ targetPort }) => String(targetPort)))
    return `${protocol} dport ${formatSet([...targets])}`
  })
}

/**
 * As in Docker, a task on the ingress network also answers at its published ports. Prometheus
 * discovers those. A port that is a target too keeps its meaning.
 */
function formatRedirects(
  table: NetworkTable | undefined,
): Record<'rules' | 'chains', readonly string[]> {
  if (table?.network.spec?.ingress !== true) return { rules: [], chains: [] }
  const members = Map.groupBy(table.endpoints.values(), ({ serviceId }) => serviceId)
  const [verdicts, chains]: [string[], string[]] = [[], []]
  for (const { id, ports } of [...table.services.values()].sort((a, b) => (a.id < b.id ? -1 : 1))) {
    const targets = new Set(ports.map(({ protocol, targetPort }) => `${protocol} ${targetPort}`))
    const rules = ports
      .filter(({ publishMode, publishedPort }) => publishMode === 'ingress' && publishedPort > 0)
      .filter(({ protocol, publishedPort }) => !targets.has(`${protocol} ${publishedPort}`))
      .map(
        (port) =>
          `${port.protocol} dport ${port.publishedPort} dnat ip to ip daddr : ${port.targetPort}`,
      )
    const tasks = formatSet(listAddresses(members.get(id) ?? [], 'ip'))
    if (rules.length === 0 || tasks === undefined) continue
    verdicts.push(`ip daddr ${tasks} goto ports-${chains.length}`)
    chains.push(formatChain(`ports-${chains.length}`, rules))
  }
  const nodes = formatSet(listAddresses(members.get('') ?? [], 'ip'))
  // The nodes send nearly all connections, and they name the right port already.
  return {
    rules: nodes && chains.length > 0 ? [`ip saddr ${nodes} accept`, ...verdicts] : verdicts,
    chains,
  }
}

function listAddresses(endpoints: readonly Endpoint[], family: 'ip' | 'ip6'): readonly string[] {
  const addresses = new Set(endpoints.flatMap((endpoint) => endpoint.addresses))
  return [...addresses].filter((each) => familyOf(each) === family).sort()
}

/**
 * Returns the rules that answer a TCP packet with a reset if its destination is gone. The sender
 * would otherwise repeat the packet for about 15 minutes.
 *
 * An unknown address may also belong to a new task that this table does not list yet. So only
 * connections that were once marked as known are reset.
 */
function formatResets(family: 'ip' | 'ip6', endpoints: readonly Endpoint[]): string {
  const kept = endpoints.filter(({ lost }) => !lost)
  const present = formatSet(listAddresses(kept, family))
  if (present === undefined) return ''
  const set = `present-${family}`
  return `  set ${set} {
    type ${family === 'ip' ? 'ipv4_addr' : 'ipv6_addr'}
    elements = ${present}
  }
${formatChain(`gone-${family}`, [
  'type filter hook forward priority filter; policy accept;',
  `${family} saddr @${set} ${family} daddr @${set} ct mark set ${KNOWN} accept`,
  `${family} saddr @${set} ct mark ${KNOWN} meta l4proto tcp reject with tcp reset`,
])}`
}

/**
 * Returns two nftables expressions, one for IPv4 and one for IPv6, that look up a packet's
 * destination among the virtual IPs. Each expression contains all virtual IPs of its address
 * family, so that a packet needs only one lookup.
 */
function byFamily(
  virtualIps: readonly VirtualIp[],
  verb: string,
  format: (virtualIp: VirtualIp) => string,
): readonly string[] {
  return (['ip', 'ip6'] as const).flatMap((family) => {
    const own = virtualIps.filter((each) => familyOf(each.address) === family)
    const set = formatSet(own.map(format))
    return set === undefined ? [] : [[family, 'daddr', verb, set].filter(Boolean).join(' ')]
  })
}

function formatHairpinSnat(served: readonly VirtualIp[], gateway: string): readonly string[] {
  const family = familyOf(gateway)
  const backends = new Set(served.flatMap((each) => each.backends))
  const own = [...backends].filter((backend) => familyOf(backend) === family).sort()
  const set = formatSet(own.map((backend) => `${backend} . ${backend}`))
  return set === undefined
    ? []
    : [`${family} saddr . ${family} daddr ${set} snat ${family} to ${gateway}`]
}

function goTo(virtualIp: VirtualIp): string {
  return `${virtualIp.address} : goto ${chainName(virtualIp)}`
}

function formatDnatRule({ address, backends }: VirtualIp): string {
  const map = backends.map((backend, at) => `${at} : ${backend}`).join(', ')
  return `dnat ${familyOf(address)} to numgen random mod ${backends.length} map { ${map} }`
}

function chainName({ address }: VirtualIp): string {
  return `vip-${defined(findAddress(address), 'a virtual IP is an address').value.toString(16)}`
}

function familyOf(address: string): 'ip' | 'ip6' {
  return isIpv4(address) ? 'ip' : 'ip6'
}

function isIpv4(address: string): boolean {
  return !address.includes(':')
}
