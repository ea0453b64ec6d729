/**
 * Storage is the interface through which the Raft core reads the log entries that have been
 * persisted. It behaves like `Storage` in etcd.
 *
 * MemoryStorage implements the interface with an in-memory copy of those entries.
 * `manager/consensus` does the disk I/O and fills the copy at startup. That module updates the copy
 * after each disk write, before it reports the write to the core.
 */
import { assert, defined } from '../../lib/assert.ts'
import {
  type ConfState,
  type Entry,
  emptyConfState,
  emptyHardState,
  emptySnapshot,
  type HardState,
  type Snapshot,
} from './message.ts'
import { limitSize } from './size.ts'

/**
 * The reason why an entry cannot be read: it was removed because a snapshot covers it
 * (`compacted`), or it does not exist yet (`unavailable`).
 */
export type Absence = 'compacted' | 'unavailable'

export interface Storage {
  /**
   * Returns the persisted hard state and configuration. The Raft core calls this only once, at
   * startup.
   */
  initialState(): { readonly hardState: HardState; readonly confState: ConfState }
  /**
   * Returns the entries in [low, high), up to a total size of `bytesMax`. The first entry is
   * returned even if it alone exceeds the limit.
   */
  entries(low: number, high: number, bytesMax: number): readonly Entry[] | Absence
  /**
   * Returns the term of the entry at `index`. The term is also available for the entry just before
   * the first one in the log.
   */
  term(index: number): number | Absence
  /**
   * Returns the index of the first entry that can be read. If there are no entries, this is the
   * index after the snapshot.
   */
  firstIndex(): number
  /**
   * Returns the index of the last entry. If there are no entries, this is the index of the
   * snapshot.
   */
  lastIndex(): number
  /**
   * Returns the newest snapshot. Returns `unavailable` while one is being created, and the Raft
   * core then retries later. After a member is added, a new snapshot must become available soon,
   * because the member refuses any snapshot that predates its membership.
   */
  snapshot(): Snapshot | 'unavailable'
}

export class MemoryStorage implements Storage {
  #hardState: HardState = emptyHardState
  #snapshot: Snapshot = emptySnapshot
  #confState: ConfState
  /**
   * The index and term of the entry just before `#entries[0]`. That entry is no longer in the log,
   * because it was compacted away or replaced by a snapshot.
   */
  #compactedIndex = 0
  #compactedTerm = 0
  #entries: Entry[] = []

  /** Creates an empty log. `confState` provides the membership until there is a snapshot. */
  constructor(confState: ConfState = emptyConfState) {
    this.#confState = confState
  }

  initialState(): { readonly hardState: HardState; readonly confState: ConfState } {
    return { hardState: this.#hardState, confState: this.#confState }
  }

  entries(low: number, high: number, bytesMax: number): readonly Entry[] | Absence {
    if (low <= this.#compactedIndex) return 'compacted'
    assert(high <= this.lastIndex() + 1, 'storage is asked for entries past its end', {
      high,
      lastIndex: this.lastIndex(),
    })
    if (this.#entries.length === 0) return 'unavailable'
    const offset = this.#compactedIndex + 1
    return limitSize(this.#entries, bytesMax, { start: low - offset, end: high - offset })
  }

  term(index: number): number | Absence {
    if (index < this.#compactedIndex) return 'compacted'
    if (index === this.#compactedIndex) return this.#compactedTerm
    return this.#entries[index - this.#compactedIndex - 1]?.term ?? 'unavailable'
  }

  firstIndex(): number {
    return this.#compactedIndex + 1
  }

  lastIndex(): number {
    return this.#compactedIndex + this.#entries.length
  }

  snapshot(): Snapshot | 'unavailable' {
    return this.#snapshot
  }

  /** Stores the term, vote and commit index, which `initialState` returns at the next start. */
  setHardState(hardState: HardState): void {
    this.#hardState = hardState
  }

  /**
   * Replaces the log with the snapshot, and the stored members with those in the snapshot. Returns
   * false and changes nothing if the current snapshot has the same or a higher index.
   */
  applySnapshot(snapshot: Snapshot): boolean {
    if (snapshot.index <= this.#snapshot.index) return false
    this.#snapshot = snapshot
    this.#confState = snapshot.confState ?? emptyConfState
    this.#compactedIndex = snapshot.index
    this.#compactedTerm = snapshot.term
    this.#entries = []
    return true
  }

  /**
   * Stores a snapshot that this node took of its own state, unless the stored snapshot is at least
   * as recent. No log entries are removed.
   */
  setSnapshot(snapshot: Snapshot): void {
    assert(snapshot.index <= this.lastIndex(), 'a snapshot of entries that are not in the log', {
      index: snapshot.index,
      lastIndex: this.lastIndex(),
    })
    if (snapshot.index <= this.#snapshot.index) return
    this.#snapshot = snapshot
    this.#confState = snapshot.confState ?? emptyConfState
  }

  /**
   * Removes all entries up to and including `index`. The term of the last removed entry is
   * retained.
   */
  compact(index: number): void {
    if (index <= this.#compactedIndex) return
    assert(index <= this.lastIndex(), 'compaction past the end of the log', {
      index,
      lastIndex: this.lastIndex(),
    })
    const count = index - this.#compactedIndex
    this.#compactedTerm = defined(this.#entries[count - 1], 'compacted entry exists').term
    this.#compactedIndex = index
    this.#entries = this.#entries.slice(count)
  }

  /** Appends `entries`. They replace all existing entries with the same or a higher index. */
  append(entries: readonly Entry[]): void {
    const first = entries[0]
    const last = entries.at(-1)
    if (first === undefined || last === undefined || last.index <= this.#compactedIndex) return
    assert(first.index <= this.lastIndex() + 1, 'a gap between the log and appended entries', {
      first: first.index,
      lastIndex: this.lastIndex(),
    })
    const kept =
      first.index <= this.#compactedIndex
        ? entries.slice(this.#compactedIndex + 1 - first.index)
        : entries
    const at = (kept[0]?.index ?? 0) - this.#compactedIndex - 1
    this.#entries.length = at
    for (const entry of kept) this.#entries.push(entry)
  }
}
