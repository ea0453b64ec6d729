/**
 * Detects other nodes that have become unreachable on the overlay network. The managers take
 * several seconds to declare an unresponsive node down. Until they do, some new connections would
 * still go to that node's tasks. To avoid this, each node probes the nodes that it may send
 * connections to, and stops using any that no longer answer.
 *
 * The first probe goes to a port that every host answers. The answer shows whether the host has the
 * rules that answer on the VXLAN port too (`probe-packet.ts`). If so, later probes go there, as the
 * tasks' packets do. A node that has never answered counts as reachable, because a firewall might
 * be dropping the probes.
 *
 * This file schedules the probes, and `node/keeper/peer-probe.ts` sends them.
 */
import type { Random } from '../../lib/random.ts'
import { isEncrypted } from '../../proto/encryption.ts'
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import type { NetworkTable } from '../../proto/network-table.ts'

/**
 * The interval between two probes of the same node, in milliseconds. Probes are answered by ICMP,
 * and Linux sends each peer only one such reply per second on average. The interval is a little
 * longer, which leaves room for retries.
 */
const PERIOD_MS = 1_050
/**
 * In a large swarm, the probe interval is the node count times this many milliseconds. So a host
 * gets at most 1,000 / 1.3 ≈ 770 probes per second. It can answer them all, because Linux allows
 * 1,000 ICMP replies per second (`icmp_msgs_per_sec`).
 */
const PERIOD_PER_NODE_MS = 1.3
const RETRY_AFTER_MS = 80
/** A distant node has at least this many round-trip times to answer a probe. */
const PATIENCE_ROUND_TRIPS = 1.4
/** The round-trip time that is assumed until a lower one is measured. */
const ROUND_TRIP_MAX_MS = 500
/** A node is considered silent after this many consecutive unanswered probes. */
const MISSES_MAX = 6
/** A node's VXLAN port is considered blocked after this many consecutive unanswered probes to it. */
const VXLAN_MISSES_MAX = 4

export type Peers = {
  /** The addresses of the nodes to probe. */
  readonly addresses: ReadonlySet<string>
  /**
   * The number of nodes that share a network with this node. All of them might send reachability
   * probes to the same host, so the probe interval grows with this number.
   */
  readonly nodeCount: number
}

export type ProbeTarget = { readonly address: string; readonly port: 'vxlan' | 'host' }
export type ProbeReply = ProbeTarget & {
  /** True if tsswarm's firewall rules sent the answer, and false if the port was just closed. */
  readonly isFromRules: boolean
}

/** A `silent` node answers no probe. With `vxlan-blocked`, only its VXLAN port does not answer. */
type Fault = 'silent' | 'vxlan-blocked'
/** The fault of each unreachable node, by its address. */
export type Unreachable = ReadonlyMap<string, Fault>

type Peer = {
  hasAnswered: boolean
  /** Whether the peer answers probes on its VXLAN port. IPv6 peers and older versions do not. */
  hasRules: boolean
  /** How many consecutive probes the peer has failed to answer on any port. */
  misses: number
  /** How many consecutive probes the peer has failed to answer on the VXLAN port. */
  vxlanMisses: number
  /** The port of the latest probe. */
  port: ProbeTarget['port']
  /** False while the latest probe waits for its answer. */
  isAnswered: boolean
  /** The send time of the oldest unanswered probe. */
  askedMs: number
  /** The estimated round-trip time. It rises only if both a probe and its retry are answered. */
  roundTripMs: number
  /** How long the latest answer took, including any retries. */
  waitedMs: number
  dueMs: number
}

export class Reachability {
  readonly #peers: Map<string, Peer> = new Map()
  readonly #random: Random
  #unreachable: Unreachable = new Map()
  #periodMs = PERIOD_MS

  constructor(random: Random) {
    this.#random = random
  }

  get unreachable(): Unreachable {
    return this.#unreachable
  }

