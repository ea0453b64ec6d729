/**
 * Detects other nodes that have become unreachable on one data path, such as VXLAN or WireGuard.
 * The managers take several seconds to declare an unresponsive node down, and they do not notice a
 * blocked data path at all. So each node probes the nodes that it may send connections to, and
 * stops using any that do not answer.
 *
 * This file schedules the probes. `probe-plan.ts` selects the nodes, and `node/host/probes` sends
 * the packets.
 */
import type { Random } from '../../../lib/random.ts'

/**
 * The interval between two probes of the same node, in milliseconds. Some probes are answered by an
 * ICMP error, and Linux sends each peer only one such error per second on average. The interval is
 * a little longer, which leaves room for retries.
 */
const PERIOD_MS = 1_050
/** The probe interval for an unreachable node. It is short, so that its return is noticed soon. */
const SILENT_PERIOD_MS = 250
/**
 * In a large swarm, the probe interval is the node count times this many milliseconds. So a host
 * gets at most 1,000 / 1.3 ≈ 770 probes per second. It can answer them all, because Linux allows
 * 1,000 ICMP errors per second (`icmp_msgs_per_sec`).
 */
const PERIOD_PER_NODE_MS = 1.3
const RETRY_AFTER_MS = 80
/** A distant node has this many round-trip times to answer before the first retry. */
const PATIENCE_ROUND_TRIPS = 1.4
/** The round-trip time that is assumed until a lower one is measured. */
const ROUND_TRIP_MAX_MS = 500
/** A node is unreachable after this many consecutive unanswered probes. */
const MISSES_MAX = 6

export type ReachabilityOptions = {
  readonly random: Random
  /**
   * True if a firewall can drop the probes while it lets the tasks' packets pass. A node that has
   * never answered then counts as reachable.
   */
  readonly mayBeFiltered: boolean
}

type Peer = {
  hasAnswered: boolean
  /** How many probes were sent since the latest answer. */
  sent: number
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
  readonly #options: ReachabilityOptions
  #unreachable: ReadonlySet<string> = new Set()
  /** The shortest probe interval that the size of the swarm allows. */
  #roundMs = 0

  constructor(options: ReachabilityOptions) {
    this.#options = options
  }

  /** The addresses of the unreachable nodes. The set is replaced whenever its content changes. */
  get unreachable(): ReadonlySet<string> {
    return this.#unreachable
  }

  /** The time of the next probe. Undefined if there are no nodes to probe. */
  get dueMs(): number | undefined {
    let firstMs = Infinity
    for (const { dueMs } of this.#peers.values()) firstMs = Math.min(firstMs, dueMs)
    return firstMs === Infinity ? undefined : firstMs
  }

  /**
   * Sets the nodes to probe. `nodeCount` is the number of nodes that share a network with this one.
   * All of them might probe the same host, so the probe interval grows with this number.
   */
  setPeers(addresses: ReadonlySet<string>, nodeCount: number, nowMs: number): void {
    this.#roundMs = nodeCount * PERIOD_PER_NODE_MS
    for (const address of this.#peers.keys())
      if (!addresses.has(address)) {
        this.#peers.delete(address)
        this.#mark(address, false)
      }
    for (const address of addresses) {
      if (this.#peers.has(address)) continue
      // Delay the first probe of a new peer by a random time. All nodes learn about the peer at the
      // same moment and would otherwise probe it together. The peer's kernel sends at most 50 ICMP
      // errors in a burst.
      const dueMs = nowMs + this.#options.random.integer(Math.floor(this.#roundMs) + 1)
      this.#peers.set(address, {
        hasAnswered: false,
        sent: 0,
        askedMs: nowMs,
        dueMs,
        roundTripMs: ROUND_TRIP_MAX_MS,
        waitedMs: 0,
      })
    }
  }

  /**
   * Returns the nodes to probe now. An unanswered probe is retried quickly. After several retries,
   * the node counts as unreachable.
   */
  takeDue(nowMs: number): readonly string[] {
    const due: string[] = []
    for (const [address, peer] of this.#peers) {
      if (peer.dueMs > nowMs) continue
      if (peer.sent === 0) peer.askedMs = nowMs
      const isTrusted = this.#options.mayBeFiltered && !peer.hasAnswered
      this.#mark(address, peer.sent >= MISSES_MAX && !isTrusted)
      peer.dueMs = nowMs + this.#findPatienceMs(peer, isTrusted)
      peer.sent += 1
      due.push(address)
    }
    return due
  }

  recordAnswer(address: string, nowMs: number): void {
    const peer = this.#peers.get(address)
    if (peer === undefined) return
    updateRoundTrip(peer, nowMs)
    peer.hasAnswered = true
    peer.sent = 0
    // The interval counts from the time when the answered probe was sent.
    peer.dueMs = nowMs - peer.roundTripMs + Math.max(PERIOD_MS, this.#roundMs)
    this.#mark(address, false)
  }

  /** Returns how long to wait for an answer before the node gets another probe. */
  #findPatienceMs({ sent, roundTripMs }: Peer, isTrusted: boolean): number {
    if (sent === 0) return Math.max(RETRY_AFTER_MS, PATIENCE_ROUND_TRIPS * roundTripMs)
    if (sent < MISSES_MAX) return RETRY_AFTER_MS
    return Math.max(isTrusted ? PERIOD_MS : SILENT_PERIOD_MS, this.#roundMs)
  }

  #mark(address: string, isUnreachable: boolean): void {
    if (this.#unreachable.has(address) === isUnreachable) return
    const unreachable = new Set(this.#unreachable)
    if (isUnreachable) unreachable.add(address)
    else unreachable.delete(address)
    this.#unreachable = unreachable
  }
}

/** Updates the peer's round-trip time for an answer that has just arrived. */
function updateRoundTrip(peer: Peer, nowMs: number): void {
  // A second answer shows that the first probe was not lost, only slow.
  if (peer.sent === 0) peer.roundTripMs = peer.waitedMs
  else {
    peer.waitedMs = Math.min(nowMs - peer.askedMs, ROUND_TRIP_MAX_MS)
    peer.roundTripMs = Math.min(peer.roundTripMs, peer.waitedMs)
  }
}
