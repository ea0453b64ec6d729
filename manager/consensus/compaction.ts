/**
 * Compaction decides when the main thread must snapshot its state so that the log can be truncated.
 * A snapshot is due after a certain number of entries or bytes. It is also due as soon as a member
 * is added, because a new member rejects snapshots taken before it joined. This file only makes the
 * decision. `consensus.ts` requests the snapshot and writes it to disk.
 */

import type { Entry } from '../raft/message.ts'
import type { ConsensusConfig } from './consensus-interface.ts'

export class Compaction {
  #interval: ConsensusConfig['snapshotInterval']
  #snapshotIndex: number
  /** Whether a snapshot request to the main thread is outstanding. */
  #isRequested = false
  /**
   * The log index that the newest snapshot must cover. If the snapshot ends before this index, a
   * new snapshot is taken without waiting for the usual interval. 0 means that there is no such
   * requirement.
   */
  #neededAt = 0
  #oldSnapshots = 0
  /** The total data size of the log entries appended since the last snapshot, in bytes. */
  #bytes = 0

  constructor(interval: ConsensusConfig['snapshotInterval'], snapshotIndex: number) {
    this.#interval = interval
    this.#snapshotIndex = snapshotIndex
  }

  get snapshotIndex(): number {
    return this.#snapshotIndex
  }

  adjust(entries: number, keepEntries: number, keepOldSnapshots: number): void {
    this.#interval = { ...this.#interval, entries, keepEntries }
    this.#oldSnapshots = keepOldSnapshots
  }

  /** The number of snapshots that are kept in addition to the newest one. */
  get oldSnapshots(): number {
    return this.#oldSnapshots
  }

  noteAppended(entries: readonly Entry[]): void {
    for (const entry of entries) this.#bytes += entry.data.length
  }

  /**
   * Requests a snapshot that covers the log at least up to this index, without waiting for the
   * usual interval.
   */
  need(index: number): void {
    this.#neededAt = index
  }

  /**
   * Ends the pending request to the main thread for a snapshot. Call this even if the snapshot is
   * discarded.
   */
  answered(): void {
    this.#isRequested = false
  }

  /**
   * Records that a snapshot at the log index `index` was saved, whether this member made it or
   * received it from the leader.
   */
  saved(index: number): void {
    this.#snapshotIndex = index
    this.#bytes = 0
  }

  /**
   * Returns the index of the last entry that can be removed from the log after a snapshot at
   * `index`. The newest entries remain in the log for slow followers.
   */
  cutIndex(index: number): number {
    return Math.max(0, index - this.#interval.keepEntries)
  }

  /**
   * Returns whether to request a snapshot from the main thread now, and if so, records the request.
   * `appliedIndex` is the last index that the main thread applied.
   */
  tryRequest(appliedIndex: number): boolean {
    if (this.#isRequested) return false
    this.#isRequested = this.#isDue(appliedIndex)
    return this.#isRequested
  }

  #isDue(appliedIndex: number): boolean {
    const entries = appliedIndex - this.#snapshotIndex
    if (entries <= 0) return false
    if (this.#neededAt > this.#snapshotIndex && appliedIndex >= this.#neededAt) return true
    if (this.#interval.entries === 0) return false
    return entries >= this.#interval.entries || this.#bytes >= this.#interval.bytes
  }
}
