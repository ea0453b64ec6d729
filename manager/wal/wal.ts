/**
 * The write-ahead log of one Raft member. It stores the member's term, vote and commit index, the
 * log entries and the snapshots. The log consists of several files, called segments. This file
 * decides when a new segment starts, when data is synced, and which files can be removed.
 * `replay.ts` reads the log. `segment.ts`, `record.ts`, `seal.ts` and `snapshot-file.ts` define the
 * file formats, and docs/contributing/log.md explains the reasons for them.
 *
 * Invariant: at most one record has been written and not synced, and it is the last record of the
 * last segment. So a crash can leave only this record incomplete, and invalid bytes anywhere else
 * are damage.
 */
import { assert, defined } from '../../lib/assert.ts'
import { type Disk, isDiskError } from '../../lib/disk.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Random } from '../../lib/random.ts'
import { encodeBatch, encodeSegmentMetadata, type SnapshotMeta } from '../../proto/gen/wal.ts'
import type { Entry, HardState } from '../raft/message.ts'
import { checkMark, MarkWriter } from './mark.ts'
import { encodeRecord, recordBytes } from './record.ts'
import { liftHardState, NO_VOTE, type Replayed, replay, type SegmentSummary } from './replay.ts'
import { type DataKeys, newDamageError, newFileStart } from './seal.ts'
import { formatSegmentName, HEAD_BYTES_MAX, SegmentWriter, type WalIdentity } from './segment.ts'
import {
  checkSnapshotFile,
  formatSnapshotName,
  listSnapshots,
  readSnapshotFile,
  SnapshotWriter,
} from './snapshot-file.ts'

const SEGMENT_BYTES_DEFAULT: number = 16 * 1024 * 1024
const OLD_SNAPSHOTS_MIN = 1
/**
 * The next segment file is preallocated by writing this many zero bytes at a time. Each write takes
 * a few milliseconds on a slow disk.
 */
const SLICE_BYTES = 1024 * 1024
/**
 * The log's next segment file is filled with zeros in advance. Until the log uses that file, it has
 * this temporary name.
 */
const SPARE_NAME = 'spare.tmp'

export type WalOptions = {
  /**
   * The cluster and the Raft member that the log belongs to. Opening the log fails if its files
   * name another cluster or member.
   */
  readonly identity: WalIdentity
  readonly keys: DataKeys
  /** The source of the random salts used to derive each file's encryption key. */
  readonly random: Random
  /** The size of a segment file. A segment is larger only if a single batch needs more space. */
  readonly segmentBytes?: number
  /**
   * The path of the optional mark file, which identifies the last durable log record (`mark.ts`).
   * If the log ends before that record, data was lost, for example by restoring an older copy of
   * the log directory. The path must be in an existing directory outside the log directory.
   */
  readonly mark?: string
}

export type OpenedWal = {
  readonly wal: Wal
  readonly hardState: HardState
  /** The newest snapshot. Its data can be read with `wal.readSnapshot()`. */
  readonly snapshot: SnapshotMeta | undefined
  /** All log entries after the newest snapshot. */
  readonly entries: readonly Entry[]
  /**
   * The location of a torn record that was dropped. No data was lost, because the record was never
   * acknowledged.
   */
  readonly torn: { readonly file: string; readonly offset: number } | undefined
}

export type WalBatch = {
  /** The new term, vote and commit index. Undefined if they have not changed. */
  readonly hardState?: HardState | undefined
  /** The entries to append. They replace all existing entries with the same or a higher index. */
  readonly entries?: readonly Entry[]
  /**
   * A new snapshot to record in the log. Its file must already be complete. If this batch also has
   * entries, they follow the snapshot.
   */
  readonly snapshot?: SnapshotMeta | undefined
  /**
   * Whether the snapshot replaces the whole log. This is true for snapshots from the leader, and
   * false for snapshots of this member's own state.
   */
  readonly snapshotReplacesLog?: boolean
}

/**
 * Opens or creates the log in `directory`. After a crash, all synced batches are recovered, and
 * possibly the last unsynced one. Every open starts a new segment, so old ones are never appended
 * to. Throws if:
 * - The files belong to another member (`failed-precondition`).
 * - The files are damaged or were replaced with an older copy (`data-loss`).
 * - The disk is full.
 */
