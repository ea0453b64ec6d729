/**
 * Computes the changes that bring the kernel's networking to the desired state, called the plan.
 * Consecutive changes of the same kind can be batched. The changes must be made in this order:
 * - Firewall rules, so that no interface is ever unprotected.
 * - Removals, so that an address can move from one task to another.
 * - The segments. A segment is the Linux namespace of one network.
 * - The interfaces that connect tasks to the segments.
 */

import { isEqual } from '../../lib/equal.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import type {
  EndpointsChange,
  LanLinkChange,
  LinkChange,
  MarkChange,
  NetworkChange,
  RemovedLink,
  SegmentLinkChange,
} from './change.ts'
import type { NetworkPlan } from './desired-network.ts'
import { SANDBOX } from './ingress.ts'
import { findVlan, isOnLan, isOnSegment, listLans, vlanGroup } from './lan.ts'
import { linkName, linkPrefix, namespaceName, pathsName, segmentName, tableName } from './names.ts'
import { formatTableRemoval, type NftTable } from './nft-table.ts'
import type { Firewall } from './other-firewalls.ts'
import { indexIn } from './pool.ts'
import type { Segment } from './segment.ts'
import { listTaskRoutes } from './segment-setup.ts'
import type { SegmentLink, TaskLink } from './task-link.ts'
import { listUdpFlushes } from './udp-flushes.ts'

/**
 * The agent's view of the kernel's network state. The view is either read from the kernel, or
 * derived from the configuration that the agent last applied.
 */
export type KnownNetwork = {
  readonly links: readonly TaskLink[]
  readonly segments: readonly Segment[]
  /**
   * The group ids (`ip link … group`) of the VLAN interfaces that tsswarm created for tasks. The
   * group id marks an interface as one that tsswarm can remove.
   */
  readonly vlanGroups: readonly number[]
  /**
   * The version of the host's nftables table. It is a digest of the rules. Empty if there is no
   * table.
   */
  readonly hostTable: string
  /**
   * A digest of the nftables rules in each task's namespace, by task id. A task is omitted if its
   * digest is unknown.
   */
  readonly taskTables: ReadonlyMap<string, string>
  /**
   * A digest of the nftables rules in each network's namespace, by network id. A network is omitted
   * if its digest is unknown.
   */
  readonly segmentTables: ReadonlyMap<string, string>
  /**
   * Ids of running tasks whose namespace exists but whose network link to the host is missing. The
   * link must be created again.
   */
  readonly bareTaskIds: ReadonlySet<string>
  /**
   * The tasks' gateway address on the host's loopback interface. Empty if the gateway needs setup:
   * the address is missing or IP forwarding is off.
   */
  readonly gateway: string
  /**
   * Third-party firewalls, such as ufw, that already contain tsswarm's rules to accept task
   * traffic.
   */
  readonly openedFirewalls: readonly Firewall[]
  /** The last network plan that this daemon applied. Undefined if it has not applied one yet. */
  readonly last: NetworkPlan | undefined
}

export function diffNetwork(known: KnownNetwork, plan: NetworkPlan): readonly NetworkChange[] {
  const added = plan.links.filter(
    (link) => !includesLink(known.links, link) || known.bareTaskIds.has(link.taskId),
  )
  const removed = known.links.filter((link) => !includesLink(plan.links, link))
  return [
    ...diffHost(known, plan),
    ...removed.map((link) => removeLink(plan, link)),
    ...removeSegmentLinks(known, plan),
    ...removeVlans(known.vlanGroups, plan),
    ...diffSegments(known, plan),
    ...setSegmentTables(known, plan),
    ...added.map((link) => addLink(plan, link, includesLink(known.links, link))),
    ...setMarks(known, plan),
    ...addSegmentLinks(known, plan),
    ...addLanLinks(known, plan),
    ...openSandbox(known, plan),
    ...setTaskTables(known, plan),
    ...listUdpFlushes(known.last, plan),
  ]
}

/**
 * Returns the expected kernel state after a network configuration has been applied. If a change
 * failed in a namespace, the nftables rules there might be wrong. The result marks those rules as
 * unknown, so that the next update rewrites them.
 */
export function toKnownNetwork(
  plan: NetworkPlan,
  failed: readonly { readonly change: NetworkChange }[] = [],
): KnownNetwork {
  const unset = new Set(failed.map(({ change }) => ('namespace' in change ? change.namespace : '')))
  const versionsOf = (
    tables: ReadonlyMap<string, NftTable>,
    namespaceOf: (hash: string, id: string) => string,
  ): ReadonlyMap<string, string> =>
    new Map(
      [...tables]
        .filter(([id]) => !unset.has(namespaceOf(plan.hash, id)))
        .map(([id, { version }]) => [id, version]),
    )
  return {
    links: plan.links,
    segments: plan.segments,
    vlanGroups: listVlanGroups(plan),
    hostTable: plan.hostTable.version,
    taskTables: versionsOf(plan.taskTables, namespaceName),
    segmentTables: versionsOf(plan.segmentTables, segmentName),
    bareTaskIds: new Set(),
    gateway: plan.gateway,
    openedFirewalls: plan.droppingFirewalls,
    last: plan,
  }
}

