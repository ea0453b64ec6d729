/**
 * Computes segments from the managers' network tables, which list each network's tasks and
 * services. A segment is the part of a swarm network that lives on this host. It is a network
 * namespace with a bridge for local tasks and a VXLAN tunnel to other nodes. MAC learning is not
 * needed, because the network table gives the MAC and node for each address. The segment also acts
 * as a router, and its nftables rules translate virtual IPs (`segment-table.ts`).
 */

import { withoutPrefixLength } from '../../lib/cidr.ts'
import { isEqual } from '../../lib/equal.ts'
import { macOf } from '../../lib/mac.ts'
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import type { Network } from '../../proto/gen/objects.ts'
import { isEncrypted, tunnelAddressOf } from '../../rules/encryption.ts'
import { listLinkLocal } from './interface-settings.ts'
import { isOnSegment } from './lan.ts'
import { findSetupVersion, SEGMENT_MAC, type SegmentSubnet } from './segment-setup.ts'
import type { NetworkTable } from './swarm/network-table.ts'
import type { TaskLink } from './task-link.ts'

/**
 * The desired or actual state of a segment. A segment is the Linux namespace that holds one
 * network's bridge and VXLAN device on this host.
 *
 * For an encrypted network, the node addresses in this state are WireGuard tunnel addresses
 * (`encryption.ts`). All VXLAN packets of that network therefore go through WireGuard.
 */
export type Segment = {
  readonly networkId: string
  /** MTU of the tasks' network links on this network, in bytes. */
  readonly mtu: number
  /** The VXLAN tunnel. Undefined if it is missing or incomplete in the kernel. */
  readonly tunnel: Tunnel | undefined
  /** The VXLAN forwarding entries. They map each remote endpoint's MAC to its node's address. */
  readonly forwards: ReadonlyMap<string, string>
  /**
   * The neighbor (ARP) table, which maps every address on the network to a MAC. Local tasks are
   * included, because the VXLAN device answers ARP requests for them too. Virtual IPs map to the
   * bridge's MAC.
   *
   * Each entry must exist on both the bridge and the VXLAN device. In a table read from the kernel,
   * an empty MAC means that these two devices disagree about the entry.
   */
  readonly neighbours: ReadonlyMap<string, string>
  /**
   * A digest of the network namespace's configuration (`segment-setup.ts`). Empty if the namespace
   * is not configured.
   */
  readonly setup: string
  /**
   * The network's subnets, each with its gateway address. Set only if this object describes the
   * desired state. Empty if the object was read from the kernel.
   */
  readonly subnets: readonly SegmentSubnet[]
  /** The network's tasks and nodes. Absent if this object was read from the kernel. */
  readonly endpoints?: readonly Endpoint[]
  /**
   * The inputs from which this object was computed. They serve as a cache key: the object is reused
   * until one of them changes. If this field is absent, the object is always recomputed.
   */
  readonly source?: { readonly table: NetworkTable; readonly nodeAddr: string }
}

export type Tunnel = {
  readonly vni: number
  /** The UDP port on which all nodes receive VXLAN packets. */
  readonly port: number
  /**
   * The source address of the VXLAN packets. If empty, the kernel chooses the address. A node
   * behind NAT needs the empty value, because none of its interfaces has its advertised address.
   */
  readonly local: string
  readonly isEncrypted: boolean
}

export type SegmentsInput = {
  readonly tables: readonly NetworkTable[]
  /**
   * The network interfaces of this host's tasks. They determine which networks need a Linux
   * namespace on this host.
   */
  readonly links: readonly TaskLink[]
  /**
   * The existing configuration of each network's Linux namespace. It stays in effect if the
   * managers remove a network that a local task still uses.
   */
  readonly known: readonly Segment[]
  readonly vxlanPort: number
  /**
   * This node's id. It is used to look up the node's own entry among the ingress network's
   * endpoints.
   */
  readonly nodeId: string
  readonly hostAddresses: readonly string[]
}

/**
 * Each network that local tasks use gets its own Linux namespace. Returns the desired state of each
 * one, sorted by network id.
 */
export function planSegments(input: SegmentsInput): readonly Segment[] {
  const tables = new Map(input.tables.map((table) => [table.network.id, table]))
  const used = new Set(
    input.links.flatMap(({ networks }) =>
      networks.filter(isOnSegment).map(({ networkId }) => networkId),
    ),
  )
  const segments = [...used].sort().map((networkId) => {
    const table = tables.get(networkId)
    const known = input.known.find((segment) => segment.networkId === networkId)
    return table === undefined
      ? known
      : withInterfaceSettings(planSegment(table, known, input), input.links)
  })
  return segments.filter((segment) => segment !== undefined)
}

/**
 * Computes the desired state of one network's Linux namespace. Reuses the last result if nothing
 * has changed, because large networks are slow to compute.
 */
