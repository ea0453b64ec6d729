/**
 * ReadRounds batches reads that must be confirmed by Raft's ReadIndex. One ReadIndex request,
 * called a round, covers all reads that are waiting when it begins. A read that arrives during a
 * round waits for the next one. Otherwise, it could miss writes that were committed after the round
 * began.
 *
 * A round that gets no answer is retried. A read that is not confirmed in time is refused.
 * `consensus.ts` decides whether this member may send such requests at all.
 */
import { equalBytes } from '../../lib/crypto.ts'

const READ_RETRY_TICKS = 4
/** A read is refused if it is not confirmed within this time (5 s). */
const READ_DEADLINE_TICKS = 100

type WaitingRead = { readonly id: number; readonly deadlineTick: number }
type Round = {
  readonly context: Uint8Array
  readonly ids: ReadonlySet<number>
  readonly askedTick: number
}

export class ReadRounds {
  readonly #raftId: number
  /**
   * A random number that distinguishes this process's ReadIndex requests from those sent before a
   * restart.
   */
  readonly #nonce: number
  #waiting: WaitingRead[] = []
  /** The in-flight ReadIndex request and the reads that it covers. Undefined if there is none. */
  #round: Round | undefined
  #count = 0

  constructor(raftId: number, nonce: number) {
    this.#raftId = raftId
    this.#nonce = nonce
  }

  add(id: number, now: number): void {
    this.#waiting.push({ id, deadlineTick: now + READ_DEADLINE_TICKS })
  }

  /**
   * Starts a ReadIndex request for all pending reads, and returns the context that identifies it.
   * Returns undefined if no reads are pending or another request is still in flight.
   */
  begin(now: number): Uint8Array | undefined {
    if (this.#round !== undefined || this.#waiting.length === 0) return undefined
    const context = this.#newContext()
    const ids = new Set(this.#waiting.map((read) => read.id))
    this.#round = { context, ids, askedTick: now }
    return context
  }

  /**
   * Replaces the in-flight ReadIndex request with a new one that covers all waiting reads. The new
   * request gets its own context, because an answer to the old request cannot confirm reads that
   * arrived after that request was sent.
   */
  restart(now: number): Uint8Array | undefined {
    this.#round = undefined
    return this.begin(now)
  }

  /**
   * Returns the IDs of the reads confirmed by a ReadIndex answer with this `context`. Returns
   * undefined if the answer does not match the in-flight request.
   */
  take(context: Uint8Array): readonly number[] | undefined {
    const round = this.#round
    if (round === undefined || !equalBytes(context, round.context)) return undefined
    this.#waiting = this.#waiting.filter((read) => !round.ids.has(read.id))
    this.#round = undefined
    return [...round.ids]
  }

  takeExpired(now: number): readonly number[] {
    const expired = this.#waiting.filter((read) => read.deadlineTick <= now)
    if (expired.length > 0) this.#waiting = this.#waiting.filter((read) => read.deadlineTick > now)
    return expired.map((read) => read.id)
  }

  isOverdue(now: number): boolean {
    return this.#round !== undefined && now - this.#round.askedTick >= READ_RETRY_TICKS
  }

  /**
   * Returns a new 20-byte context to identify a ReadIndex request. It is unique across the group,
   * because the leader treats requests with the same context as one.
   */
  #newContext(): Uint8Array {
    const bytes = new Uint8Array(20)
    const data = new DataView(bytes.buffer)
    data.setFloat64(0, this.#raftId)
    data.setUint32(8, this.#nonce)
    data.setFloat64(12, ++this.#count)
    return bytes
  }
}
