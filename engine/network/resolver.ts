/**
 * Generates /etc/resolv.conf for tasks. Tasks on overlay networks use the node's DNS resolver
 * (docs/overlay.md), which forwards queries to the host's DNS servers. Other tasks query the host's
 * DNS servers directly.
 *
 * As in Docker, servers that a task cannot reach are left out. These are servers on loopback
 * addresses, and IPv6 servers, because a task's link to the host is IPv4-only. If no server
 * remains, tasks use systemd-resolved's upstream servers, with public servers as the last resort.
 * The host's search domains and options are kept.
 */
import { findAddress, getSubnet, isInSubnet } from '../../lib/cidr.ts'

/**
 * The DNS server address that tasks on overlay networks use. Packets to this address are redirected
 * to the node's DNS resolver.
 */
export const RESOLVER_ADDRESS = '127.0.0.11'
/**
 * The fallback DNS servers for tasks, used if they cannot reach any of the host's servers. Docker
 * has the same defaults.
 */
const PUBLIC_SERVERS = ['8.8.8.8', '8.8.4.4']
const LOOPBACK = getSubnet('127.0.0.0/8')

/**
 * Returns the resolv.conf for tasks that query the host's DNS servers directly. `resolvConf` is the
 * text of the host's resolv.conf. `upstream` is the text of /run/systemd/resolve/resolv.conf, or
 * empty if that file does not exist.
 */
export function planResolvConf(resolvConf: string, upstream: string): string {
  const own = reachableServers(resolvConf)
  const others = own.length > 0 ? own : reachableServers(upstream)
  const servers = others.length > 0 ? others : PUBLIC_SERVERS
  return [...servers.map((server) => `nameserver ${server}`), ...keptLines(resolvConf), ''].join(
    '\n',
  )
}

/**
 * Returns the resolv.conf for a task on overlay networks. It sets `ndots:0`, so that service names,
 * which contain no dots, are looked up as is before any search domain is tried. If the host's file
 * sets `ndots`, that value is kept.
 */
export function planNamedResolvConf(resolvConf: string): string {
  const kept = keptLines(resolvConf)
  const hasDots = kept.some((line) => /^options\s.*\bndots:/.test(line))
  return [
    `nameserver ${RESOLVER_ADDRESS}`,
    ...kept,
    ...(hasDots ? [] : ['options ndots:0']),
    '',
  ].join('\n')
}

/** Returns all DNS servers in the host's `resolv.conf`, including those that tasks cannot reach. */
export function listNameServers(resolvConf: string): readonly string[] {
  const servers = namedServers(resolvConf)
  return servers.length > 0 ? servers : PUBLIC_SERVERS
}

function keptLines(resolvConf: string): readonly string[] {
  return resolvConf
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => /^(?:search|domain|options)\s/.test(line))
}

function namedServers(text: string): readonly string[] {
  return text
    .split('\n')
    .map((line) => /^\s*nameserver\s+(\S+)/.exec(line)?.[1])
    .filter((server) => server !== undefined)
    .filter((server) => findAddress(server.replace(/%.*/, '')) !== undefined)
}

function reachableServers(text: string): readonly string[] {
  return namedServers(text).filter(isReachable)
}

function isReachable(server: string): boolean {
  const address = findAddress(server)
  return address?.bits === 32 && !isInSubnet(address, LOOPBACK)
}
