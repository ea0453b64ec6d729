/**
 * A node's complete log: the entries on disk (`storage.ts`), followed by those that are only in
 * memory so far (`unstable.ts`). This class also tracks which entries are committed, which have
 * been handed to the application (*applying*), and which it has applied.
 *
 * Invariants: applied <= applying <= committed <= lastIndex. `committed` never decreases.
 */
import { assert } from '../../lib/assert.ts'
import type { Entry, Snapshot } from './message.ts'
import { limitSize } from './size.ts'
import type { Absence, Storage } from './storage.ts'
import type { Position, Trace } from './trace.ts'
import { Unstable } from './unstable.ts'

export class Log {
  readonly #storage: Storage
  readonly #unstable: Unstable
  readonly #trace: Trace | undefined
  /** The index of the last entry that is known to be committed, because a quorum has it on disk. */
  #committed: number
  /** The index of the last committed entry handed to the application. */
  #applying: number
  /** The index of the last entry that the application has reported as applied. */
  #applied: number
  /**
   * The maximum total size of the entries that the application has received but not applied yet, in
   * bytes.
   */
  readonly #applyingBytesMax: number
  #applyingBytes = 0
  /**
   * True while the application is too far behind in applying committed entries. It gets no further
   * entries until it catches up (backpressure).
   */
  #applyingPaused = false

  constructor(storage: Storage, applyingBytesMax: number, trace: Trace | undefined) {
    this.#storage = storage
    this.#trace = trace
    this.#applyingBytesMax = applyingBytesMax
    this.#unstable = new Unstable(storage.lastIndex() + 1, trace)
    const compacted = storage.firstIndex() - 1
    this.#committed = compacted
    this.#applying = compacted
    this.#applied = compacted
  }

  get committed(): number {
    return this.#committed
  }

  get applying(): number {
    return this.#applying
  }

  get applied(): number {
    return this.#applied
  }

  get unstable(): Unstable {
    return this.#unstable
  }

  firstIndex(): number {
    return this.#unstable.firstIndex() ?? this.#storage.firstIndex()
  }

  lastIndex(): number {
    return this.#unstable.lastIndex() ?? this.#storage.lastIndex()
  }

  /**
   * Returns the term of the entry at `index`. The term is known for all entries in the log, and for
   * the entry just before the first one. For any other index, returns the reason why the term is
   * unknown.
   */
  term(index: number): number | Absence {
    const unstable = this.#unstable.term(index)
    if (unstable !== undefined) return unstable
    if (index + 1 < this.firstIndex()) return 'compacted'
    if (index > this.lastIndex()) return 'unavailable'
    return this.#storage.term(index)
  }

  /** Returns the term of an entry, or 0 if it is unknown. No entry has term 0. */
  termOrZero(index: number): number {
    const term = this.term(index)
    return typeof term === 'number' ? term : 0
  }

  matches(position: Position): boolean {
    return this.term(position.index) === position.term
  }

  last(): Position {
    const index = this.lastIndex()
    const term = this.term(index)
    assert(typeof term === 'number', 'the term of the last entry is known', { index, term })
    return { term, index }
  }

  /**
   * Returns whether a candidate's log, which ends with `last`, is at least as up to date as this
   * log. The node votes only for such candidates (Raft's election restriction).
   */
  isUpToDate(last: Position): boolean {
    const own = this.last()
    return last.term > own.term || (last.term === own.term && last.index >= own.index)
  }

