/**
 * Creates the nftables table inside the namespace of a task that is on swarm networks. The table
 * redirects the task's DNS queries from 127.0.0.11 to the host's DNS resolver.
 *
 * It also lets published ports and routes reach a server that listens only on the address of its host
 * name, as Next.js does. In Docker they lead to that address, but here they arrive on other links.
 */
import { NAMESPACE_TABLE } from './names.ts'
import { formatHook, formatSet, type NftTable, newNftTable } from './nft-table.ts'
import { RESOLVER_ADDRESS } from './resolver.ts'
import type { SegmentLink, TaskLink } from './task-link.ts'

/**
 * Creates a task's nftables table. `resolver` is the address of the host's DNS resolver, which is
 * reached on port 53.
 */
export function newTaskTable(resolver: string, link: TaskLink, ingressId?: string): NftTable {
  const rules = ['udp', 'tcp'].map(
    (protocol) => `ip daddr ${RESOLVER_ADDRESS} ${protocol} dport 53 dnat ip to ${resolver}:53`,
  )
  const output = formatHook('output', 'nat hook output', rules)
  return newNftTable(NAMESPACE_TABLE, output + formatArrivals(link, ingressId))
}

/** A UDP server on all addresses would answer from the wrong one, so this holds only for TCP. */
function formatArrivals({ address, networks, isOnBridge }: TaskLink, ingressId?: string): string {
  const [first, ...others] = networks
  const own = findIpv4(first)
  if (own === undefined || isOnBridge || first?.lan || first?.isOfPlugin) return ''
  const ingress = findIpv4(others.find(({ networkId }) => networkId === ingressId))
  const entries = formatSet([address, ingress].flatMap((each) => each ?? []))
  const rule = `ip daddr ${entries} meta l4proto tcp dnat ip to ${own}`
  return formatHook('prerouting', 'nat hook prerouting', [rule])
}

function findIpv4(link: SegmentLink | undefined): string | undefined {
  return link?.addresses.find((each) => !each.includes(':'))?.split('/')[0]
}