function planSegment(
  table: NetworkTable,
  known: Segment | undefined,
  input: SegmentsInput,
): Segment {
  const { network, endpoints, services } = table
  const isSecret = isEncrypted(network)
  const own = isSecret ? tunnelAddressOf(input.nodeId) : findOwnAddress(table, known, input)
  const local = isSecret ? own : findTunnelAddress(own, input.hostAddresses, known?.tunnel?.local)
  const tunnel = { vni: network.vni, port: input.vxlanPort, local, isEncrypted: isSecret }
  const isSame = known?.source?.table === table && known.source.nodeAddr === own
  if (isSame && isEqual(known.tunnel, tunnel)) return known
  const forwards = new Map<string, string>()
  const neighbours = new Map<string, string>()
  for (const endpoint of endpoints.values()) {
    const node = findNodeAddr(network, endpoint)
    const mac = findMac(endpoint.addresses)
    // A tunnel is either IPv4 or IPv6, and cannot reach nodes whose address is in the other family.
    const isReachable = node === own || (node !== '' && isIpv6(node) === isIpv6(local))
    if (mac === undefined || !isReachable) continue
    if (node !== own) forwards.set(mac, node)
    for (const address of endpoint.addresses) neighbours.set(address, mac)
  }
  for (const { virtualIps } of services.values())
    for (const address of virtualIps) neighbours.set(address, SEGMENT_MAC)
  const subnets = network.ipam.map(({ subnet, gateway }) => ({ subnet, gateway }))
  return {
    networkId: network.id,
    mtu: network.mtu,
    forwards,
    neighbours,
    tunnel,
    subnets,
    endpoints: [...endpoints.values()],
    setup: findSetupVersion(subnets),
    source: { table, nodeAddr: own },
  }
}

/**
 * Returns the node address to use for sending packets to a task. On an encrypted network, this is
 * the node's WireGuard tunnel address.
 */
export function findNodeAddr(network: Network, { nodeAddr, path }: Endpoint): string {
  return isEncrypted(network) ? tunnelAddressOf(path?.nodeId ?? '') : nodeAddr
}

/**
 * Chooses the VXLAN tunnel's source address. Normally this is `own`, the node's advertised address.
 * Behind NAT, that address is not on any of the host's interfaces, so a fallback is used:
 * - IPv4: an empty string, which lets the kernel pick an address.
 * - IPv6: another IPv6 address of the host, because an empty address would create an IPv4 tunnel.
 *   The tunnel's current address (`present`) is preferred, because changing it interrupts traffic.
 */
function findTunnelAddress(
  own: string,
  hostAddresses: readonly string[],
  present: string = '',
): string {
  if (hostAddresses.includes(own)) return own
  const isUsable = (address: string): boolean =>
    isIpv6(address) && !/^(::1$|fe[89ab])/.test(address)
  if (!isIpv6(own)) return ''
  if (isUsable(present) && hostAddresses.includes(present)) return present
  return hostAddresses.find(isUsable) ?? ''
}

/**
 * Returns this node's address as seen by other nodes. The managers list each endpoint of a network
 * with the address of the node that hosts it. The result comes from a local endpoint's entry.
 */
function findOwnAddress(
  { endpoints }: NetworkTable,
  known: Segment | undefined,
  { nodeId, links }: SegmentsInput,
): string {
  const ids = [nodeId, ...links.map((link) => link.taskId)]
  const here = ids.map((id) => endpoints.get(id)?.nodeAddr)
  return here.find(Boolean) ?? known?.tunnel?.local ?? ''
}

function findMac(addresses: Endpoint['addresses']): string | undefined {
  return addresses.map(macOf).find((mac) => mac !== undefined)
}

function isIpv6(address: string): boolean {
  return address.includes(':')
}

/**
 * Adds support for containers with custom MAC or link-local addresses to a network's configuration
 * (`segment`). Each such address gets a neighbor (ARP) entry, and the link-local subnet gets a
 * route if needed. `links` describes the local containers' interfaces.
 */
export function withInterfaceSettings(segment: Segment, links: readonly TaskLink[]): Segment {
  const own = links.flatMap(({ networks }) =>
    networks.filter(({ networkId, settings }) => settings && networkId === segment.networkId),
  )
  if (own.length === 0) return segment
  const neighbours = new Map(segment.neighbours)
  for (const { addresses, settings } of own) {
    const plain = addresses.map(withoutPrefixLength)
    const mac = settings?.macAddress || (macOf(plain[0] ?? '') ?? '')
    for (const address of [...plain, ...(settings?.linkLocalAddresses ?? [])])
      neighbours.set(address, mac)
  }
  const hasLinkLocal = own.some(({ settings }) => listLinkLocal(settings).length > 0)
  const subnets = hasLinkLocal ? [...segment.subnets, LINK_LOCAL] : segment.subnets
  // Drop `source`, or later calls would reuse this result even after the containers' custom
  // addresses have changed.
  const { source: _, ...planned } = segment
  return { ...planned, neighbours, subnets, setup: findSetupVersion(subnets) }
}

const LINK_LOCAL = { subnet: '169.254.0.0/16', gateway: '' } as const
