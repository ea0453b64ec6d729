/**
 * Determines the address under which other nodes reach this node. The user may name an address or a
 * network interface. Otherwise this machine must have only one address. The rules and error
 * messages are the same as in Docker.
 */
import { isIP } from 'node:net'
import { networkInterfaces } from 'node:os'
import { SwarmError } from '../../lib/errors.ts'
import { type Address, formatAddress, isUnspecified, parseAddress } from '../address.ts'

type Interfaces = ReturnType<typeof networkInterfaces>

/**
 * Returns the address that other nodes use for this node. `text` is the user's choice: an IP
 * address or the name of an interface, with or without `:port`. If it is empty, this machine's only
 * address is used. If `text` has no port, the result contains the port on which the node listens.
 * `interfaces` are the network interfaces of this machine.
 */
export function resolveAdvertise(
  text: string,
  listen: Address,
  interfaces: Interfaces = networkInterfaces(),
): string {
  const wanted = text === '' ? undefined : parseAddress(text, listen.port)
  if (wanted !== undefined && text !== '') {
    if (isIP(wanted.host) !== 0 && isUnspecified(wanted.host))
      throw new SwarmError('invalid-argument', 'advertise address must be a non-zero IP address')
    const host = isIP(wanted.host) === 0 ? addressOfInterface(wanted.host, interfaces) : wanted.host
    return formatAddress({ host, port: wanted.port })
  }
  const host = isUnspecified(listen.host) ? onlyAddress(interfaces) : listen.host
  return formatAddress({ host, port: listen.port })
}

/**
 * Returns the data path address, to which other nodes send overlay traffic for this node. `text` is
 * an IP address or the name of an interface. If `text` is empty, so is the result.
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
    throw new SwarmError(
      'invalid-argument',
      `"${name}" is neither an IP address nor an interface with one`,
    )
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
 * Whether a network interface is one that tsswarm or Docker created for containers. The addresses
 * of such interfaces are never chosen as this machine's address.
 */
function isOwnLink(name: string): boolean {
  return /^(?:ts[a-z0-9]|docker|veth|br-|cni)/.test(name)
}
