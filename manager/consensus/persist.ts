/**
 * Performs the log writes that the consensus state machine requests with `Persist` objects. Both
 * the consensus thread and the simulator use this file. Pending requests are batched into one write
 * and one sync. Snapshots are written separately.
 */
import { joinBytes } from '../../lib/bytes.ts'
import { isDiskError } from '../../lib/disk.ts'
import type { Entry, HardState, Snapshot } from '../raft/message.ts'
import type { OpenedWal, Wal } from '../wal/wal.ts'
import type { Persist } from './consensus-interface.ts'

const CHUNK_BYTES = 256 * 1024

/**
 * Writes `Persist` requests to the log. If the disk is full, the requests stay queued in memory and
 * are retried (see docs/contributing/log.md).
 */
export class Persister {
  readonly #wal: Wal
  /** The queue of `Persist` requests whose data is not durable yet. */
  #waiting: Persist[] = []
  #isFull = false

  constructor(wal: Wal) {
    this.#wal = wal
  }

  /**
   * Whether the last call to `run` stopped early because the disk was full. The next call retries
   * the remaining data.
   */
  get isFull(): boolean {
    return this.#isFull
  }

  add(effects: readonly Persist[]): void {
    this.#waiting.push(...effects)
  }

  /**
   * Writes the queued `Persist` requests to the log. Returns the sequence number of the last
   * request that became durable, or undefined if none did. If the disk is full, the unwritten
   * requests stay queued for the next call. Other errors are thrown.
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
 * Performs the disk writes in `effects` in order. The writes arrive numbered in ascending order.
 * Whenever writes become durable, calls `onDurable` with the highest durable number. Returns the
 * last write's number.
 *
 * Throws if a write fails. If the disk is full but the log is still usable (`Wal.isStopped` is
 * false), the caller can retry the remaining writes. After any other failure, the process must
 * exit.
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
    // Report the snapshot as durable right away. Otherwise, if the next write failed on a full
    // disk, the caller's retry would write the snapshot again.
    const isAlone = effect.snapshot !== undefined || effect.compaction !== undefined
    if (isAlone) onDurable(sequence)
  }
  flush()
  return sequence
}

/**
 * Reads the log's newest snapshot, including the snapshot's data. Returns undefined if the log has
 * no snapshot.
 */
export function loadSnapshot(opened: OpenedWal): Snapshot | undefined {
  if (opened.snapshot === undefined) return undefined
  const data = joinBytes([...opened.wal.readSnapshot()])
  const { index, term, confState } = opened.snapshot
  return { index, term, confState, data }
}

/**
 * Writes a snapshot of this member's own state and truncates the log. Does nothing if the disk is
 * full, which is harmless because the log just stays longer than necessary.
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
 * Joins two lists of log entries. The second list overwrites the first, starting at the second
 * list's first index.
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
