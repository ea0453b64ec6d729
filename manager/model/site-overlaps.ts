/**
 * Finds swarm networks whose subnets overlap with an external network that the nodes have routes
 * to, such as an office LAN. Tasks on those swarm networks cannot reach external machines in the
 * overlapping range. The allocator avoids overlaps as long as the address pools have other free
 * subnets. Nodes report only their IPv4 routes.
 */
import { findSubnet, overlaps } from '../../lib/cidr.ts'
import type { Network, Node } from '../../proto/gen/objects.ts'
import { nameOfNode } from './node.ts'

/** The maximum number of networks, routes or nodes that a message lists by name. */
const NAMED_MAX = 3

export type SiteOverlap = {
  readonly name: string
  readonly subnet: string
  /** Maps each host route that overlaps with `subnet` to the names of the nodes with that route. */
  readonly routes: ReadonlyMap<string, readonly string[]>
}

/**
 * Returns the networks whose subnet overlaps with any route in any node's routing table. New
 * networks that have no subnet yet are skipped.
 */
export function findSiteOverlaps(
  networks: Iterable<Network>,
  nodes: Iterable<Node>,
): readonly SiteOverlap[] {
  const owners = new Map<string, string[]>()
  for (const node of nodes)
    for (const route of node.description?.routes ?? [])
      owners.set(route, [...(owners.get(route) ?? []), nameOfNode(node)])
  const known = [...owners].flatMap(([text, names]) => {
    const route = findSubnet(text)
    return route === undefined ? [] : [{ text, names, route }]
  })
  return [...networks].flatMap(({ id, spec, ipam }) =>
    (ipam.length > 0 ? ipam : (spec?.ipam ?? [])).flatMap((config) => {
      const subnet = findSubnet(config.subnet)
      const found = known.filter(({ route }) => subnet !== undefined && overlaps(subnet, route))
      if (found.length === 0) return []
      const routes = new Map(found.map(({ text, names }) => [text, names]))
      return { name: spec?.annotations?.name || id, subnet: config.subnet, routes }
    }),
  )
}

/**
 * Returns a warning about swarm networks that overlap with routes in the nodes' routing tables. The
 * caller must pass only networks that all overlap with the same routes.
 */
export function formatSiteOverlaps(found: readonly SiteOverlap[]): string {
  const networks = found.map(({ name, subnet }) => `"${name}" (${subnet})`)
  const routes = [...(found[0]?.routes ?? [])].map(
    ([route, nodes]) => `${route} (${shorten(nodes)})`,
  )
  const isOne = found.length === 1
  return (
    `${isOne ? 'network' : 'networks'} ${shorten(networks)} ${isOne ? 'overlaps' : 'overlap'} with routes of nodes: ` +
    `${shorten(routes)}. Tasks on ${isOne ? 'it' : 'them'} cannot reach other machines that have these addresses`
  )
}

function shorten(texts: readonly string[]): string {
  const more = texts.length - NAMED_MAX
  return more > 0 ? `${texts.slice(0, NAMED_MAX).join(', ')} and ${more} more` : texts.join(', ')
}
