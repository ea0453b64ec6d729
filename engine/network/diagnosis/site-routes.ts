/**
 * Selects the host's routes to the surrounding physical networks (the "site"). The node reports
 * these routes to the managers, which avoid them when choosing subnets for swarm networks. If a
 * swarm network overlapped a physical one, tasks could not reach the outside machines in the
 * overlapping range.
 */
import { findSubnet, formatSubnet, getSubnet, isInSubnet, type Subnet } from '../../../lib/cidr.ts'

const ROUTES_MAX = 256
/**
 * Subnets that every host has and that are therefore not reported to the managers: loopback,
 * link-local and multicast.
 */
const IGNORED_SUBNETS = ['127.0.0.0/8', '169.254.0.0/16', '224.0.0.0/3'].map(getSubnet)

/**
 * Returns the routes' IPv4 destination subnets, largest first. It leaves out the default route,
 * subnets contained in a larger one, and subnets that every host has, such as loopback.
 */
export function listSiteRoutes(routes: readonly string[]): readonly string[] {
  const subnets = [...new Set(routes)]
    .flatMap((route) => findSubnet(route) ?? [])
    .filter(({ address, prefixLength }) => address.bits === 32 && prefixLength > 0)
    .filter((subnet) => !IGNORED_SUBNETS.some((other) => isWithin(subnet, other)))
    .sort((a, b) => a.prefixLength - b.prefixLength || (a.address.value < b.address.value ? -1 : 1))
  const found: Subnet[] = []
  for (const subnet of subnets) {
    if (found.length === ROUTES_MAX) break
    if (!found.some((other) => isWithin(subnet, other))) found.push(subnet)
  }
  return found.map(formatSubnet)
}

function isWithin({ address, prefixLength }: Subnet, other: Subnet): boolean {
  return prefixLength >= other.prefixLength && isInSubnet(address, other)
}
