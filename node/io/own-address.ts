/**
 * A node behind NAT advertises an address that none of its interfaces has. Many NAT routers do not
 * send a host's packets back to it (hairpinning), so the node calls itself where it listens.
 */
import { isIP } from 'node:net'
import { networkInterfaces } from 'node:os'
import { formatAddress, isUnspecified, parseAddress } from './address.ts'

type OwnAddresses = {
  readonly advertiseAddr: string
  readonly listenAddr: string
  readonly raftListenAddr: string
}

let findOwn: () => OwnAddresses | undefined = () => undefined

/** The daemon calls this once. `find` returns undefined while the node is in no swarm. */
export function watchOwnAddresses(find: typeof findOwn): void {
  findOwn = find
}

/** Returns the address to dial for a node's advertised address. */
export function toDialAddress(addr: string, own = findOwn()): string {
  if (own === undefined) return addr
  const { host } = parseAddress(own.advertiseAddr, 0)
  const isRaft = addr === formatAddress({ host, port: parseAddress(own.raftListenAddr, 0).port })
  if (addr !== own.advertiseAddr && !isRaft) return addr
  if (isIP(host) === 0 || isOnInterface(host)) return addr
  const listen = parseAddress(isRaft ? own.raftListenAddr : own.listenAddr, 0)
  return formatAddress(isUnspecified(listen.host) ? { ...listen, host: '127.0.0.1' } : listen)
}

/** Returns the host at which the others reach this node, which has called itself from `caller`. */
export function toOwnHost(caller: string, own = findOwn()): string {
  const host = own && parseAddress(own.advertiseAddr, 0).host
  return host === undefined || isIP(host) === 0 || isOnInterface(host) ? caller : host
}

function isOnInterface(host: string): boolean {
  const all = Object.values(networkInterfaces()).flat()
  return host.startsWith('127.') || all.some((each) => each?.address === host)
}