  /** The time of the next probe. Undefined if there are no nodes to probe. */
  get dueMs(): number | undefined {
    let firstMs = Infinity
    for (const { dueMs } of this.#peers.values()) firstMs = Math.min(firstMs, dueMs)
    return firstMs === Infinity ? undefined : firstMs
  }

  setPeers({ addresses, nodeCount }: Peers, nowMs: number): void {
    const roundMs = nodeCount * PERIOD_PER_NODE_MS
    this.#periodMs = Math.max(PERIOD_MS, roundMs)
    for (const address of this.#peers.keys())
      if (!addresses.has(address)) {
        this.#peers.delete(address)
        this.#mark(address, undefined)
      }
    for (const address of addresses) {
      if (this.#peers.has(address)) continue
      // Delay the first probe of a new peer by a random time. All nodes learn about the peer at the
      // same moment and would otherwise probe it together. The peer's kernel answers at most 50
      // probes in a burst.
      const dueMs = nowMs + this.#random.integer(Math.floor(roundMs) + 1)
      this.#peers.set(address, {
        ...{ hasAnswered: false, hasRules: false, misses: 0, vxlanMisses: 0 },
        ...{ port: 'host', isAnswered: true, askedMs: nowMs, dueMs },
        ...{ roundTripMs: ROUND_TRIP_MAX_MS, waitedMs: 0 },
      })
    }
  }

  /**
   * Returns the probes to send now, at most one per node. An unanswered probe is retried quickly.
   * After several of them, the node counts as unreachable and is probed at the normal interval.
   */
  takeDue(nowMs: number): readonly ProbeTarget[] {
    const due: ProbeTarget[] = []
    for (const [address, peer] of this.#peers) {
      if (peer.dueMs > nowMs) continue
      if (peer.isAnswered) peer.askedMs = nowMs
      else peer.misses++
      if (!peer.isAnswered && peer.port === 'vxlan') peer.vxlanMisses++
      peer.port = choosePort(peer)
      peer.isAnswered = false
      const fault = findFault(peer)
      const isSettled = fault !== undefined || peer.misses >= MISSES_MAX
      const patienceMs = peer.hasAnswered ? PATIENCE_ROUND_TRIPS * peer.roundTripMs : 0
      peer.dueMs = nowMs + (isSettled ? this.#periodMs : Math.max(RETRY_AFTER_MS, patienceMs))
      this.#mark(address, fault)
      due.push({ address, port: peer.port })
    }
    return due
  }

  recordReply({ address, port, isFromRules }: ProbeReply, nowMs: number): void {
    const peer = this.#peers.get(address)
    // Only the rules answer on the VXLAN port. Any other refusal there comes from a firewall.
    if (peer === undefined || (port === 'vxlan' && !isFromRules)) return
    const wasSilent = findFault(peer) === 'silent'
    updateRoundTrip(peer, nowMs)
    peer.hasAnswered = true
    peer.hasRules = isFromRules
    peer.misses = 0
    if (port === 'vxlan' || !isFromRules) peer.vxlanMisses = 0
    if (port === peer.port || peer.vxlanMisses === 0) peer.isAnswered = true
    // If the host has answered but its VXLAN port has not, probe that port again soon.
    const isInDoubt = peer.vxlanMisses > 0 && (wasSilent || peer.vxlanMisses < VXLAN_MISSES_MAX)
    peer.dueMs = nowMs + (isInDoubt ? RETRY_AFTER_MS : this.#periodMs)
    this.#mark(address, findFault(peer))
  }

  /**
   * Records a node's fault, or that it has none. The map is replaced with a new object only if its
   * content changes, so callers can detect changes by object identity.
   */
  #mark(address: string, fault: Fault | undefined): void {
    if (this.#unreachable.get(address) === fault) return
    const unreachable = new Map(this.#unreachable)
    if (fault === undefined) unreachable.delete(address)
    else unreachable.set(address, fault)
    this.#unreachable = unreachable
  }
}

/** Updates the peer's round-trip time for an answer that has just arrived. */
function updateRoundTrip(peer: Peer, nowMs: number): void {
  // A second answer shows that the first probe was not lost, only slow.
  if (peer.isAnswered) peer.roundTripMs = peer.waitedMs
  else {
    peer.waitedMs = Math.min(nowMs - peer.askedMs, ROUND_TRIP_MAX_MS)
    peer.roundTripMs = Math.min(peer.roundTripMs, peer.waitedMs)
  }
}

/**
 * Returns the port for a peer's next probe. After two misses on the VXLAN port, the ports take
 * turns. They are never probed together, because the peer may send only one answer per second.
 */
function choosePort({ hasRules, port, vxlanMisses }: Peer): ProbeTarget['port'] {
  return !hasRules || (vxlanMisses >= 2 && port === 'vxlan') ? 'host' : 'vxlan'
}

function findFault({ hasAnswered, misses, vxlanMisses }: Peer): Fault | undefined {
  if (hasAnswered && misses >= MISSES_MAX) return 'silent'
  return vxlanMisses >= VXLAN_MISSES_MAX ? 'vxlan-blocked' : undefined
}

/** Returns the other nodes that have a task accepting connections on one of these networks. */
export function listPeers(tables: readonly NetworkTable[], nodeId: string): Peers {
  const addresses = new Set<string>()
  const nodes = new Set<string>()
  for (const { endpoints } of tables) {
    const own = endpoints.get(nodeId)?.nodeAddr
    for (const { serving, nodeAddr } of endpoints.values()) {
      if (nodeAddr === '' || nodeAddr === own) continue
      nodes.add(nodeAddr)
      if (serving) addresses.add(nodeAddr)
    }
  }
  return { addresses, nodeCount: nodes.size }
}

/**
 * Returns copies of the network tables, with tasks on unreachable nodes removed from load
 * balancing. If all of a service's tasks are on unreachable nodes, none of them is removed. In that
 * case, it is more likely that the reachability probes are faulty than that all those nodes are
 * down.
 */
export function skipUnreachable(
  tables: readonly NetworkTable[],
  unreachable: Unreachable,
): readonly NetworkTable[] {
  if (unreachable.size === 0) return tables
  return tables.map((table) => {
    const serving = [...table.endpoints.values()].filter((endpoint) => endpoint.serving)
    // Encrypted networks and macvlan networks do not use the host's VXLAN port.
    const usesVxlanPort = table.network.vni > 0 && !isEncrypted(table.network)
    const isLost = ({ nodeAddr }: Endpoint): boolean =>
      usesVxlanPort ? unreachable.has(nodeAddr) : unreachable.get(nodeAddr) === 'silent'
    if (!serving.some(isLost)) return table
    const reached = new Set(
      serving.filter((endpoint) => !isLost(endpoint)).map(({ serviceId }) => serviceId),
    )
    const skip = (endpoint: Endpoint): Endpoint =>
      endpoint.serving && isLost(endpoint) && reached.has(endpoint.serviceId)
        ? { ...endpoint, serving: false }
        : endpoint
    const endpoints = new Map([...table.endpoints].map(([id, each]) => [id, skip(each)]))
    return { ...table, endpoints }
  })
}
