/**
 * Compares a network's actual state on this node with the expected state (docs/doctor.md). There
 * are two comparisons:
 * - The agent's endpoint table against the managers' table. A difference means that the agent is
 *   out of date.
 * - The kernel's configuration against the agent's plan. A difference means that the kernel is out
 *   of date.
 *
 * `node/host/diagnosis.ts` reads the kernel's configuration.
 */
import { withoutPrefixLength } from '../../../lib/cidr.ts'
import { isEqual } from '../../../lib/equal.ts'
import { macOf } from '../../../lib/mac.ts'
import type {
  HeldEndpoint,
  HeldNetwork,
  TableDifference,
} from '../../../proto/gen/container-streams.ts'
import { findNodeAddr, type Segment } from '../segment.ts'
import { SEGMENT_MAC } from '../segment-setup.ts'
import { planVirtualIps } from '../segment-table.ts'
import type { NetworkTable } from '../swarm/network-table.ts'
import type { SegmentLink } from '../task-link.ts'

/** The kernel configuration of one network, either actual or planned. */
export type KernelPart = {
  /** The network's namespace on this node. Undefined if no task on this node uses the network. */
  readonly segment: Segment | undefined
  readonly links: readonly Pick<SegmentLink, 'addresses'>[]
}

export type NetworkState = {
  readonly networkId: string
  /**
   * The network's tasks and services according to the managers. Undefined if the managers do not
   * send this network to this node.
   */
  readonly wanted: NetworkTable | undefined
  /**
   * The local agent's copy of the network's addresses and services, as received from the managers.
   */
  readonly table: NetworkTable | undefined
  readonly planned: KernelPart
  readonly found: KernelPart
  /**
   * Maps each of this network's virtual IPs to the addresses of its backend tasks, as read from the
   * kernel. Undefined if no task on this node uses the network.
   */
  readonly kernelIps: VirtualIps | undefined
}

type VirtualIps = ReadonlyMap<string, readonly string[]>
type Location = Pick<HeldEndpoint, 'mac' | 'nodeAddr'>
type Locations = ReadonlyMap<string, Location>
/**
 * The state of a network as a list of named entries, such as its tasks' addresses and its virtual
 * IPs. All values are strings, so that two states can be compared.
 */
type Entries = ReadonlyMap<string, string>

export function compareNetwork(state: NetworkState): HeldNetwork {
  const { networkId, wanted, table, planned, found, kernelIps } = state
  const ownAddr = planned.segment?.source?.nodeAddr ?? found.segment?.tunnel?.local ?? ''
  const locations = { agent: locationsOf(table), kernel: kernelLocations(found, ownAddr) }
  const agentIps = virtualIpsOf(table)
  const name = (table ?? wanted)?.network.spec?.annotations?.name ?? ''
  return {
    networkId,
    name,
    endpoints: merge(locations.agent, locations.kernel).map(({ entry, ...held }) => ({
      ...held,
      ...entry,
    })),
    virtualIps: merge(agentIps, kernelIps ?? new Map()).map(({ entry, ...held }) => ({
      ...held,
      backends: entry,
    })),
    differences: [
      ...diffEntries(false, tableEntries(wanted), tableEntries(table)),
      ...diffEntries(true, kernelEntries(planned, ownAddr), kernelEntries(found, ownAddr)),
      ...(kernelIps === undefined || table === undefined
        ? []
        : diffEntries(true, formatVirtualIps(agentIps), formatVirtualIps(kernelIps))),
    ],
  }
}

/**
 * Parses the virtual IPs from the firewall rules in a network's namespace. `listed` is the output
 * of `nft list table`.
 */
export function readVirtualIps(listed: string): VirtualIps {
  const chains = new Map<string, readonly string[]>()
  for (const [, chain = '', map = ''] of listed.matchAll(
    /chain (vip-[0-9a-f]+) \{\s*dnat ip6? to numgen random mod \d+ map \{([^}]*)\}/g,
  ))
    chains.set(
      chain,
      map.split(',').map((pair) => pair.replace(/^\s*\d+ : /, '').trim()),
    )
  const led = new Map<string, readonly string[]>()
  // Read the virtual IPs from the nftables rule that refuses connections to them. The
  // load-balancing rules are not enough, because they leave out virtual IPs that have no backends.
  for (const [, set = ''] of listed.matchAll(/ip6? daddr (\{[^}]*\}|\S+) jump refuse/g))
    for (const [address] of set.matchAll(/[0-9a-f.:]+/g)) led.set(address, [])
  for (const [, address = '', chain = ''] of listed.matchAll(
    /(?<![0-9a-f.:])([0-9a-f.:]+) : goto (vip-[0-9a-f]+)/g,
  ))
    led.set(address, chains.get(chain) ?? [])
  return led
}

