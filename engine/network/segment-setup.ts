/**
 * Sets up a segment (one network's namespace on this host) before tasks are connected to it. The
 * setup covers sysctls and the bridge's firewall rules, address and routes.
 *
 * A digest of this configuration is stored on the bridge. If the daemon finds a different digest,
 * another version of tsswarm set up the segment, and the daemon repeats the setup. All commands are
 * idempotent, so tasks stay connected.
 */
import type { IpamConfig } from '../../proto/gen/specs.ts'
import { inNamespace, type NetworkCommand, run, runBatch, runSysctls } from './command.ts'
import { digestVersion } from './nft-table.ts'
import { setTcpTimeouts } from './tcp-timeouts.ts'

/**
 * One of a network's subnets. `gateway` is the address of the network's bridge in this subnet. An
 * empty string means that the bridge has no address there.
 */
export type SegmentSubnet = Pick<IpamConfig, 'subnet' | 'gateway'>

export const BRIDGE = 'br0'
export const TUNNEL = 'vx0'
/** The MAC of the bridge. It is the same for all networks. */
export const SEGMENT_MAC = '02:44:00:00:00:01'

/**
 * Sysctls that turn on IP forwarding in a network's namespace. Links that are created later inherit
 * them.
 */
const ROUTER_ON = ['ipv4/ip_forward', 'ipv6/conf/all/forwarding', 'ipv6/conf/default/forwarding']
/**
 * Sysctls that are turned off in each overlay network's Linux namespace: ICMP redirects and
 * `bridge-nf-call-*`. With `bridge-nf-call-*` on, a packet would hit the IP firewall rules twice:
 * once on the bridge, and again when it is routed.
 */
const ROUTER_OFF = [
  ...['ipv4/conf/all/send_redirects', 'ipv4/conf/default/send_redirects'],
  ...['iptables', 'ip6tables', 'arptables'].map((name) => `bridge/bridge-nf-call-${name}`),
]

/**
 * The anti-spoofing rules of a network's bridge:
 * - Neighbor and router advertisements from tasks are dropped, so that a task cannot pose as
 *   another task or as a router.
 * - Unicast ARP and neighbor requests are turned into broadcasts, so that they reach the VXLAN
 *   device. That device answers with trusted data from the managers.
 * - VLAN-tagged frames are dropped, because the tag would hide their content from these rules.
 */
const ANTI_SPOOF_RULES = `table bridge tsswarm
delete table bridge tsswarm
table bridge tsswarm {
  chain prerouting {
    type filter hook prerouting priority dstnat; policy accept;
    iifname ${TUNNEL} goto route
    ether type != { ip, ip6, arp } drop
    icmpv6 type { nd-router-solicit, nd-router-advert, nd-neighbor-advert, nd-redirect } drop
    ether type arp ether daddr set ff:ff:ff:ff:ff:ff
    icmpv6 type nd-neighbor-solicit ether daddr set ff:ff:ff:ff:ff:ff
    goto route
  }

  chain route {
    icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept
    ether type { ip, ip6 } meta pkttype { host, other } ether daddr set ${SEGMENT_MAC} meta pkttype set host
  }

  chain forward {
    type filter hook forward priority filter; policy accept;
    iifname ${TUNNEL} accept
    oifname ${TUNNEL} accept
    ether type arp drop
    icmpv6 type nd-neighbor-solicit drop
  }
}
`

/**
 * Returns a digest of the commands that set up the Linux namespace of a network with these subnets.
 */
export function findSetupVersion(subnets: readonly SegmentSubnet[]): string {
  return digestVersion(JSON.stringify(formatSetup('', subnets)))
}

/**
 * Returns the commands that configure a network's namespace on this host. The last command stores a
 * digest of the configuration. A missing digest means that setup was interrupted and must be rerun.
 */
export function setUpSegment(
  namespace: string,
  subnets: readonly SegmentSubnet[],
): readonly NetworkCommand[] {
  const alias = ['link', 'set', BRIDGE, 'alias', findSetupVersion(subnets)]
  return [...formatSetup(namespace, subnets), run(['ip', '-n', namespace, ...alias])]
}

/** Returns the subnets to which a task needs routes. With only one, its address brings the route. */
export function listTaskRoutes(subnets: readonly SegmentSubnet[]): readonly string[] {
  const routed = subnets.filter(({ subnet, gateway }) => gateway !== '' && !subnet.includes(':'))
  return routed.length > 1 ? routed.map(({ subnet }) => subnet) : []
}

function formatSetup(
  namespace: string,
  subnets: readonly SegmentSubnet[],
): readonly NetworkCommand[] {
  return [
    // Ignore failures, because not every kernel has all of these sysctls. The command still sets
    // the ones that exist.
    { ...runSysctls(namespace, '1', ROUTER_ON), mayFail: true },
    { ...runSysctls(namespace, '0', ROUTER_OFF), mayFail: true },
    ...setTcpTimeouts(namespace),
    run([...inNamespace(namespace), 'nft', '-f', '-'], ANTI_SPOOF_RULES),
    runBatch(
      ['ip', '-n', namespace],
      [
        `link set ${BRIDGE} address ${SEGMENT_MAC}`,
        `link set ${BRIDGE} type bridge mcast_snooping 0`,
        `link set ${BRIDGE} addrgenmode none`,
        `link set ${BRIDGE} up`,
        ...subnets.flatMap(formatSubnet),
      ],
    ),
  ]
}

function formatSubnet({ subnet, gateway }: SegmentSubnet): readonly string[] {
  const isIpv6 = subnet.includes(':')
  const address = isIpv6 ? `${gateway}/128` : `${gateway}/32`
  return [
    ...(gateway === ''
      ? []
      : [`address replace ${address} dev ${BRIDGE}${isIpv6 ? ' nodad' : ''}`]),
    `route replace ${subnet} dev ${BRIDGE}`,
  ]
}
