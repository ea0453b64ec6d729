/**
 * Detects other nodes that have become unreachable on the overlay network. The managers take
 * several seconds to declare an unresponsive node down. Until they do, some new connections would
 * still go to that node's tasks. To avoid this, each node probes the nodes that it may send
 * connections to, and stops using any that no longer answer.
 *
 * A node that has never answered counts as reachable, because a firewall might be dropping the
 * probes. This file schedules the probes, and `node/keeper/peer-probe.ts` sends them.
 */
import type { Random } from '../../lib/random.ts'
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import type { NetworkTable } from '../../proto/network-table.ts'

/**
 * The interval between two probes of the same node, in milliseconds. Probes are answered by ICMP,
 * and Linux sends each peer only one such reply per second on average.
 */
const PERIOD_MS = 1_000
/**
 * In a large swarm, the probe interval is the node count times this many milliseconds. So a host
 * gets at most 1,000 / 1.3 ≈ 770 probes per second. It can answer them all, because Linux allows
 * 1,000 ICMP replies per second (`icmp_msgs_per_sec`).
 */
const PERIOD_PER_NODE_MS = 1.3
const RETRY_AFTER_MS = 120
/** A node is considered unreachable after more than this many consecutive unanswered probes. */
const MISSES_MAX = 4

export type Peers = {
  /** The addresses of the nodes to probe. */
  readonly addresses: ReadonlySet<string>
  /**
   * The number of nodes that share a network with this node. All of them might send reachability
   * probes to the same host, so the probe interval grows with this number.
   */
  readonly nodeCount: number
}

type Peer = {
  hasAnswered: boolean
  /** How many consecutive probes the peer has failed to answer. */
  misses: number
  /** The send time of the oldest unanswered probe. */
  askedMs: number
  /** The peer's lowest observed round-trip time, in milliseconds. */
  roundTripMs: number
  dueMs: number
}

export class Reachability {
  readonly #peers: Map<string, Peer> = new Map()
  readonly #random: Random
  #unreachable: ReadonlySet<string> = new Set()
  #periodMs = PERIOD_MS

  constructor(random: Random) {
    this.#random = random
  }

  get unreachable(): ReadonlySet<string> {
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
        this.#mark(address, false)
      }
    for (const address of addresses) {
      if (this.#peers.has(address)) continue
      // Delay the first probe of a new peer by a random time. All nodes learn about the peer at the
      // same moment and would otherwise probe it together. The peer's kernel answers at most 50
      // probes in a burst.
      const dueMs = nowMs + this.#random.integer(Math.floor(roundMs) + 1)
      this.#peers.set(address, {
        ...{ hasAnswered: false, misses: 0, askedMs: nowMs, roundTripMs: Infinity, dueMs },
      })
    }
  }

  /**
   * Returns the addresses of the nodes to probe now. An unanswered probe is retried quickly. After
   * several unanswered probes, the node counts as unreachable and is probed at the normal interval.
   */
  takeDue(nowMs: number): readonly string[] {
    const due: string[] = []
    for (const [address, peer] of this.#peers) {
      if (peer.dueMs > nowMs) continue
      if (peer.misses === 0) peer.askedMs = nowMs
      peer.misses++
      const patienceMs = peer.hasAnswered ? 2 * peer.roundTripMs : 0
      const isLost = peer.misses > MISSES_MAX
      peer.dueMs = nowMs + (isLost ? this.#periodMs : Math.max(RETRY_AFTER_MS, patienceMs))
      this.#mark(address, isLost && peer.hasAnswered)
      due.push(address)
    }
    return due
  }

  recordReply(address: string, nowMs: number): void {
    const peer = this.#peers.get(address)
    if (peer === undefined || peer.misses === 0) return
    peer.roundTripMs = Math.min(peer.roundTripMs, nowMs - peer.askedMs)
    peer.hasAnswered = true
    peer.misses = 0
    peer.dueMs = nowMs + this.#periodMs
    this.#mark(address, false)
  }

  /**
   * Adds a node to the set of unreachable nodes, or removes it. The set is replaced with a new
   * object only if its content changes, so callers can detect changes by object identity.
   */
  #mark(address: string, isUnreachable: boolean): void {
    if (this.#unreachable.has(address) === isUnreachable) return
    const unreachable = new Set(this.#unreachable)
    if (isUnreachable) unreachable.add(address)
    else unreachable.delete(address)
    this.#unreachable = unreachable
  }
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
  unreachable: ReadonlySet<string>,
): readonly NetworkTable[] {
  if (unreachable.size === 0) return tables
  return tables.map((table) => {
    const serving = [...table.endpoints.values()].filter((endpoint) => endpoint.serving)
    const isLost = ({ nodeAddr }: Endpoint): boolean => unreachable.has(nodeAddr)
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