function locationsOf(table: NetworkTable | undefined): Locations {
  const locations = new Map<string, Location>()
  if (table === undefined) return locations
  // Nodes may give two tasks the same address, and then the same one must win in each table.
  for (const endpoint of [...table.endpoints.values()].sort((a, b) => (a.id < b.id ? -1 : 1))) {
    const { addresses } = endpoint
    const mac = addresses.map(macOf).find((each) => each !== undefined) ?? ''
    const nodeAddr = findNodeAddr(table.network, endpoint)
    for (const address of addresses) locations.set(address, { mac, nodeAddr })
  }
  return locations
}

function kernelLocations({ segment, links }: KernelPart, ownAddr: string): Locations {
  const locations = new Map<string, Location>()
  for (const [address, mac] of segment?.neighbours ?? [])
    if (mac !== SEGMENT_MAC && mac !== '')
      locations.set(address, { mac, nodeAddr: segment?.forwards.get(mac) ?? '' })
  for (const { addresses } of links) {
    const own = addresses.map(withoutPrefixLength)
    const mac = own.map(macOf).find((each) => each !== undefined) ?? ''
    for (const address of own) locations.set(address, { mac, nodeAddr: ownAddr })
  }
  return locations
}

function tableEntries(table: NetworkTable | undefined): Entries {
  if (table === undefined) return new Map()
  return new Map([
    ['network', `VNI ${table.network.vni}`],
    ...formatLocations(locationsOf(table)),
    ...formatVirtualIps(virtualIpsOf(table)),
  ])
}

function kernelEntries(part: KernelPart, ownAddr: string): Entries {
  const { segment } = part
  if (segment === undefined) return new Map()
  const known = new Set(segment.neighbours.values())
  const { tunnel } = segment
  return new Map([
    ...(tunnel === undefined
      ? []
      : ([
          ['tunnel', `VNI ${tunnel.vni}, port ${tunnel.port}, from ${tunnel.local || 'any'}`],
        ] as const)),
    ...formatLocations(kernelLocations(part, ownAddr)),
    ...[...segment.neighbours]
      .filter(([, mac]) => mac === SEGMENT_MAC)
      .map(([address, mac]) => [`way to ${address}`, mac] as const),
    ...[...segment.forwards]
      .filter(([mac]) => !known.has(mac))
      .map(([mac, node]) => [`MAC ${mac}`, node] as const),
  ])
}

function formatLocations(locations: Locations): readonly (readonly [string, string])[] {
  return [...locations].map(([address, { mac, nodeAddr }]) => [
    `endpoint ${address}`,
    `${mac} at ${nodeAddr || 'no node'}`,
  ])
}

function formatVirtualIps(virtualIps: VirtualIps): Entries {
  return new Map(
    [...virtualIps].map(([address, backends]) => [
      `virtual IP ${address}`,
      backends.join(', ') || 'nobody',
    ]),
  )
}

function virtualIpsOf(table: NetworkTable | undefined): VirtualIps {
  if (table === undefined) return new Map()
  return new Map(planVirtualIps(table).map(({ address, backends }) => [address, backends]))
}

function diffEntries(kernel: boolean, wanted: Entries, held: Entries): readonly TableDifference[] {
  return [...new Set([...wanted.keys(), ...held.keys()])].flatMap((entry) => {
    const pair = { wanted: wanted.get(entry) ?? '', held: held.get(entry) ?? '' }
    if (pair.wanted === pair.held) return []
    const kind = pair.held === '' ? 'missing' : pair.wanted === '' ? 'surplus' : 'other'
    return [{ kernel, kind, entry, ...pair }]
  })
}

function merge<Entry>(agent: ReadonlyMap<string, Entry>, kernel: ReadonlyMap<string, Entry>) {
  return [
    ...[...agent].map(([address, entry]) => ({
      address,
      entry,
      agent: true,
      kernel: isEqual(kernel.get(address), entry),
    })),
    ...[...kernel]
      .filter(([address, entry]) => !isEqual(agent.get(address), entry))
      .map(([address, entry]) => ({ address, entry, agent: false, kernel: true })),
  ]
}
