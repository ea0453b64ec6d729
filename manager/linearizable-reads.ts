/**
 * LinearizableReads contains all reads on the main thread that must be confirmed by a quorum. The
 * confirmation contains a log index, called the ReadIndex. The read can be answered when the local
 * store has reached this index.
 *
 * The leader also uses such confirmations for answers that depend on its state but write no log
 * entry, for example refusals. Such an answer waits until a quorum has confirmed that this manager
 * still leads, because the state of a former leader may be outdated. `consensus.ts` gets the
 * confirmations.
 */
import type { SwarmError } from '../lib/errors.ts'
import type { WriteReply } from '../proto/gen/control.ts'
import type { Origin } from './forwarded-writes.ts'
import { newNoLeader, newNotLeader } from './refusals.ts'

/** The maximum number of waiting reads. Further reads are refused. */
const WAITING_MAX = 50_000

/**
 * A party that waits until a quorum has confirmed that this manager is still the leader: the caller
 * of a read, an answer that the leader has already prepared, or the leader's write queue
 * (`writer.ts`).
 */
export type Reader =
  | { readonly kind: 'caller'; readonly origin: Origin }
  /**
   * An answer that the leader has already prepared. It is held back until a quorum has confirmed
   * that this manager still leads.
   */
  | {
      readonly kind: 'outcome'
      readonly origin: Origin
      readonly outcome: WriteReply | SwarmError
    }
  /**
   * The leader's queue of writes (`writer.ts`). It reads no data, and only needs the confirmation
   * that this manager still leads. `id` is the number that the queue has given to its request.
   */
  | { readonly kind: 'writer'; readonly id: number }

export type ReadResult =
  | { readonly kind: 'read'; readonly origin: Origin; readonly outcome: number | SwarmError }
  | {
      readonly kind: 'outcome'
      readonly origin: Origin
      readonly outcome: WriteReply | SwarmError
    }
  /**
   * The answer to the leader's queue of writes (`writer.ts`), which has asked whether this manager
   * still leads. `index` is undefined if a quorum did not confirm the leadership.
   */
  | { readonly kind: 'writer'; readonly id: number; readonly index: number | undefined }

export class LinearizableReads {
  /**
   * Reads that have not been confirmed yet. The keys are their ids in the consensus thread, in
   * ascending order.
   */
  #asked = new Map<number, Reader>()
  /** Reads that have been confirmed and wait until the store has reached the confirmed index. */
  #confirmed: { readonly origin: Origin; readonly index: number }[] = []
  #lastId = 0

  /**
   * Adds a read. Returns the id under which the consensus thread must confirm it. Returns undefined
   * if too many reads are waiting.
   */
  add(reader: Reader): number | undefined {
    if (reader.kind === 'caller' && this.#asked.size + this.#confirmed.length >= WAITING_MAX)
      return undefined
    const id = ++this.#lastId
    this.#asked.set(id, reader)
    return id
  }

  /**
   * Records that a quorum has confirmed a read. Returns the result of the read if it is available
   * now. Otherwise returns undefined, and the read waits until the store has reached the log index
   * `index`.
   */
  ready(id: number, index: number): ReadResult | undefined {
    const reader = this.#asked.get(id)
    this.#asked.delete(id)
    switch (reader?.kind) {
      case undefined:
        return undefined
      case 'caller':
        this.#confirmed.push({ origin: reader.origin, index })
        return undefined
      case 'outcome':
        return reader
      case 'writer':
        return { ...reader, index }
      default:
        return reader satisfies never
    }
  }

  /**
   * Removes a request whose confirmation by a quorum has failed. Returns the result that reports
   * this failure to the sender of the request.
   */
  refused(id: number): ReadResult | undefined {
    const reader = this.#asked.get(id)
    this.#asked.delete(id)
    switch (reader?.kind) {
      case undefined:
        return undefined
      case 'caller':
        return { kind: 'read', origin: reader.origin, outcome: newNoLeader() }
      case 'outcome':
        return { ...reader, outcome: newNotLeader() }
      case 'writer':
        return { ...reader, index: undefined }
      default:
        return reader satisfies never
    }
  }

  /**
   * Removes and returns the reads that can be answered, because the store has reached the index
   * `appliedIndex`.
   */
  takeReached(appliedIndex: number): readonly ReadResult[] {
    const reached = this.#confirmed.filter(({ index }) => index <= appliedIndex)
    if (reached.length > 0)
      this.#confirmed = this.#confirmed.filter(({ index }) => index > appliedIndex)
    return reached.map(({ origin, index }) => ({ kind: 'read', origin, outcome: index }))
  }

  /**
   * Must be called when this manager loses the leadership. Returns refusals for all prepared
   * answers that were waiting for a quorum's confirmation. Also drops the confirmation requests of
   * the leader's write queue, because the next term's queue reuses their ids and must not get old
   * results.
   */
  stopLeading(): readonly ReadResult[] {
    const refused: ReadResult[] = []
    for (const [id, reader] of this.#asked) {
      if (reader.kind === 'caller') continue
      this.#asked.delete(id)
      if (reader.kind === 'outcome') refused.push({ ...reader, outcome: newNotLeader() })
    }
    return refused
  }
}
