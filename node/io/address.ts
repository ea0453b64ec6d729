/**
 * Parses and formats network addresses, as they appear in flags and in messages between nodes:
 * `host:port`, `[v6]:port`, or a bare host. `advertise.ts` decides which address a node advertises.
 */
import { isIP } from 'node:net'
import { SwarmError } from '../../lib/errors.ts'
import { PORT_MAX } from '../../lib/port.ts'
import { CONTROL_PORT } from '../../rules/swarm-ports.ts'

export type Address = { readonly host: string; readonly port: number }

/**
 * Splits `host:port` into its parts. `portDefault` is used if the string has no port. Throws
 * `invalid-argument` if the string is not an address.
 */
export function parseAddress(text: string, portDefault?: number): Address {
  const match = /^(?:\[([^\]]+)\]|([^:[\]\s]*))(?::(\d+))?$/.exec(
    isIP(text) === 6 ? `[${text}]` : text,
  )
  const isV6 = match?.[1] !== undefined
  const host = match?.[1] ?? match?.[2]
  const port = match?.[3] === undefined ? portDefault : Number(match[3])
  if (host === undefined || port === undefined || port > PORT_MAX || (isV6 && isIP(host) !== 6))
    throw new SwarmError('invalid-argument', `"${text}" is not a valid address: write HOST:PORT`)
  return { host: host === '' ? '0.0.0.0' : host, port }
}

const NOT_IN_HOSTS = /[/?#@]/
const URL_PARTS = /^(?:[a-z][a-z0-9+.-]*:\/\/)?(.*?)\/?$/i

/**
 * Parses a manager's address as users write it: a host name or an IP address, with an optional
 * port. URLs and surrounding spaces are accepted too. Throws `invalid-argument` if the text
 * contains no host.
 */
export function parseManagerAddress(text: string): string {
  const [, bare = ''] = URL_PARTS.exec(text.trim()) ?? []
  const refusal = `"${text}" is not a valid manager address: write HOST or HOST:PORT, as in 10.0.0.1:${CONTROL_PORT}`
  let address: Address
  try {
    address = parseAddress(bare, CONTROL_PORT)
  } catch (cause) {
    throw new SwarmError('invalid-argument', refusal, { cause })
  }
  if (isUnspecified(address.host) || address.port === 0 || NOT_IN_HOSTS.test(address.host))
    throw new SwarmError('invalid-argument', refusal)
  return formatAddress(address)
}

export function formatAddress({ host, port }: Address): string {
  return isIP(host) === 6 ? `[${host}]:${port}` : `${host}:${port}`
}

/**
 * Whether the host is a wildcard such as `0.0.0.0`, which stands for every address of this machine.
 */
export function isUnspecified(host: string): boolean {
  return host === '' || host === '0.0.0.0' || host === '::'
}
