/**
 * Admission control for a TLS port. Without it, idle connections and unfinished handshakes could
 * lock out the cluster's nodes. `tls-gate.ts` handles the sockets and TLS.
 *
 * A new connection passes through three stages: silent (no ClientHello yet), waiting for a
 * handshake slot, and handshaking. When a stage is full, the oldest connection from the busiest
 * client address is closed.
 *
 * Half of the handshake slots are reserved for the cluster's nodes, which are recognized by the
 * server name (SNI) that they send.
 */

/** A connection that sends nothing is closed after this time. */
const SILENT_MS = 5_000
/**
 * How long the server keeps a connection in the queue for a TLS handshake, in milliseconds. An
 * agent gives up on a new session after the same time (`agent/session.ts`).
 */
const WAITING_MS = 30_000
const HANDSHAKE_MS = 5_000

const SILENT_MAX = 1_024
const WAITING_MAX = 4_096
/**
 * The maximum number of unfinished TLS handshakes, including slow ones. In contrast,
 * `HANDSHAKE_SLOTS_MAX` limits only the handshakes that started recently.
 */
const HANDSHAKES_MAX = 512
/**
 * The concurrency limit for TLS handshakes. If more handshakes ran at once, each would take too
 * long.
 */
const HANDSHAKE_SLOTS_MAX = 128
const UNNAMED_SLOTS_MAX: number = HANDSHAKE_SLOTS_MAX / 2

export type Arrival<T> = {
  readonly connection: T
  /** The IP address of the client. */
  readonly from: string
  stage: 'silent' | 'waiting' | 'handshake'
  /** The time at which the connection entered its current `stage`, in monotonic milliseconds. */
  sinceMs: number
  /**
   * Whether the ClientHello has one of the server names (SNI) that the cluster's nodes use to
   * address this manager. Half of the capacity for concurrent handshakes is reserved for such
   * connections.
   */
  isNamed: boolean
}

