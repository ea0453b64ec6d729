/**
 * Creates the nftables table inside the namespace of a task that is on swarm networks. The table
 * redirects the task's DNS queries from 127.0.0.11 to the host's DNS resolver. It is the same for
 * all tasks and stays valid when networks change.
 */
import { NAMESPACE_TABLE } from './names.ts'
import { formatHook, type NftTable, newNftTable } from './nft-table.ts'
import { RESOLVER_ADDRESS } from './resolver.ts'

/**
 * Creates a task's nftables table. `resolver` is the address of the host's DNS resolver, which is
 * reached on port 53.
 */
export function newTaskTable(resolver: string): NftTable {
  const rules = ['udp', 'tcp'].map(
    (protocol) => `ip daddr ${RESOLVER_ADDRESS} ${protocol} dport 53 dnat ip to ${resolver}:53`,
  )
  return newNftTable(NAMESPACE_TABLE, formatHook('output', 'nat hook output', rules))
}
