/**
 * Admission control for a TLS port. It keeps idle connections and unfinished handshakes from
 * locking out the cluster's nodes. `tls-gate.ts` handles the sockets and TLS.
 *
 * A new connection passes through three stages: silent (no ClientHello yet), waiting for a
 * handshake slot (a *turn*), and handshaking. When a stage is full, the oldest connection from the
 * address with the most connections is closed. The cluster's nodes request a manager's server name
 * (SNI), and half of the slots are reserved for such connections.
 */

/** A connection that sends nothing is closed after this time. */
const SILENT_MS = 5_000
/**
 * How long a connection may wait to start its TLS handshake, in milliseconds. Agents use the same
 * timeout (`agent/session.ts`).
 */
const WAITING_MS = 30_000
const HANDSHAKE_MS = 5_000

const SILENT_MAX = 1_024
const WAITING_MAX = 4_096
/**
 * The maximum number of unfinished TLS handshakes. It is higher than the number of handshake slots
 * (`TURNS_MAX`), because a slow handshake loses its slot but keeps running.
 */
const HANDSHAKES_MAX = 512
/**
 * The number of slots (turns) for concurrent TLS handshakes. If more handshakes ran at once, each
 * would take too long.
 */
const TURNS_MAX = 128
const UNNAMED_TURNS_MAX: number = TURNS_MAX / 2

export type Arrival<T> = {
  readonly connection: T
  /** The IP address of the client. */
  readonly from: string
  stage: 'silent' | 'waiting' | 'handshake'
  /** When the connection entered its current `stage`, in monotonic milliseconds. */
  sinceMs: number
  /**
   * Whether the ClientHello carries a manager's server name (SNI), as connections from the
   * cluster's nodes do. Half of the concurrent handshakes are reserved for such connections.
   */
  isNamed: boolean
}

export class Arrivals<T> {
  readonly #turnMs: number
  readonly #stages = {
    silent: new Crowd<Arrival<T>>(),
    waiting: new Crowd<Arrival<T>>(),
    handshake: new Crowd<Arrival<T>>(),
  }
  /**
   * The connections that hold a handshake slot (a turn). A handshake that takes too long loses its
   * slot and leaves this list, but may continue.
   */
  readonly #turns: Crowd<Arrival<T>> = new Crowd()
  #unnamedTurns = 0

  /**
   * `turnMs` is how long a connection may hold a handshake slot (a turn), in milliseconds. After
   * that, the slot goes to the next connection, but the slow handshake may still finish.
   */
  constructor(turnMs: number) {
    this.#turnMs = turnMs
  }

  get isEmpty(): boolean {
    const { silent, waiting, handshake } = this.#stages
    return silent.size + waiting.size + handshake.size === 0
  }

  /**
   * Registers a new connection. The `given` field of the result lists the connections that were
   * evicted to make room. The caller must close them.
   */
  add(connection: T, from: string, nowMs: number): { arrival: Arrival<T>; given: Arrival<T>[] } {
    const arrival: Arrival<T> = {
      ...{ connection, from, stage: 'silent', sinceMs: nowMs, isNamed: false },
    }
    this.#stages.silent.add(arrival)
    return { arrival, given: this.#makeRoom('silent', SILENT_MAX) }
  }

  /**
   * Records that the ClientHello has arrived, and queues the connection for its handshake. Returns
   * the connections that were evicted from the full queue and must be closed.
   */
  greeted(arrival: Arrival<T>, isNamed: boolean, nowMs: number): Arrival<T>[] {
    if (arrival.stage !== 'silent') return []
    arrival.isNamed = isNamed
    this.#move(arrival, 'waiting', nowMs)
    return this.#makeRoom('waiting', WAITING_MAX)
  }

  /**
   * Returns the connection that may start its handshake now, or undefined if too many handshakes
   * are running. It picks by these criteria, in order:
   * - The connection requests a manager's server name (SNI).
   * - Its client address has the fewest running handshakes.
   * - It is the newest, so its client is the most likely to still be waiting.
   */
  next(nowMs: number): { arrival: Arrival<T>; given: Arrival<T>[] } | undefined {
    if (this.#turns.size >= TURNS_MAX) return undefined
    let best: Arrival<T> | undefined
    for (const arrival of this.#stages.waiting) {
      if (!arrival.isNamed && this.#unnamedTurns >= UNNAMED_TURNS_MAX) continue
      if (best === undefined || !this.#isBefore(best, arrival)) best = arrival
    }
    if (best === undefined) return undefined
    this.#move(best, 'handshake', nowMs)
    this.#turns.add(best)
    if (!best.isNamed) this.#unnamedTurns++
    return { arrival: best, given: this.#makeRoom('handshake', HANDSHAKES_MAX) }
  }

  /** Stops tracking a connection, because it was closed or has finished its handshake. */
  delete(arrival: Arrival<T>): void {
    this.#stages[arrival.stage].delete(arrival)
    this.#endTurn(arrival)
  }

  /**
   * Frees the slots (turns) held by slow TLS handshakes, so that other connections can proceed.
   * Also returns the connections that have timed out, which the caller must close. A connection
   * times out if it:
   * - sends nothing,
   * - waits too long for a slot, or
   * - does not finish its handshake in time.
   */
  expire(nowMs: number): Arrival<T>[] {
    for (const arrival of this.#turns) {
      if (nowMs - arrival.sinceMs < this.#turnMs) break
      this.#endTurn(arrival)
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
    return this.#turns.countOf(a.from) < this.#turns.countOf(b.from)
  }

  #move(arrival: Arrival<T>, stage: 'waiting' | 'handshake', nowMs: number): void {
    this.#stages[arrival.stage].delete(arrival)
    arrival.stage = stage
    arrival.sinceMs = nowMs
    this.#stages[stage].add(arrival)
  }

  #makeRoom(stage: Arrival<T>['stage'], max: number): Arrival<T>[] {
    const crowd = this.#stages[stage]
    const oldest = crowd.size > max ? crowd.oldestOfLargest() : undefined
    if (oldest === undefined) return []
    this.delete(oldest)
    return [oldest]
  }

  #endTurn(arrival: Arrival<T>): void {
    if (this.#turns.delete(arrival) && !arrival.isNamed) this.#unnamedTurns--
  }
}

/** A set of connections in arrival order, with a count per client address. */
class Crowd<A extends { readonly from: string; readonly sinceMs: number }> {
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

  /** Returns the oldest connection from the address with the most connections. */
  oldestOfLargest(): A | undefined {
    let largest: readonly [string, number] = ['', 0]
    for (const entry of this.#counts) if (entry[1] > largest[1]) largest = entry
    for (const member of this.#members) if (member.from === largest[0]) return member
    return undefined
  }
}