/** Returns the changes that remove all of tsswarm's network objects from the host. */
export function removeNetwork(
  plan: NetworkPlan,
  linkNames: readonly string[],
): readonly NetworkChange[] {
  const table = tableName(plan.hash)
  return [
    ...plan.links.map((link) => removeLink(plan, link)),
    ...removeVlans(listVlanGroups(plan), { ...plan, links: [] }),
    ...plan.segments.map((segment) => removeSegment(plan, segment)),
    setTable('', { name: table, version: '', text: formatTableRemoval(table) }),
    ...plan.droppingFirewalls.map((firewall) => setFirewallRules(plan, firewall, false)),
    {
      kind: 'remove-gateway',
      address: plan.gateway,
      isForwardingEnded: isForwardingOurs(plan, linkNames),
    },
  ]
}

/**
 * Whether tsswarm may turn off packet forwarding on the host. Forwarding must stay on in two cases:
 * - It was already on before tsswarm needed it.
 * - Another program has added an interface since tsswarm turned forwarding on. That program might
 *   depend on forwarding.
 */
function isForwardingOurs({ hash, closedLinks }: NetworkPlan, names: readonly string[]): boolean {
  const known = new Set(['lo', ...closedLinks.links])
  return (
    closedLinks.links.length > 0 &&
    names.every((name) => known.has(name) || name.startsWith(linkPrefix(hash)))
  )
}

function diffHost(known: KnownNetwork, plan: NetworkPlan): readonly NetworkChange[] {
  const changes: NetworkChange[] = []
  if (known.gateway !== plan.gateway) {
    changes.push({ kind: 'set-gateway', address: plan.gateway })
  }
  if (known.hostTable !== plan.hostTable.version) changes.push(setTable('', plan.hostTable))
  // The setting exists only after the table has made the kernel load conntrack.
  if (known.last === undefined) changes.push({ kind: 'set-host-timeout' })
  const [wanted, opened] = [plan.droppingFirewalls, known.openedFirewalls]
  for (const firewall of wanted)
    if (!opened.includes(firewall)) changes.push(setFirewallRules(plan, firewall, true))
  for (const firewall of opened)
    if (!wanted.includes(firewall)) changes.push(setFirewallRules(plan, firewall, false))
  return changes
}

/**
 * Returns the changes that update each network's namespace, ordered by change type for batching.
 */
function diffSegments(kernel: KnownNetwork, plan: NetworkPlan): readonly NetworkChange[] {
  const before = kernel.segments
  const known = new Map(before.map((segment) => [segment.networkId, segment]))
  const wanted = new Set(plan.segments.map((segment) => segment.networkId))
  const added: NetworkChange[] = []
  const setups: NetworkChange[] = []
  const tunnels: NetworkChange[] = []
  const endpoints: NetworkChange[] = []
  for (const segment of plan.segments) {
    const namespace = segmentName(plan.hash, segment.networkId)
    const { tunnel, mtu, setup, subnets } = segment
    const last = known.get(segment.networkId)
    if (last === segment) continue
    if (last === undefined) added.push({ kind: 'add-segment', namespace })
    const withLinks = (isWanted: boolean) =>
      isWanted && { present: listPresent(kernel, plan, segment) }
    if (last?.setup !== setup) {
      const routed = withLinks(listTaskRoutes(subnets).length > 0)
      setups.push({ kind: 'set-up-segment', namespace, setup, subnets, ...routed })
    }
    const isTunnelThere =
      tunnel === undefined || (isEqual(last?.tunnel, tunnel) && last?.mtu === mtu)
    if (!isTunnelThere) {
      const outside = tunnel.isEncrypted ? pathsName(plan.hash) : ''
      const resized = withLinks(last !== undefined && last.mtu !== mtu)
      tunnels.push({ kind: 'set-tunnel', namespace, outside, tunnel, mtu, ...resized })
    }
    const kept = last === undefined || last.setup === setup ? last : withLostNeighbours(last)
    endpoints.push(...diffEndpoints(namespace, isTunnelThere ? kept : undefined, segment))
  }
  const removed = before.filter((segment) => !wanted.has(segment.networkId))
  return [
    ...removed.map((segment) => removeSegment(plan, segment)),
    ...added,
    ...setups,
    ...tunnels,
    ...endpoints,
  ]
}

