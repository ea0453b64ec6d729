/**
 * The part of the log that is still only in memory: entries, and possibly a snapshot from the
 * leader. The class returns this data for writing and tracks which writes are in progress. It keeps
 * the data until it is on disk and can be read from Storage.
 *
 *           offset        offsetInProgress        offset + entries
 *   Storage │ being written │ to be written         │
 *
 * Storage may already contain entries from `offset` on. The next write replaces them.
 */
import { assert } from '../../lib/assert.ts'
import type { Entry, Snapshot } from './message.ts'
import type { Position, Trace } from './trace.ts'

export class Unstable {
  #entries: Entry[] = []
  /**
   * The index of the first entry in `#entries`. If there are none, the index of the next new entry.
   */
  #offset: number
  /** The index of the first entry whose disk write has not started. Never below `#offset`. */
  #offsetInProgress: number
  /** A snapshot that must be written to disk. It replaces all log entries that it covers. */
  #snapshot: Snapshot | undefined = undefined
  #snapshotInProgress = false
  readonly #trace: Trace | undefined

  constructor(offset: number, trace: Trace | undefined) {
    this.#offset = offset
    this.#offsetInProgress = offset
    this.#trace = trace
  }

  get offset(): number {
    return this.#offset
  }

  get offsetInProgress(): number {
    return this.#offsetInProgress
  }

  get count(): number {
    return this.#entries.length
  }

  get snapshot(): Snapshot | undefined {
    return this.#snapshot
  }

  /**
   * If a snapshot is held in memory, returns the log index that follows it. Otherwise returns
   * undefined.
   */
  firstIndex(): number | undefined {
    return this.#snapshot === undefined ? undefined : this.#snapshot.index + 1
  }

  /**
   * Returns the index of the last entry in memory. If there are no entries, returns the index of
   * the in-memory snapshot, or undefined if there is no snapshot either.
   */
  lastIndex(): number | undefined {
    if (this.#entries.length > 0) return this.#offset + this.#entries.length - 1
    return this.#snapshot?.index
  }

  /**
   * Returns the term of an entry that is still in memory, or of the last entry that the snapshot in
   * memory covers. Returns undefined for any other index.
   */
  term(index: number): number | undefined {
    if (index < this.#offset) {
      return this.#snapshot?.index === index ? this.#snapshot.term : undefined
    }
    return this.#entries[index - this.#offset]?.term
  }

  /**
   * Returns the entries from index `low` up to, but not including, `high`. All of them must be in
   * the unstable part of the log, which may not be on disk yet.
   */
  slice(low: number, high: number): readonly Entry[] {
    assert(
      this.#offset <= low && low <= high && high <= this.#offset + this.#entries.length,
      'a slice within the unstable entries',
      { low, high, offset: this.#offset, count: this.#entries.length },
    )
    return this.#entries.slice(low - this.#offset, high - this.#offset)
  }

  /** Returns the entries whose disk write has not started. */
  nextEntries(): readonly Entry[] {
    return this.#entries.slice(this.#offsetInProgress - this.#offset)
  }

  hasNextEntries(): boolean {
    return this.#offset + this.#entries.length > this.#offsetInProgress
  }

  /**
   * Returns the snapshot to write to disk, or undefined if there is none or it is already being
   * written.
   */
  nextSnapshot(): Snapshot | undefined {
    return this.#snapshotInProgress ? undefined : this.#snapshot
  }

  /**
   * Records that everything held in memory (the entries and any snapshot) is now being written to
   * disk.
   */
  acceptInProgress(): void {
    this.#offsetInProgress = this.#offset + this.#entries.length
    this.#snapshotInProgress = this.#snapshot !== undefined
  }

  /**
   * Records that the entries up to `stable` are on disk, and removes them from memory. Does nothing
   * if the entry at that index has been replaced in the meantime. The caller must guarantee that no
   * pending write will overwrite these entries on disk.
   */
  stableTo(stable: Position): void {
    const { index } = stable
    const term = this.term(index)
    if (term === undefined) {
      this.#trace?.({ kind: 'stable-missing', index })
    } else if (index < this.#offset) {
      this.#trace?.({ kind: 'stable-matched-snapshot', index })
    } else if (term !== stable.term) {
      this.#trace?.({ kind: 'stable-mismatched', stable, ownTerm: term })
    } else {
      this.#entries = this.#entries.slice(index + 1 - this.#offset)
      this.#offset = index + 1
      this.#offsetInProgress = Math.max(this.#offsetInProgress, this.#offset)
    }
  }

  /** Removes the snapshot at `index` from memory, because it is on disk. */
  stableSnapshotTo(index: number): void {
    if (this.#snapshot?.index !== index) return
    this.#snapshot = undefined
    this.#snapshotInProgress = false
  }

  restore(snapshot: Snapshot): void {
    this.#offset = snapshot.index + 1
    this.#offsetInProgress = this.#offset
    this.#entries = []
    this.#snapshot = snapshot
    this.#snapshotInProgress = false
  }

  /** Appends `entries`. They replace all existing entries with the same or a higher index. */
  truncateAndAppend(entries: readonly Entry[]): void {
    const from = entries[0]?.index
    if (from === undefined) return
    if (from <= this.#offset && this.#entries.length + this.#offset !== from) {
      this.#trace?.({ kind: 'unstable-replaced', index: from })
      this.#entries = []
      this.#offset = from
      this.#offsetInProgress = from
    } else if (from < this.#offset + this.#entries.length) {
      this.#trace?.({ kind: 'unstable-truncated', index: from })
      this.#entries.length = from - this.#offset
      // The replacement entries must be written to disk, even if a write of the old entries at the
      // same indexes was already in progress.
      this.#offsetInProgress = Math.min(this.#offsetInProgress, from)
    }
    assert(from === this.#offset + this.#entries.length, 'no gap between entries', {
      from,
      offset: this.#offset,
      count: this.#entries.length,
    })
    for (const entry of entries) this.#entries.push(entry)
  }
}
