/**
 * Determines the address that this node advertises to other nodes. The user may specify an address
 * or a network interface. If neither is given, the machine must have exactly one address. The rules
 * and error messages match Docker's.
 */
import { isIP } from 'node:net'
import { networkInterfaces } from 'node:os'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { type Address, formatAddress, isUnspecified, parseAddress } from '../io/address.ts'

type Interfaces = ReturnType<typeof networkInterfaces>

/**
 * Returns the address that this node advertises. `text` is the user's choice: an IP address or an
 * interface name, with an optional `:port`. If `text` is empty, the listen address is used. If that
 * is a wildcard, the machine's only address is used. The port defaults to the listen port.
 */
export function resolveAdvertise(
  text: string,
  listen: Address,
  interfaces: Interfaces = networkInterfaces(),
): string {
  if (text !== '') {
    const wanted = parseAddress(text, listen.port)
    if (isIP(wanted.host) !== 0 && isUnspecified(wanted.host))
      throw refusal('advertise address must be a non-zero IP address')
    const host = isIP(wanted.host) === 0 ? addressOfInterface(wanted.host, interfaces) : wanted.host
    return formatAddress({ host, port: wanted.port })
  }
  const host = isUnspecified(listen.host) ? onlyAddress(interfaces) : listen.host
  return formatAddress({ host, port: listen.port })
}

/** Parses a listen address. As in Docker, the name of an interface stands for its address. */
export function resolveListen(text: string, defaultPort: number): Address {
  const { host, port } = parseAddress(text, defaultPort)
  const interfaces = networkInterfaces()
  return {
    host: Object.hasOwn(interfaces, host) ? addressOfInterface(host, interfaces) : host,
    port,
  }
}

/**
 * Returns the data path address, where this node receives overlay traffic. `text` is an IP address
 * or an interface name. If `text` is empty, so is the result.
 */
export function resolveDataPath(
  text: string,
  interfaces: Interfaces = networkInterfaces(),
): string {
  if (text === '' || isIP(text) !== 0) return text
  return addressOfInterface(text, interfaces)
}

function addressOfInterface(name: string, interfaces: Interfaces): string {
  const found = (interfaces[name] ?? []).find(
    (address) => address.family === 'IPv4' || !address.address.startsWith('fe80'),
  )
  if (found === undefined)
    throw refusal(`"${name}" is neither an IP address nor an interface with an IP address`)
  return found.address
}

function onlyAddress(interfaces: Interfaces): string {
  const found = Object.entries(interfaces).flatMap(([name, addresses]) =>
    (addresses ?? [])
      .filter((address) => !address.internal && address.family === 'IPv4' && !isOwnLink(name))
      .map((address) => ({ name, host: address.address })),
  )
  const [first, second] = found
  if (first === undefined)
    throw new SwarmError(
      'failed-precondition',
      'could not choose an IP address to advertise since this system has none: specify one with --advertise-addr',
    )
  if (second !== undefined)
    throw new SwarmError(
      'failed-precondition',
      `could not choose an IP address to advertise since this system has multiple addresses on different interfaces (${first.host} on ${first.name} and ${second.host} on ${second.name}) - specify one with --advertise-addr`,
    )
  return first.host
}

/**
 * Whether tsswarm or Docker created this network interface for containers. Its addresses are then
 * never chosen as the machine's address.
 */
function isOwnLink(name: string): boolean {
  return /^(?:ts[a-z0-9]|docker|veth|br-|cni)/.test(name)
}
