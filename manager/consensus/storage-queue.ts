/**
 * StorageQueue tracks the jobs that the Raft core has started: disk writes, and batches of entries
 * for the main thread to apply. Jobs of each kind complete in order. Each job carries Raft
 * messages, addressed to other members or to the core itself. `consensus.ts` delivers these
 * messages only when the job is done. This guarantees two things:
 * - A member acknowledges entries only when they are on its disk.
 * - The Raft core considers an entry applied only when the main thread has applied it.
 */

import type { Message } from '../raft/message.ts'
import type { Persist } from './consensus-interface.ts'

type Persisting = { readonly persist: Persist; readonly responses: readonly Message[] }
type Applying = { readonly index: number; readonly responses: readonly Message[] }

export class StorageQueue {
  #sequence = 0
  /** The in-flight disk writes, in order. */
  #persisting: Persisting[] = []
  /** Committed log entries that the main thread has received but not applied yet, in order. */
  #applying: Applying[] = []

  /**
   * Queues the disk write that the Raft core requested with a `storage-append` message, and returns
   * the data to write.
   */
  addPersist(message: Message, mustSync: boolean): Persist {
    const { term, vote, commit, entries, snapshot } = message
    const isHardState = term !== 0 || vote !== 0 || commit !== 0
    const hardState = isHardState ? { term, vote, commit } : undefined
    const sequence = ++this.#sequence
    const persist = { sequence, hardState, entries, snapshot, compaction: undefined, mustSync }
    this.#persisting.push({ persist, responses: message.responses })
    return persist
  }

  /**
   * Queues and returns a request to write a snapshot of this member's own state. The log is
   * truncated once the snapshot is written. Messages to other members do not wait for this write.
   */
  addCompaction(compaction: NonNullable<Persist['compaction']>): Persist {
    const persist: Persist = {
      sequence: ++this.#sequence,
      hardState: undefined,
      entries: [],
      snapshot: undefined,
      compaction,
      mustSync: false,
    }
    this.#persisting.push({ persist, responses: [] })
    return persist
  }

  /**
   * Dequeues and returns the oldest disk write if it has completed. Otherwise returns undefined.
   * The caller passes the sequence number of the last completed write.
   */
  takePersisted(sequence: number): Persisting | undefined {
    const first = this.#persisting[0]
    return first !== undefined && first.persist.sequence <= sequence
      ? this.#persisting.shift()
      : undefined
  }

  /** Whether a snapshot from the leader, which replaces the whole log, is being written. */
  get isReplacing(): boolean {
    return this.#persisting.some(({ persist }) => persist.snapshot !== undefined)
  }

  addApply(index: number, responses: readonly Message[]): void {
    this.#applying.push({ index, responses })
  }

  /**
   * Takes `index`, the last log index that the main thread has applied. If that completes the
   * oldest pending batch of entries, removes the batch and returns the messages that tell Raft so.
   * Otherwise returns undefined.
   */
  takeApplied(index: number): readonly Message[] | undefined {
    const first = this.#applying[0]
    if (first === undefined || first.index > index) return undefined
    return this.#applying.shift()?.responses
  }

  /**
   * Removes entries up to `index` from the queue, because the main thread has received a snapshot
   * that contains them.
   */
  dropApplying(index: number): void {
    this.#applying = this.#applying.filter((pending) => pending.index > index)
  }
}
