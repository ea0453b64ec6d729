/** Counts the used and the free addresses of a network, for `Status` in `docker network inspect`. */
import { DEFAULT_NETWORK } from '../../engine/runtime/container-interface.ts'
import {
  findAddress,
  findSubnet,
  isInSubnet,
  type Subnet,
  withoutPrefixLength,
} from '../../lib/cidr.ts'
import { hasLeftNetworks } from '../../manager/model/networks.ts'
import type { View } from '../../manager/store/view.ts'
import type { Network, NetworkAddress } from '../../proto/gen/objects.ts'
import { emptyIpamConfig, type IpamConfig } from '../../proto/gen/specs.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import type { Api } from '../route.ts'
import type { JsonObject } from '../shape/shape.ts'

/** Returns undefined for a swarm network on a worker, which does not know all of its addresses. */
export function findAddressUsage(
  { backend }: Api,
  view: View | undefined,
  { id, ipam }: Network,
): JsonObject | undefined {
  const containers = backend.standalone.list()
  if (id === DEFAULT_NETWORK) {
    // Every container's link to the host has an address in this subnet.
    const links = [...containers, ...backend.listContainers()].flatMap(
      (each) => backend.findPlace(each.id)?.address ?? [],
    )
    return usageToJson([{ ...emptyIpamConfig, ...backend.standalone.bridge }], links)
  }
  const held = isStandaloneId(id)
    ? containers.flatMap(({ task }) => task?.networks ?? [])
    : view && listSwarmAddresses(view)
  const own = held?.flatMap(({ networkId, addresses }) => (networkId === id ? addresses : []))
  return own && usageToJson(ipam, own)
}

function listSwarmAddresses({ tasks, services, nodes }: View): readonly NetworkAddress[] {
  return [
    ...[...tasks.list()].flatMap((task) => (hasLeftNetworks(task) ? [] : task.networks)),
    ...[...services.list()].flatMap(({ virtualIps }) => virtualIps),
    ...[...nodes.list()].flatMap(({ ingressAddress, attachedAddresses }) => [
      ingressAddress,
      ...attachedAddresses.map(({ address }) => address),
    ]),
  ].filter((each) => each !== undefined)
}

function usageToJson(ipam: readonly IpamConfig[], held: readonly string[]): JsonObject {
  const subnets = ipam.flatMap((config) => {
    const subnet = findSubnet(config.subnet)
    if (subnet === undefined) return []
    const { bits, value: first } = subnet.address
    const assigned = [config.gateway, ...config.auxiliary.values(), ...held]
      .flatMap((text) => findAddress(withoutPrefixLength(text)) ?? [])
      .filter((address) => isInSubnet(address, subnet))
    // As in Docker, the subnet's own address and its broadcast address count as used.
    const ends = bits === 32 ? [first, first + sizeOf(subnet) - 1n] : [first]
    const used = new Set([...ends, ...assigned.map(({ value }) => value)])
    const range = findSubnet(config.range) ?? subnet
    const free =
      Number(sizeOf(range)) - [...used].filter((value) => isInSubnet({ bits, value }, range)).length
    // Clients cannot read the size of an IPv6 subnet as a number.
    const DynamicIPsAvailable = Math.min(free, Number.MAX_SAFE_INTEGER)
    return [[config.subnet, { IPsInUse: used.size, DynamicIPsAvailable }] as const]
  })
  return { IPAM: { Subnets: Object.fromEntries(subnets) } }
}

function sizeOf({ address, prefixLength }: Subnet): bigint {
  return 1n << BigInt(address.bits - prefixLength)
}
