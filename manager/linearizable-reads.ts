/**
 * LinearizableReads tracks the main thread's reads until a quorum confirms them. The confirmation
 * carries a log index, the ReadIndex. A read is answered once the local store reaches that index.
 *
 * Some replies from the leader, such as refusals, depend on the leader's state but write no log
 * entry. A deposed leader could base such a reply on stale state. These replies therefore also wait
 * until a quorum confirms that this manager is still the leader. `consensus.ts` obtains the
 * confirmations.
 */
import type { SwarmError } from '../lib/errors.ts'
import type { WriteReply } from '../proto/gen/control.ts'
import type { Origin } from './forwarded-writes.ts'
import { newNoLeader, newNotLeader } from './refusals.ts'

/** The maximum number of waiting reads. Further reads are refused. */
const WAITING_MAX = 50_000

/**
 * Something that is waiting for a quorum to confirm the leader. It is one of these:
 * - a read
 * - a reply that the leader has prepared but not sent
 * - the leader's write queue (`writer.ts`)
 */
export type Reader =
  | { readonly kind: 'caller'; readonly origin: Origin }
  /**
   * A reply that the leader has already prepared. It is not sent until a quorum confirms that this
   * manager is still the leader.
   */
  | {
      readonly kind: 'outcome'
      readonly origin: Origin
      readonly outcome: WriteReply | SwarmError
    }
  /**
   * The leader's write queue (`writer.ts`). It reads no data and only needs confirmation that this
   * manager is still the leader. `id` is the queue's own request id.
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
   * Tells the write queue (`writer.ts`) whether this manager is still the leader. `index` is
   * undefined if a quorum did not confirm it.
   */
  | { readonly kind: 'writer'; readonly id: number; readonly index: number | undefined }

export class LinearizableReads {
  /**
   * Reads that are waiting for a quorum to confirm the leader, oldest first. The key is the id that
   * was passed to the consensus thread.
   */
  #asked = new Map<number, Reader>()
  /** Confirmed reads that are waiting for the store to reach their ReadIndex. */
  #confirmed: { readonly origin: Origin; readonly index: number }[] = []
  #lastId = 0

  /**
   * Adds a read and returns the id to pass to the consensus thread for confirmation. Returns
   * undefined if too many reads are waiting.
   */
  add(reader: Reader): number | undefined {
    if (reader.kind === 'caller' && this.#asked.size + this.#confirmed.length >= WAITING_MAX)
      return undefined
    const id = ++this.#lastId
    this.#asked.set(id, reader)
    return id
  }

  /**
   * Records that a quorum confirmed the leader for a waiting read or reply. Returns the result if
   * it can be sent now. Otherwise returns undefined, and the read waits until the store reaches the
   * log index `index`.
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
   * Removes a read for which a quorum did not confirm the leader. Returns the failure to report to
   * the requester.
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
   * Removes and returns the reads that can be answered now that the store has reached
   * `appliedIndex`.
   */
  takeReached(appliedIndex: number): readonly ReadResult[] {
    const reached = this.#confirmed.filter(({ index }) => index <= appliedIndex)
    if (reached.length > 0)
      this.#confirmed = this.#confirmed.filter(({ index }) => index > appliedIndex)
    return reached.map(({ origin, index }) => ({ kind: 'read', origin, outcome: index }))
  }

  /**
   * Must be called when this manager loses leadership. Replies that were waiting for a quorum to
   * confirm the leader are turned into "not leader" errors and returned.
   *
   * Also drops the leadership checks that the write queue requested. The write queue of a later
   * term reuses the same request ids, so it could mistake an old result for its own.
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