export function openWal(disk: Disk, directory: string, options: WalOptions): OpenedWal {
  makeDirectory(disk, directory)
  removeLeftovers(disk, directory)
  const replayed = replay(disk, directory, options)
  const { hardState, entries, snapshot, last } = replayed
  if (snapshot !== undefined) checkSnapshotFile(disk, directory, { ...options, meta: snapshot })
  if (last === undefined) refuseOrphans(disk, directory)
  if (options.mark !== undefined) {
    const file = last?.head.path ?? directory
    const sequence = (last?.end.nextSequence ?? 1) - 1
    const { raftId } = options.identity
    checkMark(disk, options.mark, { raftId, sequence, file, offset: last?.end.offset ?? 0 })
  }
  const wal = new Wal(disk, directory, options, replayed)
  const torn = last?.end.isTorn ? { file: last.head.path, offset: last.end.offset } : undefined
  return { wal, hardState, snapshot, entries, torn }
}

export class Wal {
  readonly #disk: Disk
  readonly #directory: string
  readonly #options: WalOptions
  #keys: DataKeys
  /** All segments, oldest first. New records are written to the last one. */
  #segments: SegmentSummary[]
  #writer: SegmentWriter
  /** The number to use in the next segment's file name. */
  #number: number
  #sequence: number
  #hardState: HardState
  #snapshot: SnapshotMeta | undefined
  /** The index of the last entry, or the snapshot's index if no entries follow it. */
  #lastIndex: number
  /** Whether the last record has been written but not synced yet. */
  #isDirty = false
  /** True if the commit index is not on disk yet. The next log record will include it. */
  #isCommitDeferred = false
  /**
   * The old Raft id if `--force-new-cluster` is replacing the log, or else 0. It is written to the
   * next segment file only, and marks all earlier segments as obsolete.
   */
  #replacesRaftId: number
  readonly #mark: MarkWriter | undefined
  /**
   * How many bytes of the next segment file have been zero-filled and synced. Undefined if the file
   * does not exist yet.
   */
  #spareBytes: number | undefined
  /** The first error other than a full disk. Once it is set, the log is permanently stopped. */
  #failure: unknown

  /**
   * Only `openWal` and `replaceLog` call this constructor. `replacesRaftId` is the old Raft id
   * during `--force-new-cluster`.
   */
  constructor(
    disk: Disk,
    directory: string,
    options: WalOptions,
    replayed: Replayed,
    replacesRaftId?: number,
  ) {
    this.#disk = disk
    this.#directory = directory
    this.#options = options
    const { mark, identity } = options
    if (mark !== undefined) this.#mark = new MarkWriter(disk, mark, identity.raftId)
    this.#keys = options.keys
    this.#hardState = replayed.hardState
    this.#snapshot = replayed.snapshot
    this.#lastIndex = replayed.entries.at(-1)?.index ?? replayed.snapshot?.index ?? 0
    const last = replayed.last
    // Every daemon start creates a segment. Overwrite the last segment if it has no batches, so
    // that a restart loop cannot fill the disk with empty segments.
    const isReplaced = last !== undefined && last.end.nextSequence === last.head.firstSequence + 1
    // When overwriting the empty last segment, keep its `replacesRaftId`. Without that field,
    // segments from before `--force-new-cluster` would be read again at startup.
    const inherited = isReplaced ? last.head.metadata.replacesRaftId : 0
    this.#replacesRaftId = replacesRaftId ?? inherited
    this.#segments = replayed.segments.slice(0, isReplaced ? -1 : undefined)
    this.#number = (last?.head.metadata.number ?? 0) + (isReplaced ? 0 : 1)
    this.#sequence = (isReplaced ? last?.head.firstSequence : last?.end.nextSequence) ?? 1
    if (last === undefined || isReplaced) {
      this.#writer = this.#beginSegment(0)
      return
    }
    const { path } = last.head
    const { lastAt, offset } = last.end
    // If the process was killed or a sync failed, the last record may exist only in the page cache.
    // The kernel may even have marked its pages clean, so a sync alone could skip them. Rewrite the
    // record before syncing.
    disk.write(path, lastAt, disk.read(path, lastAt, offset - lastAt))
    disk.sync(path)
    this.#writer = this.#beginSegment(0)
    // Truncate the old segment to remove any torn write. Do this last: the new segment records
    // where the old one ends, so recovery can detect a truncation that removed too much.
    disk.truncate(path, offset)
  }

  /** The newest valid snapshot. A snapshot is valid only if a record in the log refers to it. */
  get snapshot(): SnapshotMeta | undefined {
    return this.#snapshot
  }

  get lastIndex(): number {
    return this.#lastIndex
  }

  /** Whether an error has permanently stopped the log. If so, the node must exit. */
  get isStopped(): boolean {
    return this.#failure !== undefined
  }

