/**
 * Assigns subnets, a VXLAN ID (VNI) and an MTU to a new network (see docs/overlay.md). Unless the
 * user specifies a subnet, it comes from the swarm's address pools. Subnets of different networks
 * never overlap. `network-changes.ts` decides when a network in use needs other values.
 *
 * VNIs are assigned in ascending order, to avoid reusing the VNI of a removed network. A
 * disconnected host may still have the removed network, and could mistake the new one for it.
 */

import {
  addressAt,
  findSubnet,
  formatAddress,
  formatSubnet,
  getSubnet,
  overlaps,
  type Subnet,
} from '../../lib/cidr.ts'
import type { Random } from '../../lib/random.ts'
import { type Cluster, emptyNode, type Network, type Node } from '../../proto/gen/objects.ts'
import { emptyIpamConfig, emptyNetworkSpec, type IpamConfig } from '../../proto/gen/specs.ts'
import { ENCRYPTED_OPTION, isEncrypted } from '../../rules/encryption.ts'
import { DATA_PATH_PORT } from '../../rules/swarm-ports.ts'
import { IPV6_MTU_MIN } from '../../rules/vxlan.ts'
import {
  DEFAULT_POOLS,
  DEFAULT_SUBNET_SIZE,
  getFixedMtu,
  listTakenSubnets,
} from '../model/networks.ts'
import { getNetworkMtu, hasNetworkDriver } from '../model/node.ts'

/**
 * The lowest VXLAN ID that tsswarm assigns. Docker counts up from 4,096 for its own networks, so
 * starting much higher avoids collisions.
 */
const VNI_MIN: number = 2 ** 20
const VNI_MAX = 2 ** 24 - 1
/** The prefix lengths of the subnets by which a network grows. */
const GROWTH_PREFIX = { min: 16, max: 28 } as const

export type AllocationContext = {
  readonly cluster: Cluster | undefined
  readonly networks: readonly Network[]
  readonly nodes: readonly Node[]
  readonly random: Random
  /**
   * The current cluster time in milliseconds. Cluster time is the timestamp that the leader writes
   * into each Raft log entry. It never decreases.
   */
  readonly now: number
}

/**
 * Assigns subnets, a VXLAN ID and an MTU to the network, and returns the updated network. On
 * failure, its `error` field holds the reason.
 */
export function allocateNetwork(network: Network, around: AllocationContext): Network {
  const vni = findVni(around.networks)
  if (vni === undefined) return { ...network, error: 'all VXLAN ids are taken: remove a network' }
  const spec = network.spec ?? emptyNetworkSpec
  const asked = spec.ipam.map((config) => ({ config, subnet: findSubnet(config.subnet) }))
  const v4 = asked.find(({ subnet }) => subnet?.address.bits !== 128)
  const v6 = asked.find(({ subnet }) => subnet?.address.bits === 128)
  const used = around.networks.flatMap(listTakenSubnets).flatMap((text) => findSubnet(text) ?? [])
  const first = v4?.subnet ?? chooseSubnet(around, used)
  if (first === undefined)
    return {
      ...network,
      error: `no subnet is free in the pools ${listPools(around.cluster).join(', ')}`,
    }
  const other = used.find((subnet) => overlaps(subnet, first))
  if (other !== undefined)
    return {
      ...network,
      error: `subnet ${formatSubnet(first)} overlaps with ${formatSubnet(other)} of another network`,
    }
  const ipam = [fillIn(first, v4?.config)]
  if (spec.ipv6) ipam.push(fillIn(v6?.subnet ?? drawIpv6Subnet(vni, around.random), v6?.config))
  const allocated = {
    ...network,
    vni,
    ipam,
    mtu: getFixedMtu(spec) ?? findMtu(network, around.nodes),
    dataPathPort: around.cluster?.dataPathPort || DATA_PATH_PORT,
    ...(isEncrypted(network) ? getKeyGeneration(around) : {}),
    error: '',
  }
  const isUndecided = !spec.options.has(ENCRYPTED_OPTION)
  return around.cluster?.spec?.encryptsNetworks && isUndecided
    ? encrypt(allocated, around)
    : allocated
}

/** Turns on the encryption of an allocated network. The tunnel needs room, even in a fixed MTU. */
export function encrypt(network: Network, around: AllocationContext): Network {
  const spec = network.spec ?? emptyNetworkSpec
  const options = new Map([...spec.options, [ENCRYPTED_OPTION, '']])
  const encrypted = { ...network, spec: { ...spec, options }, ...getKeyGeneration(around) }
  const mtu = Math.max(findMtu(encrypted, around.nodes), spec.ipv6 ? IPV6_MTU_MIN : 0)
  return { ...encrypted, mtu: Math.min(network.mtu, mtu) }
}

/**
 * Adds a subnet that is four times as large as the last one, or the largest that the pools still
 * have. It comes from their ends, because people choose low subnets for their own networks.
 */
export function grow(network: Network, around: AllocationContext): Network {
  const routes = around.nodes.flatMap(({ description }) => description?.routes ?? [])
  const used = around.networks.flatMap(({ ipam, spec }) =>
    [...ipam, ...(spec?.ipam ?? [])].map(({ subnet }) => subnet),
  )
  // A wider route, such as 10.0.0.0/8, would leave no room at all.
  const taken = [
    ...used.flatMap((text) => findSubnet(text) ?? []),
    ...[...new Set(routes)].map(getSubnet).filter(({ prefixLength }) => prefixLength > 8),
  ]
  const last = getSubnet(network.ipam.at(-1)?.subnet ?? '')
  const wanted = Math.max(GROWTH_PREFIX.min, Math.min(last.prefixLength - 2, DEFAULT_SUBNET_SIZE))
  for (let length = wanted; length <= GROWTH_PREFIX.max; length++)
    for (const pool of listPools(around.cluster).toReversed()) {
      const subnet = findLastSubnet(getSubnet(pool), length, taken)
      if (subnet !== undefined) return { ...network, ipam: [...network.ipam, fillIn(subnet)] }
    }
  return network
}

