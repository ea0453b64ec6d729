/**
 * A beacon is a UDP broadcast with which a manager tells its local network where it listens. Nodes
 * use beacons to find managers whose addresses have changed (`manager-search.ts`).
 *
 * Anyone on the network can forge a beacon, so it is only a hint. It can name only an address in
 * the receiver's own subnet, and the receiver checks the certificate at that address.
 */
import { createSocket, type Socket } from 'node:dgram'
import { isIPv6 } from 'node:net'
import { networkInterfaces } from 'node:os'
import {
  addressAt,
  findAddress,
  findSubnet,
  formatAddress,
  isInSubnet,
  isSameAddress,
  type Subnet,
} from '../../lib/cidr.ts'
import type { Log } from '../../lib/log.ts'
import { CONTROL_PORT } from '../../rules/swarm-ports.ts'
import { parseAddress, parseManagerAddress } from '../io/address.ts'

/** Nodes reach managers on the same port number over TCP, so firewall administrators know it. */
const BEACON_PORT = CONTROL_PORT
const BEACON = /^tsswarm-manager (\S+) (\S+)$/
/** Smaller IPv4 subnets have no broadcast address. */
const PREFIX_LENGTH_MAX = 30

/** A node's local network. `broadcast` is the address that reaches all of its hosts. */
export type Lan = { readonly subnet: Subnet; readonly broadcast: string }

/** Returns the network of the interface that has this address. Loopback does not count. */
export function findLan(
  host: string,
  interfaces: ReturnType<typeof networkInterfaces> = networkInterfaces(),
): Lan | undefined {
  const own = findAddress(host)
  for (const [name, infos = []] of Object.entries(interfaces))
    for (const { address, cidr, internal } of infos) {
      const [found, subnet] = [findAddress(address), findSubnet(cidr ?? '')]
      if (own === undefined || found === undefined || subnet === undefined) continue
      if (internal || !isSameAddress(own, found)) continue
      // IPv6 has no broadcasts, but every host is in the multicast group ff02::1.
      if (own.bits === 128) return { subnet, broadcast: `ff02::1%${name}` }
      if (subnet.prefixLength > PREFIX_LENGTH_MAX) return undefined
      const last = addressAt(subnet, 2 ** (32 - subnet.prefixLength) - 1)
      return { subnet, broadcast: formatAddress(last) }
    }
  return undefined
}

export function formatBeacon(clusterId: string, addr: string): string {
  return `tsswarm-manager ${clusterId} ${addr}`
}

/** Returns the address in a beacon, if it belongs to this cluster and is on this network. */
export function parseBeacon(text: string, clusterId: string, { subnet }: Lan): string | undefined {
  const [, cluster, addr = ''] = BEACON.exec(text) ?? []
  if (cluster !== clusterId) return undefined
  try {
    const address = findAddress(parseAddress(addr).host)
    const isNear = address !== undefined && isInSubnet(address, subnet)
    return isNear ? parseManagerAddress(addr) : undefined
  } catch {
    return undefined
  }
}

/** Sends one beacon. A failure is only logged, because the next beacon follows soon. */
export function sendBeacon({ broadcast }: Lan, text: string, log: Log): void {
  const socket = createSocket(isIPv6(broadcast) ? 'udp6' : 'udp4').unref()
  const end = (error: Error | null): void => {
    if (error !== null) log.debug({ error: String(error) }, 'could not send a beacon')
    socket.close()
  }
  socket.on('error', end).bind(() => {
    socket.setBroadcast(true)
    socket.send(text, BEACON_PORT, broadcast, end)
  })
}

/** Receives beacons until the returned socket is closed. Only broadcasts reach the socket. */
export function openBeaconSocket(
  { broadcast }: Lan,
  onBeacon: (text: string) => void,
  log: Log,
): Socket {
  return createSocket({ type: isIPv6(broadcast) ? 'udp6' : 'udp4', reuseAddr: true })
    .on('message', (bytes) => onBeacon(bytes.toString()))
    .on('error', (error) => log.warn({ error: String(error) }, 'cannot listen for managers'))
    .bind(BEACON_PORT, broadcast)
    .unref()
}