  /**
   * Writes a batch atomically, after syncing any earlier batch. The new batch is durable only after
   * `sync`. A batch that changes only the commit index is not written, because losing that index is
   * harmless. The index is saved with the next batch.
   *
   * On a full disk, throws `resource-exhausted` and changes nothing, so the caller can retry. Any
   * other error stops the log permanently.
   */
  append(batch: WalBatch): void {
    const { hardState = this.#hardState, entries = [], snapshot } = batch
    this.#refuseIfStopped()
    this.#checkBatch(batch, hardState, entries)
    if (entries.length === 0 && snapshot === undefined && this.#isSameVote(hardState)) {
      this.#isCommitDeferred ||= hardState.commit !== this.#hardState.commit
      this.#hardState = hardState
      return
    }
    this.sync()
    const isChanged = batch.hardState !== undefined || this.#isCommitDeferred
    const plaintext = encodeBatch({
      hardState: isChanged ? hardState : undefined,
      entries,
      snapshot,
      snapshotReplacesLog: batch.snapshotReplacesLog ?? false,
    })
    if (!this.#writer.hasRoomFor(plaintext.length)) {
      this.#writer = this.#beginSegment(plaintext.length)
    }
    const record = { type: 'batch', sequence: this.#sequence, plaintext } as const
    this.#run(() => this.#writer.append(record))
    this.#isDirty = true
    this.#isCommitDeferred = false
    this.#sequence += 1
    this.#noteWritten(batch, hardState)
  }

  /** Makes all appended batches durable. If this fails, the log stops and the node must exit. */
  sync(): void {
    this.#refuseIfStopped()
    if (!this.#isDirty) return
    this.#run(() => {
      this.#disk.sync(this.#writer.path)
      this.#mark?.move(this.#sequence - 1)
    })
    this.#isDirty = false
  }

  /**
   * Once the current segment is half full, each call preallocates a part of the next one. Returns
   * false if there is nothing to do. Call this method when idle, so that `append` need not wait for
   * a new segment. A full disk is then also reported early (`resource-exhausted`).
   */
  prepare(): boolean {
    this.#refuseIfStopped()
    const segmentBytes = this.#options.segmentBytes ?? SEGMENT_BYTES_DEFAULT
    if (this.#writer.usedBytes < segmentBytes / 2) return false
    return this.#fillSpare(segmentBytes)
  }

  /**
   * Creates a snapshot file. The caller must `write` the data, call `finish`, and then append a
   * batch that refers to the snapshot. On a full disk, the caller must call `abort`, and the log
   * continues without the snapshot. After any other disk error, the node must exit. Throws if a
   * snapshot with the same index and term is already being written.
   */
  newSnapshot(meta: SnapshotMeta): SnapshotWriter {
    this.#refuseIfStopped()
    const options = { ...this.#options, keys: this.#keys, meta }
    return new SnapshotWriter(this.#disk, this.#directory, options)
  }

  /**
   * Writes a snapshot to a new file, records it in the log, and syncs both. On error, the snapshot
   * does not take effect.
   */
  saveSnapshot(
    meta: SnapshotMeta,
    chunks: Iterable<Uint8Array>,
    batch: Omit<WalBatch, 'snapshot'> = {},
  ): void {
    const writer = this.newSnapshot(meta)
    try {
      for (const chunk of chunks) writer.write(chunk)
      writer.finish()
    } catch (error) {
      if (isDiskError(error, 'eio')) throw this.#stop(error)
      writer.abort()
      throw error
    }
    this.append({ ...batch, snapshot: meta })
    this.sync()
  }

  /**
   * Returns the data of the newest valid snapshot in chunks. Each chunk is checked when it is read.
   */
  readSnapshot(): Generator<Uint8Array, void, undefined> {
    const meta = this.#snapshot
    assert(meta !== undefined, 'there is a snapshot to read')
    const { identity } = this.#options
    return readSnapshotFile(this.#disk, this.#directory, { meta, identity, keys: this.#keys })
  }

  /**
   * Removes a segment file if all of its entries are at or below `index` and are covered by the
   * newest snapshot.
   *
   * Also removes old snapshot files. It keeps the newest snapshot and `oldSnapshots` older ones (at
   * least one). If a removed snapshot was being sent to a follower, the transfer fails with
   * `not-found` and restarts with a newer snapshot.
   */
  compact(index: number, oldSnapshots = 0): void {
    this.sync()
    const limit = Math.min(index, this.#snapshot?.index ?? 0)
    for (const { path, lastIndex } of this.#segments.slice(0, -1)) {
      if (lastIndex > limit) break
      this.#run(() => {
        this.#disk.remove(path)
        // The directory is synced after each removal, so that the segments disappear in order.
        // After a crash, a gap between segments would look like damage.
        this.#disk.syncDirectory(this.#directory)
      })
      this.#segments.shift()
    }
    this.#run(() => this.#removeSnapshots(Math.max(OLD_SNAPSHOTS_MIN, oldSnapshots)))
  }

  /**
   * Replaces the data keys, and starts a new segment that is encrypted with the new current key.
   */
  setKeys(keys: DataKeys): void {
    this.sync()
    this.#keys = keys
    this.#writer = this.#beginSegment(0)
  }

  /**
   * Returns the ids of the data keys needed to read the log after a restart, in ascending order.
   */
  listKeyIds(): readonly number[] {
    const ids = new Set(this.#segments.map((segment) => segment.keyId))
    const { identity } = this.#options
    const meta = this.#snapshot
    if (meta !== undefined) {
      ids.add(checkSnapshotFile(this.#disk, this.#directory, { meta, identity, keys: this.#keys }))
    }
    return [...ids].sort((left, right) => left - right)
  }

  /**
   * Starts a new segment with room for a record of the given size, and syncs its header and
   * metadata.
   */
  #beginSegment(plaintextBytes: number): SegmentWriter {
    assert(!this.#isDirty, 'a segment is safe before the next one is begun')
    const segmentBytes = this.#options.segmentBytes ?? SEGMENT_BYTES_DEFAULT
    const sizeBytes = Math.max(segmentBytes, HEAD_BYTES_MAX + recordBytes(plaintextBytes))
    while (this.#fillSpare(sizeBytes));
    this.#isCommitDeferred = false
    return this.#run(() => this.#finishSpare())
  }

  /**
   * Preallocates another part of the next segment file by appending zeros. Returns false if the
   * file has already reached `sizeBytes`.
   */
  #fillSpare(sizeBytes: number): boolean {
    const at = this.#spareBytes ?? 0
    if (at >= sizeBytes) return false
    const path = `${this.#directory}/${SPARE_NAME}`
    const length = Math.min(SLICE_BYTES, sizeBytes - at)
    try {
      if (at === 0) this.#disk.create(path, length)
      else this.#disk.write(path, at, new Uint8Array(length))
      this.#disk.sync(path)
    } catch (error) {
      if (!isDiskError(error, 'enospc')) throw this.#stop(error)
      this.#spareBytes = undefined
      this.#run(() => removeIfPresent(this.#disk, this.#directory, SPARE_NAME))
      throw error
    }
    this.#spareBytes = at + length
    return true
  }

  /**
   * Completes the new segment file: writes its header and its metadata, syncs the file, and gives
   * it its final name.
   */
  #finishSpare(): SegmentWriter {
    const spare = `${this.#directory}/${SPARE_NAME}`
    const path = `${this.#directory}/${formatSegmentName(this.#number)}`
    const { header, cipher } = newFileStart('segment', this.#keys, this.#options.random)
    const metadata = {
      ...this.#options.identity,
      number: this.#number,
      sizeBytes: defined(this.#spareBytes, 'the spare file exists'),
      hardState: this.#hardState,
      snapshot: this.#snapshot,
      replacesRaftId: this.#replacesRaftId,
    }
    const plaintext = encodeSegmentMetadata(metadata)
    const first = { type: 'metadata', sequence: this.#sequence, plaintext } as const
    const record = encodeRecord(first, cipher)
    const batchesAt = header.length + record.length
    assert(batchesAt <= HEAD_BYTES_MAX, 'the head of a segment is small', { batchesAt })
    this.#disk.write(spare, 0, header)
    this.#disk.write(spare, header.length, record)
    this.#disk.sync(spare)
    this.#disk.rename(spare, path)
    this.#disk.syncDirectory(this.#directory)

    this.#mark?.move(this.#sequence)
    this.#mark?.sync()
    this.#replacesRaftId = 0
    const firstSequence = this.#sequence
    this.#segments.push({ path, keyId: cipher.keyId, lastIndex: 0 })
    this.#spareBytes = undefined
    this.#number += 1
    this.#sequence += 1
    return new SegmentWriter(this.#disk, { path, cipher, metadata, firstSequence, batchesAt })
  }

  /**
   * Asserts invariants that a correct Raft core never violates, for example that terms never
   * decrease.
   */
  #checkBatch(batch: WalBatch, hardState: HardState, entries: readonly Entry[]): void {
    const { snapshot, snapshotReplacesLog = false } = batch
    const before = this.#hardState
    assert(hardState.term >= before.term, 'terms do not go back', { term: hardState.term })
    const isVoteKept = hardState.vote === before.vote || before.vote === NO_VOTE
    assert(hardState.term > before.term || isVoteKept, 'one vote a term', { vote: hardState.vote })
    assert(hardState.commit >= before.commit, 'commit goes on', { commit: hardState.commit })
    if (snapshot !== undefined) {
      const { index } = snapshot
      assert(index > (this.#snapshot?.index ?? 0), 'snapshots go on', { index })
      assert(snapshotReplacesLog || index <= this.#lastIndex, 'a snapshot of the log', { index })
      const names = listSnapshots(this.#disk, this.#directory)
      assert(names.includes(formatSnapshotName(snapshot)), 'the snapshot is finished', { index })
    }
    const base = (snapshot ?? this.#snapshot)?.index ?? 0
    const lastIndex = snapshot !== undefined && snapshotReplacesLog ? base : this.#lastIndex
    const first = entries[0]?.index ?? lastIndex + 1
    const facts = { first, base, lastIndex }
    assert(first > base && first <= lastIndex + 1, 'entries join the log', facts)
    entries.forEach((entry, i) => {
      assert(entry.index === first + i, 'entries have no gap', { index: entry.index })
    })
    const end = entries.at(-1)?.index ?? lastIndex
    assert(hardState.commit <= end, 'what is committed is in the log', { ...hardState, end })
  }

  #isSameVote({ term, vote }: HardState): boolean {
    return term === this.#hardState.term && vote === this.#hardState.vote
  }

  #noteWritten(batch: WalBatch, hardState: HardState): void {
    this.#snapshot = batch.snapshot ?? this.#snapshot
    this.#hardState = liftHardState(hardState, this.#snapshot)
    if (batch.snapshot !== undefined && batch.snapshotReplacesLog) {
      this.#lastIndex = batch.snapshot.index
    }
    const index = batch.entries?.at(-1)?.index
    if (index === undefined) return
    this.#lastIndex = index
    const segment = defined(this.#segments.pop(), 'a segment is open for writing')
    this.#segments.push({ ...segment, lastIndex: Math.max(segment.lastIndex, index) })
  }

  /**
   * Removes old snapshot files. The newest valid snapshot and the `oldCount` snapshots before it
   * are kept.
   */
  #removeSnapshots(oldCount: number): void {
    const meta = this.#snapshot
    if (meta === undefined) return
    const names = listSnapshots(this.#disk, this.#directory)
    const recordedAt = names.indexOf(formatSnapshotName(meta))
    const removed = names.slice(0, Math.max(0, recordedAt - oldCount))
    for (const name of removed) this.#disk.remove(`${this.#directory}/${name}`)
    if (removed.length > 0) this.#disk.syncDirectory(this.#directory)
  }

  /**
   * Runs a disk operation. A failure leaves the file in an unknown state, so later writes throw.
   */
  #run<T>(operation: () => T): T {
    try {
      return operation()
    } catch (error) {
      throw this.#stop(error)
    }
  }

  /**
   * Stops the log permanently and returns the error to throw. A SwarmError gets the log's path
   * added to its message, and other errors are returned unchanged.
   */
  #stop(cause: unknown): unknown {
    this.#failure = cause
    if (!(cause instanceof SwarmError)) return cause
    const message = `the log in "${this.#directory}" stopped: ${cause.message}`
    const facts = { ...cause.facts, stopped: true }
    this.#failure = new SwarmError(cause.code, message, { cause, facts })
    return this.#failure
  }

  #refuseIfStopped(): void {
    if (this.#failure !== undefined) throw this.#failure
  }
}

/**
 * Creates the directory of the log. The parent directory is synced, so that the new directory is
 * not lost in a crash.
 */
function makeDirectory(disk: Disk, directory: string): void {
  disk.makeDirectory(directory)
  disk.syncDirectory(directory.slice(0, Math.max(0, directory.lastIndexOf('/'))))
}

/** Removes all unfinished files from the log's directory. */
export function removeLeftovers(disk: Disk, directory: string): void {
  const names = disk.list(directory).filter((name) => name.endsWith('.tmp'))
  for (const name of names) disk.remove(`${directory}/${name}`)
}

function removeIfPresent(disk: Disk, directory: string, name: string): void {
  if (disk.list(directory).includes(name)) disk.remove(`${directory}/${name}`)
}

/**
 * Throws if the directory contains a snapshot. Call this function only if the directory has no log
 * segments. A snapshot without segments means that the directory is damaged, not new.
 */
function refuseOrphans(disk: Disk, directory: string): void {
  const name = listSnapshots(disk, directory)[0]
  if (name === undefined) return
  throw newDamageError(`${directory}/${name}`, 0, 'there is a snapshot, but no segment of the log')
}