function findLastSubnet(
  pool: Subnet,
  prefixLength: number,
  taken: readonly Subnet[],
): Subnet | undefined {
  const size = 2 ** (32 - prefixLength)
  const { start, end } = toRange(pool)
  const others = taken.filter(({ address }) => address.bits === 32).map(toRange)
  let at = end - size
  for (const other of others.sort((a, b) => b.end - a.end))
    if (other.start < at + size && other.end > at) at = Math.floor(other.start / size) * size - size
  return at < start ? undefined : { address: addressAt(pool, at - start), prefixLength }
}

/**
 * Returns the key rotation count for a new encrypted network, and the time of the last rotation.
 * All encrypted networks rotate their keys together, so both values are copied from an existing
 * encrypted network, if there is one.
 */
function getKeyGeneration({
  networks,
  now,
}: AllocationContext): Pick<Network, 'keyGeneration' | 'keySinceMs'> {
  const other = networks.find(({ keyGeneration }) => keyGeneration > 0)
  return { keyGeneration: other?.keyGeneration ?? 1, keySinceMs: other?.keySinceMs ?? now }
}

/**
 * Returns the next VXLAN ID (VNI) after the highest one in use. At the end of the range, wraps
 * around to the lowest free VNI.
 */
function findVni(networks: readonly Network[]): number | undefined {
  const used = new Set(networks.map(({ vni }) => vni))
  const next = Math.max(VNI_MIN - 1, ...used) + 1
  if (next <= VNI_MAX) return next
  for (let vni = VNI_MIN; vni <= VNI_MAX; vni++) if (!used.has(vni)) return vni
  return undefined
}

function listPools(cluster: Cluster | undefined): readonly string[] {
  const pools = cluster?.addressPools ?? []
  return pools.length > 0 ? pools : DEFAULT_POOLS
}

/**
 * Returns the next subnet in the address pools that overlaps neither another network nor a node's
 * routes. Tasks could not reach an outside address that lies within their own subnet.
 *
 * A wide route such as 10.0.0.0/8 can cover all free subnets. In that case, routes are ignored,
 * widest first, until a subnet is found.
 */
function chooseSubnet(
  { cluster, nodes }: AllocationContext,
  used: readonly Subnet[],
): Subnet | undefined {
  const texts = new Set([...nodes].flatMap(({ description }) => description?.routes ?? []))
  const routes = [...texts].flatMap((text) => findSubnet(text) ?? [])
  const lengths = [...new Set(routes.map(({ prefixLength }) => prefixLength))]
  for (const least of [0, ...lengths.sort((a, b) => a - b).map((length) => length + 1)]) {
    const avoided = routes.filter(({ prefixLength }) => prefixLength >= least)
    const found = findFreeSubnet(cluster, [...used, ...avoided])
    if (found !== undefined) return found
  }
  return findFreeSubnet(cluster, used)
}

function findFreeSubnet(cluster: Cluster | undefined, used: readonly Subnet[]): Subnet | undefined {
  const prefixLength = cluster?.subnetSize || DEFAULT_SUBNET_SIZE
  const size = 2 ** (32 - prefixLength)
  const taken = used
    .flatMap((subnet) => (subnet.address.bits === 32 ? toRange(subnet) : []))
    .sort((a, b) => a.start - b.start)
  for (const pool of listPools(cluster).map(findSubnet)) {
    if (pool === undefined) continue
    const { start, end } = toRange(pool)
    let at = start
    for (const other of taken)
      if (other.start < at + size && other.end > at) at = Math.ceil(other.end / size) * size
    if (at < end) return { address: addressAt(pool, at - start), prefixLength }
  }
  return undefined
}

function toRange({ address, prefixLength }: Subnet): Readonly<Record<'start' | 'end', number>> {
  const start = Number(address.value)
  return { start, end: start + 2 ** (32 - prefixLength) }
}

/**
 * Returns a random IPv6 subnet from the unique local range (RFC 4193). Its prefix is `fd`, then 40
 * random bits, then the low 16 bits of the network's VXLAN ID.
 */
function drawIpv6Subnet(vni: number, random: Random): Subnet {
  const id = random.bytes(5).reduce((value, byte) => (value << 8n) | BigInt(byte), 0xfdn)
  return {
    address: { bits: 128, value: ((id << 16n) | BigInt(vni & 0xffff)) << 64n },
    prefixLength: 64,
  }
}

function fillIn(subnet: Subnet, config: IpamConfig = emptyIpamConfig): IpamConfig {
  const gateway = config.gateway === '' ? formatAddress(addressAt(subnet, 1)) : config.gateway
  return { ...config, subnet: formatSubnet(subnet), gateway }
}

/**
 * Returns the largest MTU for this network that all nodes support, except those that are down. A
 * node counts before it is ready, because the ingress network is created with the first node. The
 * result never assumes an underlying link MTU above 1,500, even if all nodes use jumbo frames.
 */
export function findMtu(network: Network, nodes: Iterable<Node>): number {
  const isSecret = isEncrypted(network)
  const least = [...nodes]
    .filter(
      (node) =>
        node.status?.state !== 'down' && hasNetworkDriver(node, isSecret ? 'wireguard' : 'overlay'),
    )
    .map((node) => getNetworkMtu(node, isSecret))
  return Math.min(getNetworkMtu(emptyNode, isSecret), ...least)
}
