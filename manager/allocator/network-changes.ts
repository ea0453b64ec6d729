/**
 * Changes the networks that are in use: it encrypts them when the swarm's setting says so, lowers
 * their MTU for a node with a smaller link, and gives a full ingress network another subnet.
 */

import type { Network, Node } from '../../proto/gen/objects.ts'
import { emptyNetworkSpec } from '../../proto/gen/specs.ts'
import { IPV6_MTU_MIN } from '../../rules/vxlan.ts'
import { getFixedMtu, listUndecidedNetworks } from '../model/networks.ts'
import { LINK_MTU } from '../model/node.ts'
import type { Change } from '../store/change.ts'
import type { Round } from '../store/round.ts'
import { isolate } from '../store/runner.ts'
import { type AllocationContext, encrypt, findMtu, grow } from './subnets.ts'

/** A node with a still smaller link would slow all others down, so it gets no tasks on overlays. */
const MTU_MIN = 1_000

export function adaptNetworks(
  { view, changed, random, now }: Round,
  { isAll, isIngressFull }: { readonly isAll: boolean; readonly isIngressFull: boolean },
): readonly Change[] {
  const isDue = isAll || isIngressFull || changed.ids.nodes.size + changed.ids.clusters.size > 0
  if (!isDue) return []
  const [cluster] = view.clusters.list()
  const nodes = [...view.nodes.list()]
  const narrow = nodes.filter(
    ({ description, status }) =>
      status?.state === 'ready' && (description?.dataPathMtu || LINK_MTU) < LINK_MTU,
  )
  const plain = cluster?.spec?.encryptsNetworks ? listUndecidedNetworks(view) : []
  const isNeeded = isIngressFull || narrow.length + plain.length > 0
  if (!isNeeded) return []
  const around = { cluster, nodes, networks: [...view.networks.list()], random, now }
  // One node of each size stands for all others.
  const sizes = [...new Map(narrow.map((node) => [node.description?.dataPathMtu, node])).values()]
  const adapt = (network: Network): Network => {
    if (plain.includes(network)) return encrypt(network, around)
    const grown = isIngressFull ? growIngress(network, around) : network
    return lowerMtu(grown, sizes)
  }
  return around.networks.flatMap((network) => {
    const object = network.vni > 0 ? isolate('networks', network.id, () => adapt(network)) : network
    return object === undefined || object === network
      ? []
      : { kind: 'update', table: 'networks', object }
  })
}

/** An address range says that the user wants no other addresses, and IPv6 pairs with one subnet. */
function growIngress(network: Network, around: AllocationContext): Network {
  const mayGrow = network.spec?.ingress && !network.spec.ipv6 && network.ipam[0]?.range === ''
  return mayGrow ? grow(network, around) : network
}

function lowerMtu(network: Network, nodes: readonly Node[]): Network {
  const spec = network.spec ?? emptyNetworkSpec
  if (getFixedMtu(spec) !== undefined) return network
  const least = spec.ipv6 ? IPV6_MTU_MIN : MTU_MIN
  const wanted = nodes.map((node) => findMtu(network, [node])).filter((mtu) => mtu >= least)
  const mtu = Math.min(network.mtu, ...wanted)
  return mtu === network.mtu ? network : { ...network, mtu }
}
