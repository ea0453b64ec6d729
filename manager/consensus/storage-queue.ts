/**
 * StorageQueue holds the Raft core's output while it waits to be written to disk or applied by the
 * main thread. Each item has responses that may be sent only when the item is done, as in etcd's
 * asynchronous storage writes. So a member acknowledges entries only when they are on its disk, and
 * the Raft core regards an entry as applied only when the main thread has applied it. Items are
 * processed in order, and `consensus.ts` delivers the responses.
 */

import type { Message } from '../raft/message.ts'
import type { Persist } from './consensus-interface.ts'

type Persisting = { readonly persist: Persist; readonly responses: readonly Message[] }
type Applying = { readonly index: number; readonly responses: readonly Message[] }

export class StorageQueue {
  #sequence = 0
  /** Disk writes that have not been reported as complete yet, in order. */
  #persisting: Persisting[] = []
  /** Committed log entries that the main thread has received but not applied yet, in order. */
  #applying: Applying[] = []

  /**
   * Adds a disk write to the queue, and returns the data to write. The Raft core has requested this
   * write with a `storage-append` message.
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
   * Adds a request to write a snapshot that this member made of its own state, and returns the
   * request. The log is truncated after the snapshot was written. Messages to other members do not
   * wait for this write.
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
   * Removes and returns the oldest disk write if its sequence number is at most `sequence`, which
   * is the number of the last completed write. Returns undefined otherwise.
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

  /** Records that the main thread has received entries up to `index`. */
  addApply(index: number, responses: readonly Message[]): void {
    this.#applying.push({ index, responses })
  }

  /**
   * Removes the oldest batch of entries from the queue if the main thread has applied all of it,
   * and returns the responses that waited for this batch. Otherwise returns undefined. `index` is
   * the last entry that the main thread has applied.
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