export class HandshakeQueue<T> {
  readonly #slotMs: number
  readonly #stages = {
    silent: new ConnectionSet<Arrival<T>>(),
    waiting: new ConnectionSet<Arrival<T>>(),
    handshake: new ConnectionSet<Arrival<T>>(),
  }
  /**
   * The connections that count toward the concurrency limit for TLS handshakes. A connection with a
   * slow handshake is removed from this list, but its handshake continues.
   */
  readonly #slotHolders: ConnectionSet<Arrival<T>> = new ConnectionSet()
  #unnamedSlots = 0

  /**
   * Only a limited number of TLS handshakes run at once. After `turnMs` milliseconds, a slow
   * handshake stops counting toward that limit, but keeps running.
   */
  constructor(turnMs: number) {
    this.#slotMs = turnMs
  }

  get isEmpty(): boolean {
    const { silent, waiting, handshake } = this.#stages
    return silent.size + waiting.size + handshake.size === 0
  }

  /**
   * Registers a new connection. If too many connections have sent nothing yet, one is evicted. The
   * caller must close the connections in `evicted`.
   */
  add(connection: T, from: string, nowMs: number): { arrival: Arrival<T>; evicted: Arrival<T>[] } {
    const arrival: Arrival<T> = {
      connection,
      from,
      stage: 'silent',
      sinceMs: nowMs,
      isNamed: false,
    }
    this.#stages.silent.add(arrival)
    return { arrival, evicted: this.#evictOverflow('silent', SILENT_MAX) }
  }

  /**
   * Records that the ClientHello has arrived, and queues the connection for the rest of its
   * handshake. If the queue overflows, returns the evicted connections. The caller must close them.
   */
  receiveHello(arrival: Arrival<T>, isNamed: boolean, nowMs: number): Arrival<T>[] {
    if (arrival.stage !== 'silent') return []
    arrival.isNamed = isNamed
    this.#move(arrival, 'waiting', nowMs)
    return this.#evictOverflow('waiting', WAITING_MAX)
  }

  /**
   * Returns the next connection to start its handshake, or undefined if too many handshakes are
   * running. Waiting connections are preferred in this order:
   * - Those with a server name (SNI) that the cluster's nodes use.
   * - Those whose client address has the fewest running handshakes.
   * - The newest, because its client is the most likely to still be waiting.
   */
  next(nowMs: number): { arrival: Arrival<T>; evicted: Arrival<T>[] } | undefined {
    if (this.#slotHolders.size >= HANDSHAKE_SLOTS_MAX) return undefined
    let best: Arrival<T> | undefined
    for (const arrival of this.#stages.waiting) {
      if (!arrival.isNamed && this.#unnamedSlots >= UNNAMED_SLOTS_MAX) continue
      if (best === undefined || !this.#isBefore(best, arrival)) best = arrival
    }
    if (best === undefined) return undefined
    this.#move(best, 'handshake', nowMs)
    this.#slotHolders.add(best)
    if (!best.isNamed) this.#unnamedSlots++
    return { arrival: best, evicted: this.#evictOverflow('handshake', HANDSHAKES_MAX) }
  }

  /** Stops tracking a connection, because it was closed or has finished its handshake. */
  delete(arrival: Arrival<T>): void {
    this.#stages[arrival.stage].delete(arrival)
    this.#releaseSlot(arrival)
  }

  /**
   * Stops counting slow TLS handshakes toward the concurrency limit. Also returns the connections
   * that have timed out, which the caller must close. There is a timeout for:
   * - sending the ClientHello
   * - waiting in the handshake queue
   * - finishing the handshake
   */
  expire(nowMs: number): Arrival<T>[] {
    for (const arrival of this.#slotHolders) {
      if (nowMs - arrival.sinceMs < this.#slotMs) break
      this.#releaseSlot(arrival)
    }
    const { silent, waiting, handshake } = this.#stages
    const expired = [
      ...silent.listOlder(nowMs - SILENT_MS),
      ...waiting.listOlder(nowMs - WAITING_MS),
      ...handshake.listOlder(nowMs - HANDSHAKE_MS),
    ]
    for (const arrival of expired) this.delete(arrival)
    return expired
  }

  #isBefore(a: Arrival<T>, b: Arrival<T>): boolean {
    if (a.isNamed !== b.isNamed) return a.isNamed
    return this.#slotHolders.countOf(a.from) < this.#slotHolders.countOf(b.from)
  }

  #move(arrival: Arrival<T>, stage: 'waiting' | 'handshake', nowMs: number): void {
    this.#stages[arrival.stage].delete(arrival)
    arrival.stage = stage
    arrival.sinceMs = nowMs
    this.#stages[stage].add(arrival)
  }

  #evictOverflow(stage: Arrival<T>['stage'], max: number): Arrival<T>[] {
    const crowd = this.#stages[stage]
    const oldest = crowd.size > max ? crowd.oldestOfLargest() : undefined
    if (oldest === undefined) return []
    this.delete(oldest)
    return [oldest]
  }

  #releaseSlot(arrival: Arrival<T>): void {
    if (this.#slotHolders.delete(arrival) && !arrival.isNamed) this.#unnamedSlots--
  }
}

class ConnectionSet<A extends { readonly from: string; readonly sinceMs: number }> {
  readonly #members: Set<A> = new Set()
  readonly #counts: Map<string, number> = new Map()

  get size(): number {
    return this.#members.size
  }

  [Symbol.iterator](): Iterator<A> {
    return this.#members.values()
  }

  countOf(from: string): number {
    return this.#counts.get(from) ?? 0
  }

  add(member: A): void {
    this.#members.add(member)
    this.#counts.set(member.from, this.countOf(member.from) + 1)
  }

  delete(member: A): boolean {
    if (!this.#members.delete(member)) return false
    const left = this.countOf(member.from) - 1
    if (left === 0) this.#counts.delete(member.from)
    else this.#counts.set(member.from, left)
    return true
  }

  listOlder(sinceMs: number): A[] {
    const older: A[] = []
    for (const member of this.#members) {
      if (member.sinceMs > sinceMs) break
      older.push(member)
    }
    return older
  }

  /** Finds the client address that has the most connections, and returns its oldest connection. */
  oldestOfLargest(): A | undefined {
    let largest: readonly [string, number] = ['', 0]
    for (const entry of this.#counts) if (entry[1] > largest[1]) largest = entry
    for (const member of this.#members) if (member.from === largest[0]) return member
    return undefined
  }
}