  /**
   * Appends entries from a leader. `previous` is the position of the preceding entry, which this
   * log must already contain. Existing entries that conflict with the leader's are removed. Returns
   * the index of the last entry that now matches the leader's log, or undefined if `previous` is
   * not in this log.
   */
  appendAfter(
    previous: Position,
    entries: readonly Entry[],
    leaderCommit: number,
  ): number | undefined {
    if (!this.matches(previous)) return undefined
    const lastNew = previous.index + entries.length
    const conflict = this.findConflict(entries)
    if (conflict !== undefined) {
      assert(conflict > this.#committed, 'a committed entry conflicts with the leader', {
        conflict,
        committed: this.#committed,
      })
      this.append(entries.slice(conflict - previous.index - 1))
    }
    this.commitTo(Math.min(leaderCommit, lastNew))
    return lastNew
  }

  /** Appends `entries`. They replace all existing entries with the same or a higher index. */
  append(entries: readonly Entry[]): void {
    const first = entries[0]
    if (first === undefined) return
    assert(first.index > this.#committed, 'an append replaces committed entries', {
      first: first.index,
      committed: this.#committed,
    })
    this.#unstable.truncateAndAppend(entries)
  }

  /**
   * Returns the index of the first of these entries that is missing or different in this log.
   * Returns undefined if the log contains all of them.
   */
  findConflict(entries: readonly Entry[]): number | undefined {
    for (const { index, term } of entries) {
      if (this.matches({ index, term })) continue
      if (index <= this.lastIndex()) {
        this.#trace?.({ kind: 'conflict-found', index, ownTerm: this.termOrZero(index), term })
      }
      return index
    }
    return undefined
  }

  /**
   * Searches this log backward for the last entry that could match another node's log. `position`
   * is the index and term of an entry in the other log, and the search starts at that index.
   * Entries with a term higher than `position.term` cannot match and are skipped. If the search
   * reaches an index that this log does not have, for example after compaction, it returns that
   * index with term 0.
   */
  findMatchHint(position: Position): Position {
    for (let index = position.index; index > 0; index--) {
      const term = this.term(index)
      if (typeof term !== 'number') return { term: 0, index }
      if (term <= position.term) return { term, index }
    }
    return { term: 0, index: 0 }
  }

  /**
   * Returns the entries starting at index `low`, up to a total size of `bytesMax`. The first entry
   * is returned even if it alone exceeds the limit.
   */
  entries(low: number, bytesMax: number): readonly Entry[] | 'compacted' {
    return low > this.lastIndex() ? [] : this.slice(low, this.lastIndex() + 1, bytesMax)
  }

  /**
   * Returns the entries in [low, high), up to a total size of `bytesMax`. The first entry is
   * returned even if it alone exceeds the limit.
   */
  slice(low: number, high: number, bytesMax: number): readonly Entry[] | 'compacted' {
    assert(low <= high && high <= this.lastIndex() + 1, 'a slice within the log', {
      low,
      high,
      lastIndex: this.lastIndex(),
    })
    if (low < this.firstIndex()) return 'compacted'
    if (low === high) return []
    const offset = this.#unstable.offset
    if (low >= offset) return limitSize(this.#unstable.slice(low, high), bytesMax)
    const stored = this.#storage.entries(low, Math.min(high, offset), bytesMax)
    if (stored === 'compacted') return 'compacted'
    assert(stored !== 'unavailable', 'stored entries are available', { low, offset })
    if (high <= offset || stored.length < offset - low) return stored
    return limitSize([...stored, ...this.#unstable.slice(offset, high)], bytesMax)
  }

  /** Returns the newest snapshot, even if it came from the leader and is not on disk yet. */
  snapshot(): Snapshot | 'unavailable' {
    return this.#unstable.snapshot ?? this.#storage.snapshot()
  }

  commitTo(index: number): void {
    if (index <= this.#committed) return
    assert(index <= this.lastIndex(), 'commit past the end: was the log damaged or lost?', {
      index,
      lastIndex: this.lastIndex(),
    })
    this.#committed = index
  }

  /**
   * Commits all entries up to `position`, provided that the log contains an entry with that index
   * and term. Returns whether the commit index advanced.
   */
  commitIfMatches(position: Position): boolean {
    if (position.index <= this.#committed || !this.matches(position)) return false
    this.commitTo(position.index)
    return true
  }

  /**
   * Returns the next committed entries for the application to apply. Returns fewer entries, or
   * none, if the application has a large backlog. Returns nothing while a snapshot is waiting to be
   * applied. If `allowUnstable` is true, the result can include entries that are not on this node's
   * disk yet.
   */
  nextCommittedEntries(allowUnstable: boolean): readonly Entry[] {
    if (!this.hasNextCommittedEntries(allowUnstable)) return []
    const entries = this.slice(
      this.#applying + 1,
      this.#appliableIndex(allowUnstable) + 1,
      this.#applyingBytesMax - this.#applyingBytes,
    )
    assert(entries !== 'compacted', 'entries are applied before they are compacted', {
      applying: this.#applying,
    })
    return entries
  }

  hasNextCommittedEntries(allowUnstable: boolean): boolean {
    if (this.#applyingPaused || this.#unstable.snapshot !== undefined) return false
    return this.#applying < this.#appliableIndex(allowUnstable)
  }

  /**
   * Records that the application has received entries up to `index`. `bytes` is the total size of
   * these entries.
   */
  acceptApplying(index: number, bytes: number, allowUnstable: boolean): void {
    assert(index <= this.#committed, 'only committed entries are applied', {
      index,
      committed: this.#committed,
    })
    this.#applying = index
    this.#applyingBytes += bytes
    // Pause the delivery of committed entries if the unapplied entries have reached the size limit.
    // Also pause if the next entry did not fit within that limit.
    this.#applyingPaused =
      this.#applyingBytes >= this.#applyingBytesMax || index < this.#appliableIndex(allowUnstable)
  }

  /**
   * Records that the application has applied all entries up to `index`. `bytes` is the total size
   * of the entries applied since the last call.
   */
  appliedTo(index: number, bytes: number): void {
    assert(this.#applied <= index && index <= this.#committed, 'applied only what is committed', {
      index,
      applied: this.#applied,
      committed: this.#committed,
    })
    this.#applied = index
    this.#applying = Math.max(this.#applying, index)
    // Reset the byte count to 0 once all delivered entries are applied. Subtracting `bytes` is not
    // enough, because entries that a snapshot superseded are never reported as applied.
    const isDone = this.#applied === this.#applying
    this.#applyingBytes = isDone ? 0 : Math.max(0, this.#applyingBytes - bytes)
    this.#applyingPaused = this.#applyingBytes >= this.#applyingBytesMax
  }

  restore(snapshot: Snapshot): void {
    this.#trace?.({
      kind: 'restore-started',
      snapshot: { term: snapshot.term, index: snapshot.index },
      commit: this.#committed,
      applied: this.#applied,
      applying: this.#applying,
      unstableOffset: this.#unstable.offset,
      unstableOffsetInProgress: this.#unstable.offsetInProgress,
      unstableCount: this.#unstable.count,
    })
    assert(snapshot.index > this.#committed, 'a snapshot that goes back', {
      index: snapshot.index,
      committed: this.#committed,
    })
    this.#committed = snapshot.index
    this.#unstable.restore(snapshot)
  }

  #appliableIndex(allowUnstable: boolean): number {
    return allowUnstable ? this.#committed : Math.min(this.#committed, this.#unstable.offset - 1)
  }
}
