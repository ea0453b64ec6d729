/**
 * Generates the DNAT rules for published ports in the host's nftables table. A port is forwarded to
 * local tasks, or to a namespace that reaches tasks on any node (the ingress sandbox). Ports that
 * are open on all addresses and have a single backend share one nftables map. The remaining ports
 * get one rule each.
 *
 * The kernel cannot forward connections to the host's loopback or IPv6 addresses. The keeper, a
 * helper process, proxies these connections instead. Unlike DNAT, the proxy hides the client's
 * address. So if tasks must see the client's address, IPv6 connections from other machines are
 * rejected.
 */
import { findAddress, isSameAddress } from '../../lib/cidr.ts'
import { formatSet } from './nft-table.ts'

/**
 * A host port that is forwarded to local tasks or to the ingress sandbox, the namespace that
 * forwards connections to tasks on any node.
 */
export type PublishedPort = {
  readonly protocol: 'tcp' | 'udp' | 'sctp'
  readonly publishedPort: number
  readonly targetPort: number
  /**
   * The addresses that the port is forwarded to. Each connection goes to a random one. For an
   * ingress port, the list normally contains only the ingress sandbox, the namespace that forwards
   * to tasks on any node. For other ports, the list contains local tasks.
   */
  readonly backends: readonly string[]
  /**
   * The host address or interface that the user requested for the port. If `hostAddress` and
   * `hostInterface` are both empty, the port is open on all addresses.
   */
  readonly hostAddress: string
  readonly hostInterface: string
  /** The host addresses that the port is open on. Undefined means all addresses. */
  readonly openOn: readonly string[] | undefined
  /**
   * Whether tasks must see the client's real address. If so, connections go only to tasks on this
   * node, and are rejected if no such task is ready. A connection is also rejected if the client's
   * address cannot be preserved.
   */
  readonly preserveSource: boolean
  /** Present if the port is closed to the internet (`private-ports.ts`). */
  readonly isPrivate?: true
}

/** Stands for all interfaces but the loopback one. No interface can have this name. */
export const OUTER_INTERFACES = '/'
/** These stand for all addresses of one family. To the keeper, `::` means both families. */
export const ALL_IPV4 = '0.0.0.0'
export const ALL_IPV6 = '::0'

/**
 * Returns the host addresses to open a published port on, or undefined for all addresses.
 * `linkAddresses` holds the host's addresses by interface name.
 *
 * Connections to loopback and IPv6 addresses can be forwarded only by a proxy. So these addresses
 * are left out for ports that cannot use the proxy: SCTP ports, and ports that must preserve the
 * client's address.
 */
export function findListenAddresses(
  port: Omit<PublishedPort, 'openOn'>,
  linkAddresses: ReadonlyMap<string, readonly string[]>,
  gateway: string,
): readonly string[] | undefined {
  const { protocol, preserveSource, hostAddress, hostInterface } = port
  if (hostAddress === '' && hostInterface === '') return undefined
  if (hostAddress === ALL_IPV4) return [ALL_IPV4]
  if (hostAddress === '::') return [ALL_IPV6]
  const wanted = findAddress(hostAddress)
  // A host has all of 127.0.0.0/8, but lists only one address.
  const loopback = /^127\.(?!0\.0\.1$)/.test(hostAddress) ? [hostAddress] : []
  const found =
    wanted === undefined
      ? [...linkAddresses].flatMap(([name, addresses]) =>
          name === hostInterface || (hostInterface === OUTER_INTERFACES && name !== 'lo')
            ? addresses
            : [],
        )
      : [...linkAddresses.values(), loopback].flat().filter((text) => {
          const address = findAddress(text)
          return address !== undefined && isSameAddress(address, wanted)
        })
  const isLed = protocol === 'sctp' || preserveSource
  return [...new Set(found)]
    .filter((text) => text !== gateway && !(isLed && needsProxy(text)))
    .sort()
}

/**
 * Returns the elements of the nftables map that forwards published ports. The map contains only
 * ports that are open on all addresses and have a single backend.
 */
export function formatPublishedMap(ports: readonly PublishedPort[]): string {
  const elements = ports
    .filter(isPlain)
    .flatMap((port) =>
      port.backends.map(
        (backend) =>
          `      ${port.protocol} . ${port.publishedPort} : ${backend} . ${port.targetPort}`,
      ),
    )
  return elements.length === 0 ? '' : `    elements = {\n${elements.join(',\n')}\n    }\n`
}

/**
 * Returns DNAT rules for the published ports that have several backends or are open only on certain
 * addresses. A single nftables map handles all other ports.
 */
export function formatDnatRules(ports: readonly PublishedPort[]): readonly string[] {
  return ports
    .filter((port) => !isPlain(port) && port.backends.length > 0)
    .flatMap((port) => {
      const { backends, targetPort } = port
      const map = backends.map((backend, at) => `${at} : ${backend} . ${targetPort}`).join(', ')
      const lead = `dnat ip addr . port to numgen random mod ${backends.length} map { ${map} }`
      return matchPort(port).map((match) => `${match} ${lead}`)
    })
}

/**
 * Returns firewall rules for ports whose tasks must see the client's address. The rules reject
 * connections that DNAT does not forward, because the userland proxy would accept them and hide
 * that address. While a task serves the port, clients on this host are exempt.
 */
export function formatRejectRules(ports: readonly PublishedPort[]): readonly string[] {
  return ports
    .filter((port) => port.preserveSource)
    .flatMap((port) => {
      const from = port.backends.length === 0 ? '' : 'iifname != "lo" '
      return matchPort(port).map((match) => `${from}${match} ct state new jump refuse`)
    })
}

/**
 * Returns the nftables conditions that match connections to a published port. They use only IPv4
 * addresses, because the kernel does not forward IPv6 connections to tasks.
 */
function matchPort({ protocol, publishedPort, openOn }: PublishedPort): readonly string[] {
  const match = `${protocol} dport ${publishedPort}`
  if (openOn === undefined) return [match]
  if (openOn.includes(ALL_IPV4)) return [`meta nfproto ipv4 ${match}`]
  const addresses = formatSet(openOn.filter((address) => !needsProxy(address)))
  return addresses === undefined ? [] : [`ip daddr ${addresses} ${match}`]
}

/**
 * Whether the address is a loopback or IPv6 address. nftables cannot forward connections that
 * arrive on such an address. The keeper (a helper process) proxies these connections instead.
 */
function needsProxy(address: string): boolean {
  return address.includes(':') || address.startsWith('127.')
}

function isPlain({ openOn, backends }: PublishedPort): boolean {
  return openOn === undefined && backends.length === 1
}
