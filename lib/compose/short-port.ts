/** Parses published ports in the short form, such as `127.0.0.1:8080-8081:80-81/udp`. */
import { findAddress } from '../cidr.ts'
import { PORT_MAX, PORT_PROTOCOLS } from '../port.ts'
import type { Budget } from './budget.ts'
import { type Node, newValueMap, type Path, refuseNode, type ValueNode } from './node.ts'

/**
 * The number of YAML nodes in a long-form port: one map and its five fields. Nodes count toward a
 * Compose project's size limit.
 */
const NODES_PER_PORT = 6

type Range = { readonly first: number; readonly last: number }

type Parts = { readonly host: string; readonly published: string; readonly target: string }

/** Converts published ports from short form to long form, with one entry per container port. */
export function parsePorts(item: ValueNode, path: Path, budget: Budget): readonly Node[] {
  const refuse = (reason: string) =>
    refuseNode(item, path, `invalid port "${item.text}": ${reason}`)
  const [spec = '', protocol = 'tcp', ...more] = item.text.split('/')
  if (more.length > 0 || !PORT_PROTOCOLS.some((each) => each === (protocol.toLowerCase() || 'tcp')))
    throw refuse('the protocol must be tcp, udp or sctp')
  const parts = splitParts(spec)
  const host = parts.host.replace(/^\[(.*)\]$/, '$1')
  if (host !== '' && findAddress(host) === undefined) throw refuse(`${host} is not an IP address`)
  const target = parseRange(parts.target)
  if (target === undefined)
    throw refuse(`the container port must be a port or a range up to ${PORT_MAX}`)
  const published = parts.published === '' ? undefined : parseRange(parts.published)
  if (parts.published !== '' && published === undefined)
    throw refuse(`the published port must be a port or a range up to ${PORT_MAX}`)
  const count = target.last - target.first
  if (published !== undefined && count > 0 && published.last - published.first !== count)
    throw refuse('the ranges must have the same length')
  budget.spendNodes((count + 1) * NODES_PER_PORT)
  return Array.from({ length: count + 1 }, (_, index) => index)
    .map((index) => ({
      mode: 'ingress',
      host_ip: host || undefined,
      target: target.first + index,
      published: published && formatPublished(published, index, count),
      protocol: protocol.toLowerCase() || 'tcp',
    }))
    .sort((a, b) => (String(a.target) < String(b.target) ? -1 : 1))
    .map((port) => newValueMap(port, item.place))
}

/**
 * Splits the text at colons from right to left, because a leading IPv6 address also contains
 * colons.
 */
function splitParts(spec: string): Parts {
  const parts = spec.split(':')
  const target = parts.pop() ?? ''
  const published = parts.pop() ?? ''
  return { host: parts.join(':'), published, target }
}

function parseRange(text: string): Range | undefined {
  const [, start, end = start] = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(text) ?? []
  if (start === undefined || end === undefined) return undefined
  const range = { first: Number(start), last: Number(end) }
  return range.first <= range.last && range.last <= PORT_MAX ? range : undefined
}

/**
 * Returns the host port for the container port at position `index` of a mapping. If one container
 * port is mapped to several host ports, returns all of them as `FIRST-LAST`. One is picked later.
 */
function formatPublished(published: Range, index: number, count: number): string {
  const isChoice = count === 0 && published.first !== published.last
  return isChoice ? `${published.first}-${published.last}` : String(published.first + index)
}
