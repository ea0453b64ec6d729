/**
 * Parses a standalone container's published ports (`docker run -p` and `-P`). Docker's JSON groups
 * host ports by container port, as in `{"80/tcp": [{"HostIp": "", "HostPort": "8080"}]}`.
 */
import { findAddress, formatAddress } from '../../../lib/cidr.ts'
import { refusal } from '../../../lib/errors.ts'
import { PORT_MAX, PORT_RANGE } from '../../../lib/port.ts'
import { emptyPortConfig, type PortConfig } from '../../../proto/gen/types.ts'
import { isPublicAddress } from '../../../rules/public-address.ts'
import { fieldsOf, list, object, type Shape, text } from '../shape.ts'

export type Binding = { readonly address: string; readonly port: string }

/**
 * A published port. If `last` is not 0, the user gave a range of host ports, from
 * `port.publishedPort` to `last`. The node takes the first free port in that range.
 */
export type WantedPort = { readonly port: PortConfig; readonly last: number }

const HOST_PORT = /^(\d{1,9})(?:-(\d{1,9}))?$/
/** The empty address means all addresses of the node, and the others all of one family. */
export const WILDCARDS: readonly string[] = ['', '0.0.0.0', '::']

const ofBinding = fieldsOf<Binding>()
export const bindings: Shape<readonly Binding[]> = list(
  object<Binding>(
    { address: '', port: '' },
    { HostIp: ofBinding.some('address', text), HostPort: ofBinding.some('port', text) },
  ),
)

/**
 * Reads a port or a range of ports, such as `80`, `53/udp` or `8000-8010/tcp`. Port 0 is valid, as in
 * Docker, but is left out, because nothing can listen on it.
 */
export function parsePorts(given: string): readonly Pick<PortConfig, 'targetPort' | 'protocol'>[] {
  const [, first = '', last = first, protocol = 'tcp'] = PORT_RANGE.exec(given.toLowerCase()) ?? []
  const [from, to] = [Number(first), Number(last)]
  if (first === '' || to > PORT_MAX || from > to)
    throw refusal(`invalid port specification: "${given}"`)
  const known = (['tcp', 'udp', 'sctp'] as const).find((each) => each === protocol) ?? 'tcp'
  return Array.from({ length: to - from + 1 }, (_, at) => ({
    targetPort: from + at,
    protocol: known,
  })).filter(({ targetPort }) => targetPort > 0)
}

/**
 * Returns the container's published ports. If `isAll` is true, every port in `exposed` is also
 * published on a free host port. A database's port is private, unless the user has named a public
 * address or all addresses of a family.
 */
export function newPorts(
  bound: ReadonlyMap<string, readonly Binding[]>,
  exposed: readonly string[],
  isAll: boolean,
  isOfDatabase: (port: PortConfig) => boolean,
): readonly WantedPort[] {
  const close = ({ port, last }: WantedPort, named = ''): WantedPort => {
    const isWish = named !== '' && (WILDCARDS.includes(named) || isPublicAddress(named))
    return { port: { ...port, isPrivate: !isWish && isOfDatabase(port) }, last }
  }
  const ports = [...bound].flatMap(([given, wanted]) => {
    const usual = wanted.map(({ address, port }) => ({ address: toUsualForm(address), port }))
    return parsePorts(given).flatMap((target) =>
      usual
        .map(joinFamilies)
        .map((binding, at) => close(newPort(target, binding), usual[at]?.address))
        .filter(isFirst),
    )
  })
  if (!isAll) return ports
  const others = exposed.flatMap(parsePorts).filter((target) => {
    return !ports.some(({ port }) => isSameTarget(port, target))
  })
  return [...ports, ...others.map((target) => close(newPort(target, { address: '', port: '' })))]
}

function toUsualForm(text: string): string {
  const address = findAddress(text.replace(/^::ffff:(?=\d+\.)/i, ''))
  return address === undefined ? text : formatAddress(address)
}

/** A port that is bound in both families is one port. */
function joinFamilies(binding: Binding, _at: number, all: readonly Binding[]): Binding {
  const twins = all.filter(
    ({ address, port }) => WILDCARDS.includes(address) && port === binding.port,
  )
  const isInBoth =
    twins.includes(binding) && twins.some(({ address }) => address !== binding.address)
  return isInBoth && Number.parseInt(binding.port, 10) > 0 ? { ...binding, address: '' } : binding
}

function newPort(
  target: Pick<PortConfig, 'targetPort' | 'protocol'>,
  { address, port }: Binding,
): WantedPort {
  const [, first, last = first] = HOST_PORT.exec(port || '0') ?? []
  const [from, to] = [Number(first), Number(last)]
  if (first === undefined || to > PORT_MAX || from > to || (from === 0 && to > 0))
    throw refusal(`invalid port specification: "${port}"`)
  return {
    port: {
      ...emptyPortConfig,
      ...target,
      publishMode: 'host',
      publishedPort: from,
      // SCTP is forwarded over IPv4 only.
      address: target.protocol === 'sctp' && WILDCARDS.includes(address) ? '' : address,
    },
    last: to > from ? to : 0,
  }
}

/**
 * Returns false if the same port occurs earlier in the list, so that duplicates can be filtered
 * out. Duplicates occur when a client copies an existing container's settings, which list each port
 * once for IPv4 and once for IPv6.
 */
function isFirst({ port, last }: WantedPort, at: number, all: readonly WantedPort[]): boolean {
  const isSame = (other: WantedPort): boolean =>
    other.port.address === port.address &&
    other.port.publishedPort === port.publishedPort &&
    other.last === last
  return port.publishedPort === 0 || all.findIndex(isSame) === at
}

function isSameTarget(
  left: Pick<PortConfig, 'targetPort' | 'protocol'>,
  right: Pick<PortConfig, 'targetPort' | 'protocol'>,
): boolean {
  return left.targetPort === right.targetPort && left.protocol === right.protocol
}

export function withProtocol(port: string): string {
  return port.includes('/') ? port.toLowerCase() : `${port}/tcp`
}
