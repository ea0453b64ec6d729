/**
 * Sanitizes the managers' network tables (addresses of tasks and services) before they are turned
 * into firewall rules and commands. Invalid entries are dropped, because a single empty or
 * malformed address would make `nft` reject the whole ruleset. No new task could then start on the
 * host. Valid addresses are normalized to the format in which the kernel prints them.
 */
import {
  findAddress,
  findHostAddress,
  findSubnet,
  formatAddress,
  formatSubnet,
  isInSubnet,
} from '../../../lib/cidr.ts'
import { PORT_MAX } from '../../../lib/port.ts'
import type { Endpoint, NetworkService } from '../../../proto/gen/dispatcher.ts'
import type { Network } from '../../../proto/gen/objects.ts'
import type { IpamConfig } from '../../../proto/gen/specs.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import { isPathKey } from '../../../rules/encryption.ts'
import type { NetworkTable } from './network-table.ts'

/**
 * Caches the result of `sanitizeTable` for each input table. The same input must always give the same
 * result object, because other code compares tables by object identity.
 */
const results: WeakMap<NetworkTable, NetworkTable> = new WeakMap()
/**
 * Network table entries that have already passed validation. They are not rechecked, because a
 * network may have thousands of entries and only a few change at a time.
 */
const validated: WeakSet<Endpoint | NetworkService> = new WeakSet()

/**
 * Returns a network's table of tasks and services with all invalid data removed, such as malformed
 * addresses. If everything is valid, the same table object is returned.
 */
export function sanitizeTable(table: NetworkTable): NetworkTable {
  const known = results.get(table)
  if (known !== undefined) return known
  const network = sanitizeNetwork(table.network)
  const endpoints = sanitizeMap(table.endpoints, sanitizeEndpoint)
  const services = withoutDuplicates(sanitizeMap(table.services, sanitizeService))
  const isSound =
    network === table.network && endpoints === table.endpoints && services === table.services
  const result = isSound ? table : { network, endpoints, services }
  results.set(table, result)
  results.set(result, result)
  return result
}

function sanitizeMap<T extends Endpoint | NetworkService>(
  map: ReadonlyMap<string, T>,
  check: (entry: T) => T,
): ReadonlyMap<string, T> {
  let isChanged = false
  const result = new Map<string, T>()
  for (const [id, entry] of map) {
    const checked = validated.has(entry) ? entry : check(entry)
    isChanged ||= checked !== entry
    validated.add(checked)
    result.set(id, checked)
  }
  return isChanged ? result : map
}

/**
 * Returns a task's network endpoint with invalid addresses and invalid encryption keys removed. The
 * address of the task's node can legitimately be empty, if that node was removed or has just
 * joined.
 */
function sanitizeEndpoint(endpoint: Endpoint): Endpoint {
  const nodeAddr = findHostAddress(endpoint.nodeAddr) ?? ''
  const addresses = sanitizeAddresses(endpoint.addresses)
  const keys = endpoint.path?.keys.filter(isPathKey)
  const isSame =
    nodeAddr === endpoint.nodeAddr &&
    addresses === endpoint.addresses &&
    keys?.length === endpoint.path?.keys.length
  if (isSame) return endpoint
  const path = endpoint.path && { ...endpoint.path, keys: keys ?? [] }
  return { ...endpoint, nodeAddr, addresses, path }
}

function sanitizeService(service: NetworkService): NetworkService {
  const virtualIps = sanitizeAddresses(service.virtualIps)
  const ports = service.ports.filter(isValidPort)
  return virtualIps === service.virtualIps && ports.length === service.ports.length
    ? service
    : { ...service, virtualIps, ports }
}

/**
 * Removes duplicate virtual IPs and published ports, because keys in an nftables map must be
 * unique. If two services have the same one, the first service keeps it.
 */
function withoutDuplicates(
  services: ReadonlyMap<string, NetworkService>,
): ReadonlyMap<string, NetworkService> {
  const taken = new Set<string>()
  const take = (key: string): boolean => {
    const isFree = !taken.has(key)
    taken.add(key)
    return isFree
  }
  let isChanged = false
  const result = new Map(services)
  for (const id of [...services.keys()].sort()) {
    const service = services.get(id)
    if (service === undefined) continue
    const virtualIps = service.virtualIps.filter(take)
    const ports = service.ports.filter(
      ({ publishMode, protocol, publishedPort }) =>
        publishMode !== 'ingress' || publishedPort === 0 || take(`${protocol}/${publishedPort}`),
    )
    if (virtualIps.length + ports.length === service.virtualIps.length + service.ports.length)
      continue
    isChanged = true
    result.set(id, { ...service, virtualIps, ports })
  }
  return isChanged ? result : services
}

function isValidPort({ publishedPort, targetPort }: PortConfig): boolean {
  return publishedPort <= PORT_MAX && targetPort > 0 && targetPort <= PORT_MAX
}

function sanitizeNetwork(network: Network): Network {
  const ipam = network.ipam.flatMap((config) => sanitizeIpam(config) ?? [])
  return ipam.every((config, at) => config === network.ipam[at]) &&
    ipam.length === network.ipam.length
    ? network
    : { ...network, ipam }
}

function sanitizeIpam(config: IpamConfig): IpamConfig | undefined {
  const subnet = findSubnet(config.subnet)
  if (subnet === undefined) return undefined
  const address = findAddress(config.gateway)
  const isInside = address !== undefined && isInSubnet(address, subnet)
  const gateway = isInside ? formatAddress(address) : ''
  const text = formatSubnet(subnet)
  const isSame = gateway === config.gateway && text === config.subnet
  return isSame ? config : { ...config, subnet: text, gateway }
}

/**
 * Returns the addresses in the kernel's format, without duplicates and without entries that are not
 * unicast IP addresses. If the result equals the input, the input array itself is returned.
 */
function sanitizeAddresses(addresses: readonly string[]): readonly string[] {
  const found = addresses.flatMap((text) => findHostAddress(text) ?? [])
  const result = [...new Set(found)]
  return result.length === addresses.length && result.every((text, at) => text === addresses[at])
    ? addresses
    : result
}
