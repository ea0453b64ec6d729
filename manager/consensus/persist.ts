/**
 * Writes data to the log on disk when the consensus state machine requests it with a `Persist`
 * object. Both the consensus thread and the simulator use this file. Requests that are waiting at
 * the same time are combined into one write and one sync. A snapshot is written separately.
 */
import { joinBytes } from '../../lib/bytes.ts'
import { isDiskError } from '../../lib/disk.ts'
import type { Entry, HardState, Snapshot } from '../raft/message.ts'
import type { OpenedWal, Wal } from '../wal/wal.ts'
import type { Persist } from './consensus-interface.ts'

/** A snapshot is written to its file in pieces of this size. */
const CHUNK_BYTES = 256 * 1024

/**
 * Writes the data of `Persist` requests to the log. The disk may be full for a while, so this class
 * keeps each request until its data is safely on disk (see docs/log.md).
 */
export class Persister {
  readonly #wal: Wal
  /** The `Persist` requests whose data is not safely on disk yet, in order. */
  #waiting: Persist[] = []
  #isFull = false

  constructor(wal: Wal) {
    this.#wal = wal
  }

  /**
   * Whether the last call of `run` could not write all data because the disk was full. The next
   * call tries to write the remaining data.
   */
  get isFull(): boolean {
    return this.#isFull
  }

  add(effects: readonly Persist[]): void {
    this.#waiting.push(...effects)
  }

  /**
   * Writes the data of all waiting requests to the log. Returns the sequence number of the last
   * request whose data is now safely on disk, or undefined if there is none. If the disk is full,
   * the remaining data waits for the next call. Other errors are thrown.
   */
  run(): number | undefined {
    const effects = this.#waiting
    let durable: number | undefined
    this.#isFull = false
    try {
      persistAll(this.#wal, effects, (sequence) => {
        durable = sequence
      })
    } catch (error) {
      if (!isDiskError(error, 'enospc') || this.#wal.isStopped) throw error
      this.#isFull = true
    }
    const isWaiting = (effect: Persist): boolean => effect.sequence > (durable ?? 0)
    this.#waiting = effects.filter(isWaiting)
    return durable
  }
}

/**
 * Writes the data of all requests to the log in order, and returns the sequence number of the last
 * request. After each write, the function calls `onDurable` with the sequence number of the last
 * request whose data is safely on disk.
 *
 * The function throws an error if a write fails. If the reason is a full disk and the log has not
 * stopped (`Wal.isStopped`), the caller can try the remaining requests again. In all other cases
 * the node must end.
 */
export function persistAll(
  wal: Wal,
  effects: readonly Persist[],
  onDurable: (sequence: number) => void = () => undefined,
): number {
  let sequence = 0
  let batch: { hardState: HardState | undefined; entries: readonly Entry[]; mustSync: boolean } =
    newBatch()
  const flush = (): void => {
    if (batch.hardState !== undefined || batch.entries.length > 0) {
      wal.append({ hardState: batch.hardState, entries: batch.entries })
      if (batch.mustSync) wal.sync()
    }
    batch = newBatch()
    if (sequence > 0) onDurable(sequence)
  }
  for (const effect of effects) {
    if (effect.snapshot !== undefined) {
      flush()
      wal.saveSnapshot(metaOf(effect.snapshot), chunksOf(effect.snapshot.data), {
        hardState: effect.hardState,
        entries: effect.entries,
        snapshotReplacesLog: true,
      })
    } else if (effect.compaction !== undefined) {
      flush()
      compact(wal, effect.compaction)
    } else {
      batch = {
        hardState: effect.hardState ?? batch.hardState,
        entries: joinEntries(batch.entries, effect.entries),
        mustSync: batch.mustSync || effect.mustSync,
      }
    }
    sequence = effect.sequence
    // A snapshot is reported as durable immediately, before the next requests are written. If the
    // next write finds the disk full, all unreported requests are retried, and the snapshot would
    // be written twice.
    const isAlone = effect.snapshot !== undefined || effect.compaction !== undefined
    if (isAlone) onDurable(sequence)
  }
  flush()
  return sequence
}

/** Returns the newest snapshot of an opened log with its data, or undefined if there is none. */
export function loadSnapshot(opened: OpenedWal): Snapshot | undefined {
  if (opened.snapshot === undefined) return undefined
  const data = joinBytes([...opened.wal.readSnapshot()])
  const { index, term, confState } = opened.snapshot
  return { index, term, confState, data }
}

/**
 * Writes a snapshot of this member's own state and truncates the log. If the disk is full, the
 * function does nothing. This is harmless, because the log only stays longer than necessary.
 */
function compact(wal: Wal, compaction: NonNullable<Persist['compaction']>): void {
  const { snapshot, compactIndex, oldSnapshots } = compaction
  try {
    wal.saveSnapshot(metaOf(snapshot), chunksOf(snapshot.data))
  } catch (error) {
    if (isDiskError(error, 'enospc')) return
    throw error
  }
  wal.compact(compactIndex, oldSnapshots)
}

function metaOf(snapshot: Snapshot): Pick<Snapshot, 'index' | 'term' | 'confState'> {
  return { index: snapshot.index, term: snapshot.term, confState: snapshot.confState }
}

function* chunksOf(bytes: Uint8Array): Generator<Uint8Array, void, undefined> {
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES) yield bytes.subarray(at, at + CHUNK_BYTES)
}

/**
 * Appends the log entries in `later` to those in `earlier`. Entries in `earlier` are dropped first
 * if their index is equal to or higher than the first index in `later`, because `later` replaces
 * them.
 */
function joinEntries(earlier: readonly Entry[], later: readonly Entry[]): readonly Entry[] {
  const first = later[0]
  if (first === undefined) return earlier
  return [...earlier.filter((entry) => entry.index < first.index), ...later]
}

function newBatch(): {
  hardState: HardState | undefined
  entries: readonly Entry[]
  mustSync: boolean
} {
  return { hardState: undefined, entries: [], mustSync: false }
}