function listPresent(
  known: KnownNetwork,
  plan: NetworkPlan,
  segment: Segment,
): readonly SegmentLinkChange[] {
  return plan.links.flatMap((link) =>
    link.networks
      .filter((each) => each.networkId === segment.networkId)
      .filter((each) => !listMissing(known, link).includes(each))
      .map((network) => addSegmentLink(plan, link, network, segment)),
  )
}

/**
 * Returns a segment as it is after a new setup. The setup sets the bridge's MAC, and the kernel then
 * drops the bridge's neighbor entries.
 */
function withLostNeighbours(segment: Segment): Segment {
  return { ...segment, neighbours: new Map([...segment.neighbours].map(([each]) => [each, ''])) }
}

function diffEndpoints(
  namespace: string,
  before: Segment | undefined,
  { forwards, neighbours }: Segment,
): readonly EndpointsChange[] {
  if (before?.forwards === forwards && before.neighbours === neighbours) return []
  const change: EndpointsChange = {
    kind: 'set-endpoints',
    namespace,
    forwards: changedEntries(before?.forwards, forwards),
    neighbours: changedEntries(before?.neighbours, neighbours),
    removedForwards: new Map([...(before?.forwards ?? [])].filter(([mac]) => !forwards.has(mac))),
    removedNeighbours: [...(before?.neighbours.keys() ?? [])].filter(
      (each) => !neighbours.has(each),
    ),
  }
  const size =
    change.forwards.size +
    change.neighbours.size +
    change.removedForwards.size +
    change.removedNeighbours.length
  return size === 0 ? [] : [change]
}

function changedEntries(
  before: ReadonlyMap<string, string> | undefined,
  wanted: ReadonlyMap<string, string>,
): ReadonlyMap<string, string> {
  return new Map([...wanted].filter(([key, value]) => before?.get(key) !== value))
}

function addSegmentLinks(known: KnownNetwork, plan: NetworkPlan): readonly SegmentLinkChange[] {
  return plan.links.flatMap((link) =>
    listMissing(known, link).flatMap((network) => {
      const segment = plan.segments.find((each) => each.networkId === network.networkId)
      return segment === undefined ? [] : [addSegmentLink(plan, link, network, segment)]
    }),
  )
}

/**
 * Returns changes that update the alias (ifalias) of each standalone container's veth interface.
 * The alias holds flags, which determine the container's firewall rules. The flags can change when
 * the container joins or leaves a network.
 */
function setMarks(known: KnownNetwork, plan: NetworkPlan): readonly MarkChange[] {
  return plan.links
    .filter(({ taskId }) => isStandaloneId(taskId) && !known.bareTaskIds.has(taskId))
    .flatMap((link) => {
      const before = findLink(known.links, link)
      const isSame =
        before?.isConfined === link.isConfined &&
        (before.isOnBridge ?? false) === (link.isOnBridge ?? false)
      if (before === undefined || isSame) return []
      const { taskId, isConfined, isOnBridge = false, settings } = link
      const { link: name, namespace, lans } = addLink(plan, link, true)
      const marked = { taskId, isConfined, isOnBridge, lans, ...(settings && { settings }) }
      return [{ kind: 'set-mark', link: name, namespace, ...marked }]
    })
}

/**
 * Returns the kernel changes that disconnect standalone containers from networks that they have
 * left.
 */
function removeSegmentLinks(known: KnownNetwork, plan: NetworkPlan): readonly NetworkChange[] {
  return plan.links.flatMap((link) =>
    (findLink(known.links, link)?.networks ?? [])
      .filter(isOnSegment)
      .filter((before) => link.networks.every((each) => each.networkId !== before.networkId))
      .map(({ networkId }) => ({
        kind: 'remove-segment-link',
        namespace: segmentName(plan.hash, networkId),
        link: linkName(plan.hash, indexIn(plan.pool, link.address)),
      })),
  )
}

function addLanLinks(known: KnownNetwork, plan: NetworkPlan): readonly LanLinkChange[] {
  return plan.links.flatMap((link) => {
    const wayOut = link.networks.find(isOnLan)
    return listMissing(known, link)
      .filter(isOnLan)
      .map((network) => ({
        kind: 'add-lan-link',
        namespace: namespaceName(plan.hash, link.taskId),
        network,
        group: vlanGroup(plan.hash, network.lan.parent),
        isWayOut: network === wayOut,
      }))
  })
}

function listMissing(known: KnownNetwork, link: TaskLink): readonly SegmentLink[] {
  const before = findLink(known.links, link)?.networks ?? []
  return link.networks.filter(
    ({ networkId }) => !before.some((each) => each.networkId === networkId),
  )
}

function removeVlans(known: readonly number[], plan: NetworkPlan): readonly NetworkChange[] {
  const wanted = listVlanGroups(plan)
  return known
    .filter((group) => !wanted.includes(group))
    .map((group) => ({ kind: 'remove-vlan', group }))
}

