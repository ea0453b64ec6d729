/**
 * LinearizableReads holds back answers until a quorum has confirmed the current leader.
 * `consensus.ts` obtains the confirmations. Two kinds of answer wait here:
 * - The answer to a read. The confirmation carries a log index, the ReadIndex. The read is answered
 *   once the local store reaches that index.
 * - The reply to a write that adds no log entry, for example because the write is invalid. Without
 *   the confirmation, a deposed leader could base the reply on stale state.
 */
import type { SwarmError } from '../lib/errors.ts'
import type { WriteReply } from '../proto/gen/control.ts'
import type { Origin } from './forwarded-writes.ts'
import { newNoLeader, newNotLeader } from './refusals.ts'

/** The maximum number of waiting reads. Further reads are refused. */
const WAITING_MAX = 50_000

/**
 * A request, such as a linearizable read, that waits for a quorum to confirm the leader. This
 * prevents answers that are based on stale state.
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
   * A request from `writer.ts` to confirm that this manager is still the leader. No data is read.
   * `writer.ts` chooses the `id`.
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
   * The answer to a leadership check that `writer.ts` requested. If a quorum confirmed the
   * leadership, `index` is the commit index at that time. Otherwise `index` is undefined.
   */
  | { readonly kind: 'writer'; readonly id: number; readonly index: number | undefined }

export class LinearizableReads {
  /**
   * Reads that are waiting for a quorum to confirm the leader, oldest first. The key is the id that
   * was passed to the consensus thread.
   */
  #unconfirmed = new Map<number, Reader>()
  /** Confirmed reads that are waiting for the store to reach their ReadIndex. */
  #confirmed: { readonly origin: Origin; readonly index: number }[] = []
  #lastId = 0

  /**
   * Adds a read and returns the id to pass to the consensus thread for confirmation. Returns
   * undefined if too many reads are waiting.
   */
  add(reader: Reader): number | undefined {
    if (reader.kind === 'caller' && this.#unconfirmed.size + this.#confirmed.length >= WAITING_MAX)
      return undefined
    const id = ++this.#lastId
    this.#unconfirmed.set(id, reader)
    return id
  }

  /**
   * Records that a quorum has confirmed the leader for the waiting request `id`, and returns the
   * answer to that request. For a read, returns undefined: the store must first reach the log index
   * `index`.
   */
  ready(id: number, index: number): ReadResult | undefined {
    const reader = this.#unconfirmed.get(id)
    this.#unconfirmed.delete(id)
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
   * Records that the leadership check `id` has failed, because no quorum confirmed the leader.
   * Returns the failure to report to the requester.
   */
  refused(id: number): ReadResult | undefined {
    const reader = this.#unconfirmed.get(id)
    this.#unconfirmed.delete(id)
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

  takeReached(appliedIndex: number): readonly ReadResult[] {
    const reached = this.#confirmed.filter(({ index }) => index <= appliedIndex)
    if (reached.length > 0)
      this.#confirmed = this.#confirmed.filter(({ index }) => index > appliedIndex)
    return reached.map(({ origin, index }) => ({ kind: 'read', origin, outcome: index }))
  }

  /**
   * Must be called when this manager loses leadership. Replaces each reply that is still held back
   * with a "not leader" error, and returns those errors.
   *
   * Also drops the leadership checks that `writer.ts` requested. Their ids are reused in the next
   * term, so a late answer could match the wrong check.
   */
  stopLeading(): readonly ReadResult[] {
    const refused: ReadResult[] = []
    for (const [id, reader] of this.#unconfirmed) {
      if (reader.kind === 'caller') continue
      this.#unconfirmed.delete(id)
      if (reader.kind === 'outcome') refused.push({ ...reader, outcome: newNotLeader() })
    }
    return refused
  }
}
