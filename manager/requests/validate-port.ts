/**
 * Validates the published ports of services (docs/networking.md).
 *
 * For IPv4, the node's kernel forwards packets to tasks, which preserves the client's address. For
 * IPv6 and loopback addresses, the daemon proxies each connection. The proxy supports only TCP and
 * UDP, and hides the client's address. A proxied port that needs more than the proxy offers is
 * refused.
 */

import { findAddress, getSubnet, isInSubnet } from '../../lib/cidr.ts'
import { SwarmError } from '../../lib/errors.ts'
import { PORT_MAX } from '../../lib/port.ts'
import type { PortConfig } from '../../proto/gen/types.ts'

/**
 * The format of a network interface's name. Linux allows all characters except colons, slashes and
 * spaces.
 */
const INTERFACE = /^[^\s:/]{1,15}$/
const LOOPBACK = getSubnet('127.0.0.0/8')
/**
 * A published port cannot be bound to a multicast, reserved or IPv6 link-local address. Link-local
 * addresses are refused because several interfaces of a node can have the same link-local address.
 */
const SHARED = ['224.0.0.0/3', 'ff00::/8', 'fe80::/10'].map(getSubnet)

export function checkPort(port: PortConfig): void {
  const { targetPort, publishedPort, protocol, publishMode } = port
  if (targetPort > PORT_MAX) throw refusal('TargetPort', `${targetPort} is above ${PORT_MAX}`)
  if (publishedPort > PORT_MAX)
    throw refusal('PublishedPort', `${publishedPort} is above ${PORT_MAX}`)
  if (protocol === 'sctp' && publishMode === 'host' && publishedPort === 0)
    throw refusal(
      'PublishedPort',
      `nodes cannot choose a number for sctp: give the published port of ${targetPort}/sctp`,
    )
  if (port.preserveSource && publishMode === 'host')
    throw refusal(
      'PreserveSource',
      'is for publish mode ingress; mode host always preserves the client address',
    )
  if (port.address !== '' && port.interface !== '')
    throw refusal('Address', `"${port.address}" and interface "${port.interface}": use one of them`)
  if (port.interface !== '' && !isInterface(port.interface))
    throw refusal('Interface', `"${port.interface}" is not the name of a network interface`)
  if (port.address !== '') checkAddress(port)
}

function checkAddress({ address: text, protocol, preserveSource }: PortConfig): void {
  const address = findAddress(text)
  if (address === undefined) throw refusal('Address', `"${text}" is not an IP address`)
  if (address.value === 0n)
    throw refusal('Address', `"${text}" means all addresses: leave it out for that`)
  if (SHARED.some((subnet) => isInSubnet(address, subnet)))
    throw refusal('Address', `"${text}" is not an address of a single node`)
  if (address.bits === 32 && !isInSubnet(address, LOOPBACK)) return
  if (protocol === 'sctp')
    throw refusal('Address', `"${text}" is reached over tcp and udp only, not over sctp`)
  if (preserveSource)
    throw refusal(
      'PreserveSource',
      `client addresses cannot be preserved on "${text}": this only works for IPv4 clients on other hosts`,
    )
}

function isInterface(name: string): boolean {
  return INTERFACE.test(name) && name !== '.' && name !== '..'
}

function refusal(field: string, message: string): SwarmError {
  return new SwarmError('invalid-argument', `EndpointSpec.Ports.${field}: ${message}`)
}
