/**
 * Computes the plan: the desired state of a host's kernel networking, including the nftables
 * tables. The plan lets tasks reach each other and the outside world, and lets clients reach
 * published ports. The same input always produces the same plan.
 *
 * Each task has a routed point-to-point link to the host. It also has one link for each of its
 * networks. That link leads to a bridge in the network's own namespace (a "segment").
 *
 * `diff.ts` computes the changes between two plans. `commands/commands.ts` and
 * `commands/segment-commands.ts` convert the changes into commands.
 */

import { findSubnet, overlaps } from '../../lib/cidr.ts'
import { findNetworkPlugin } from '../../rules/plugins/drivers.ts'
import type { NetworkInput, NetworkPlan } from './desired-network.ts'
import { newSandboxTable, SANDBOX } from './ingress.ts'
import type { NftTable } from './nft-table.ts'
import { gatewayOf } from './pool.ts'
import { newSegmentTable } from './segment-table.ts'
import type { NetworkTable } from './swarm/network-table.ts'
import { newHostTable } from './table.ts'
import type { TaskLink } from './task-link.ts'
import { newTaskTable } from './task-table.ts'

/**
 * Computes the desired state of the host's network. All lists in the plan are sorted, so that two
 * plans can be compared. The nftables tables of unchanged networks are reused from the `last` plan.
 */
export function planNetwork(input: NetworkInput, last?: NetworkPlan): NetworkPlan {
  const { dnsPort, vxlanPort, probePort, ...rest } = input
  const gateway = gatewayOf(input.pool)
  const links = [...input.links].sort((a, b) => compare(a.taskId, b.taskId))
  const ports = [...input.ports].sort(
    (a, b) => compare(a.protocol, b.protocol) || a.publishedPort - b.publishedPort,
  )
  const plan = { ...rest, gateway, links, ports }
  return {
    ...plan,
    hostTable: newHostTable({ ...plan, dnsPort, vxlanPort, probePort }),
    taskTables: planTaskTables(input, gateway),
    segmentTables: planSegmentTables(input, last),
  }
}

/** A network that overlaps with one of the host's routes would hide the machines behind that route. */
export function listReachedBridges(
  tables: readonly NetworkTable[],
  routes: readonly string[],
): readonly string[] {
  const subnets = routes
    .flatMap((each) => findSubnet(each) ?? [])
    .filter(({ prefixLength }) => prefixLength > 1)
  return tables.flatMap(({ network: { id, spec, ipam } }) => {
    const own = findSubnet(ipam[0]?.subnet ?? '')
    return spec?.driver === 'macvlan' ||
      findNetworkPlugin(spec) !== undefined ||
      own === undefined ||
      subnets.some((each) => overlaps(each, own))
      ? []
      : id
  })
}

function planTaskTables(
  { links, ingressPorts, dnsPort, segments }: NetworkInput,
  gateway: string,
): ReadonlyMap<string, NftTable> {
  const tables = new Map<string, NftTable>()
  const ingress = segments.find(({ source }) => source?.table.network.spec?.ingress)
  const planTable = (link: TaskLink): NftTable | undefined => {
    if (link.taskId === SANDBOX) return ingressPorts && newSandboxTable(ingressPorts)
    return dnsPort === undefined ? undefined : newTaskTable(gateway, link, ingress?.networkId)
  }
  for (const link of links) {
    const own = link.networks.length > 0 ? planTable(link) : undefined
    if (own !== undefined) tables.set(link.taskId, own)
  }
  return tables
}

/**
 * Returns the nftables tables for the networks' namespaces. Unchanged tables are reused from the
 * last plan, because rebuilding a table with thousands of virtual IPs is slow.
 */
function planSegmentTables(
  { segments, virtualIps }: NetworkInput,
  last: NetworkPlan | undefined,
): ReadonlyMap<string, NftTable> {
  return new Map(
    segments.flatMap(({ networkId, subnets, endpoints, source }) => {
      const own = virtualIps.get(networkId)
      if (own === undefined) return []
      const known =
        last?.virtualIps.get(networkId) === own ? last.segmentTables.get(networkId) : undefined
      const gateways = subnets.map(({ gateway }) => gateway).filter((gateway) => gateway !== '')
      return [[networkId, known ?? newSegmentTable(own, gateways, endpoints, source?.table)]]
    }),
  )
}

function compare(left: string, right: string): number {
  return left < right ? -1 : left > right ? 1 : 0
}
