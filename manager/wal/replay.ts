/**
 * Rebuilds a Raft member's state from the log files written by `wal.ts`. The log is a series of
 * batches, applied in order. A new entry replaces all earlier entries with the same or a higher
 * index. A local snapshot replaces the entries it covers. A snapshot from the leader replaces the
 * whole log.
 *
 * This file also detects damage that no single file reveals: missing segments, missing entries, and
 * entries that do not line up with the snapshot.
 */
import type { Disk } from '../../lib/disk.ts'
import { emptyHardState } from '../../proto/gen/raft.ts'
import type { Batch, SnapshotMeta } from '../../proto/gen/wal.ts'
import type { Entry, HardState } from '../raft/message.ts'
import { type DataKeys, newDamageError } from './seal.ts'
import {
  checkIdentity,
  listSegments,
  readBatches,
  readSegmentHead,
  type SegmentEnd,
  type SegmentHead,
  type WalIdentity,
} from './segment.ts'

export const NO_VOTE = 0

/** The information needed to decide whether a segment file can be removed. */
export type SegmentSummary = {
  readonly path: string
  readonly keyId: number
  /**
   * The highest entry index ever written to the segment, even if that entry was later overwritten.
   * 0 if the segment has no entries.
   */
  readonly lastIndex: number
}

export type Replayed = {
  readonly hardState: HardState
  readonly snapshot: SnapshotMeta | undefined
  /** All entries after the snapshot. */
  readonly entries: readonly Entry[]
  /**
   * All segment files in the log directory, oldest first. This includes leftover segments of a log
   * that `--force-new-cluster` replaced, although their contents are ignored.
   */
  readonly segments: readonly SegmentSummary[]
  /**
   * The log's newest segment file, and the position at which its valid records end. Undefined if
   * the log has no segments.
   */
  readonly last: { readonly head: SegmentHead; readonly end: SegmentEnd } | undefined
}

/**
 * Reads a member's state from its log directory without modifying any files. Throws if a file is
 * damaged or belongs to another member.
 */
export function replay(
  disk: Disk,
  directory: string,
  options: { readonly identity: WalIdentity; readonly keys: DataKeys },
): Replayed {
  const all = listHeads(disk, directory, options.keys)
  const firstAt = Math.max(0, all.findLastIndex(isReplacement))
  const heads = all.slice(firstAt)
  for (const head of heads) checkIdentity(head.path, head.metadata, options.identity)
  const state = new ReplayState()
  let last: Replayed['last']
  const segments = heads.map((head, i): SegmentSummary => {
    let lastIndex = 0
    state.enter(head, i === 0)
    const end = readBatches(disk, head, {
      nextFirstSequence: heads[i + 1]?.firstSequence,
      visit: (batch, offset) => {
        state.apply(batch, head.path, offset)
        lastIndex = Math.max(lastIndex, batch.entries.at(-1)?.index ?? 0)
      },
    })
    last = { head, end }
    return { path: head.path, keyId: head.cipher.keyId, lastIndex }
  })
  const voided = all.slice(0, firstAt).map(({ path, cipher }): SegmentSummary => {
    return { path, keyId: cipher.keyId, lastIndex: 0 }
  })
  return { ...state.finish(directory), segments: [...voided, ...segments], last }
}

/** Reads the header and the metadata of all segments, oldest first. */
export function listHeads(disk: Disk, directory: string, keys: DataKeys): readonly SegmentHead[] {
  return listSegments(disk, directory).map((path) => readSegmentHead(disk, path, keys))
}

/**
 * Returns true if this segment starts a new log. `--force-new-cluster` writes such a segment to
 * replace the node's previous log.
 */
export function isReplacement({ metadata }: SegmentHead): boolean {
  return metadata.replacesRaftId !== 0
}

class ReplayState {
  #hardState: HardState = emptyHardState
  #snapshot: SnapshotMeta | undefined
  /**
   * The contiguous log entries read so far. At the end, `finish` drops the entries that the
   * snapshot covers, and checks that no later entry is missing.
   */
  #entries: Entry[] = []

  /**
   * Starts replaying a segment, which is one file of the log. Each segment names the snapshot that
   * was current at its creation. Throws if that is not the last snapshot recorded in the earlier
   * segments.
   */
  enter(head: SegmentHead, isOldest: boolean): void {
    const { hardState, snapshot } = head.metadata
    if (isOldest) this.#snapshot = snapshot
    if (snapshot?.index !== this.#snapshot?.index) {
      const reason = `it continues from snapshot ${snapshot?.index}, not ${this.#snapshot?.index}`
      throw newDamageError(head.path, 0, reason)
    }
    this.#hardState = hardState ?? this.#hardState
  }

  apply(batch: Batch, file: string, offset: number): void {
    this.#hardState = batch.hardState ?? this.#hardState
    if (batch.snapshot !== undefined) this.#applySnapshot(batch.snapshot, batch.snapshotReplacesLog)
    const first = batch.entries[0]
    if (first === undefined) return
    const last = this.#entries.at(-1)
    if (last !== undefined && first.index > last.index + 1) {
      const reason = `entry ${first.index} follows entry ${last.index}`
      throw newDamageError(file, offset, reason)
    }
    const base = this.#entries[0]?.index ?? first.index
    this.#entries.length = Math.max(0, first.index - base)
    for (const entry of batch.entries) this.#entries.push(entry)
  }

  #applySnapshot(snapshot: SnapshotMeta, replacesLog: boolean): void {
    this.#snapshot = snapshot
    this.#entries = replacesLog ? [] : this.#entries.filter((entry) => entry.index > snapshot.index)
  }

  finish(directory: string): Pick<Replayed, 'hardState' | 'snapshot' | 'entries'> {
    const index = this.#snapshot?.index ?? 0
    // Drop the entries that the newest snapshot covers. Compaction might already have removed some
    // of those, but no later entry is allowed to be missing.
    const entries = this.#entries.filter((entry) => entry.index > index)
    const first = entries[0]
    if (first !== undefined && first.index !== index + 1) {
      const reason = `the entries ${index + 1} to ${first.index - 1} are missing`
      throw newDamageError(directory, 0, reason)
    }
    return {
      hardState: liftHardState(this.#hardState, this.#snapshot),
      snapshot: this.#snapshot,
      entries,
    }
  }
}

/**
 * Raises the commit index to at least the snapshot's index. Everything in a snapshot is committed,
 * even if a crash lost the commit index update.
 */
export function liftHardState(hardState: HardState, snapshot: SnapshotMeta | undefined): HardState {
  if (snapshot === undefined) return hardState
  const commit = Math.max(hardState.commit, snapshot.index)
  return hardState.term < snapshot.term
    ? { term: snapshot.term, vote: NO_VOTE, commit }
    : { ...hardState, commit }
}