/**
 * Returns the interface group id (`ip link … group`) of each VLAN that tasks use. tsswarm sets this
 * id on the VLAN interfaces that it creates, so that it can recognize them later.
 */
function listVlanGroups({ hash, links }: NetworkPlan): readonly number[] {
  const parents = new Set(listLans(links).map(({ lan }) => lan.parent))
  return [...parents]
    .filter((parent) => findVlan(parent) !== undefined)
    .map((parent) => vlanGroup(hash, parent))
}

/**
 * Returns the changes that write the nftables table in each network's namespace. A table is written
 * if its rules have changed, or if its namespace is new or is being recreated.
 */
function setSegmentTables(known: KnownNetwork, plan: NetworkPlan): readonly NetworkChange[] {
  const there = new Set(known.segments.map(({ networkId }) => networkId))
  return [...plan.segmentTables]
    .filter(([id, { version }]) => !there.has(id) || known.segmentTables.get(id) !== version)
    .map(([id, table]) => setTable(segmentName(plan.hash, id), table))
}

function setTaskTables(known: KnownNetwork, plan: NetworkPlan): readonly NetworkChange[] {
  return plan.links.flatMap((link) => {
    const table = plan.taskTables.get(link.taskId)
    const isThere = table?.version === known.taskTables.get(link.taskId)
    if (table === undefined || (isThere && includesLink(known.links, link))) return []
    return [setTable(namespaceName(plan.hash, link.taskId), table)]
  })
}

function openSandbox(known: KnownNetwork, plan: NetworkPlan): readonly NetworkChange[] {
  const link = plan.links.find((each) => each.taskId === SANDBOX)
  const isOpen =
    link === undefined ||
    (includesLink(known.links, link) &&
      !known.bareTaskIds.has(SANDBOX) &&
      known.taskTables.has(SANDBOX))
  if (isOpen) return []
  const namespace = namespaceName(plan.hash, SANDBOX)
  return [{ kind: 'open-sandbox', namespace, gateway: plan.gateway }]
}

function setTable(namespace: string, table: NftTable): NetworkChange {
  const { name, version, text } = table
  return { kind: 'set-table', namespace, table: name, version, text }
}

function addLink(plan: NetworkPlan, link: TaskLink, hasNamespace: boolean): LinkChange {
  let place = 0
  while (link.networks.some((network) => network.place === place)) place += 1
  return {
    kind: 'add-link',
    link: linkName(plan.hash, indexIn(plan.pool, link.address)),
    namespace: namespaceName(plan.hash, link.taskId),
    hasNamespace,
    place,
    taskId: link.taskId,
    address: link.address,
    gateway: plan.gateway,
    mtu: link.mtu,
    isConfined: link.isConfined,
    ...(link.isOnBridge === true && { isOnBridge: true }),
    ...(link.settings && { settings: link.settings }),
    lans: link.networks.filter(isOnLan),
    ...(hasNamespace && link.networks.some((each) => each.isOfPlugin) && { isSecondWay: true }),
  }
}

function addSegmentLink(
  plan: NetworkPlan,
  link: TaskLink,
  network: SegmentLink,
  { mtu, subnets }: Segment,
): SegmentLinkChange {
  const routes = listTaskRoutes(subnets)
  return {
    kind: 'add-segment-link',
    namespace: namespaceName(plan.hash, link.taskId),
    segment: segmentName(plan.hash, network.networkId),
    link: linkName(plan.hash, indexIn(plan.pool, link.address)),
    taskId: link.taskId,
    network,
    mtu,
    ...(routes.length > 0 && { routes }),
  }
}

function removeLink(plan: NetworkPlan, link: TaskLink): RemovedLink {
  return {
    kind: 'remove-link',
    link: linkName(plan.hash, indexIn(plan.pool, link.address)),
    namespace: namespaceName(plan.hash, link.taskId),
  }
}

function removeSegment(plan: NetworkPlan, { networkId }: Segment): NetworkChange {
  return { kind: 'remove-segment', namespace: segmentName(plan.hash, networkId) }
}

function setFirewallRules(
  { hash }: NetworkPlan,
  firewall: Firewall,
  isWanted: boolean,
): NetworkChange {
  return { kind: 'set-firewall-rules', firewall, linkPrefix: `${linkPrefix(hash)}-`, isWanted }
}

function includesLink(links: readonly TaskLink[], link: TaskLink): boolean {
  return findLink(links, link) !== undefined
}

/**
 * Returns the entry in `links` with the same task and address as `link`. The MTUs need not match,
 * because an existing link keeps its original MTU.
 */
function findLink(links: readonly TaskLink[], link: TaskLink): TaskLink | undefined {
  return links.find((each) => each.taskId === link.taskId && each.address === link.address)
}
