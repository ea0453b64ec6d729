/**
 * Replaces this node's Raft log with a new log that belongs to a new Raft id. `--force-new-cluster`
 * uses this to recover a cluster that has lost quorum. The caller derives the new log's initial
 * state from the old log, and changes the node's Raft id (see docs/contributing/log.md).
 *
 * The new snapshot is written first. Then the new log's first segment file is written to the same
 * directory, with the old Raft id in its metadata. Renaming that file to its final name switches
 * logs atomically: from then on, all older segments are ignored.
 */
import { type Disk, isDiskError } from '../../lib/disk.ts'
import type { SnapshotMeta } from '../../proto/gen/wal.ts'
import type { HardState } from '../raft/message.ts'
import { isReplacement, listHeads, replay } from './replay.ts'
import type { DataKeys } from './seal.ts'
import type { WalIdentity } from './segment.ts'
import { SnapshotWriter } from './snapshot-file.ts'
import { removeLeftovers, Wal, type WalOptions } from './wal.ts'

export type ReplacementState = {
  readonly hardState: HardState
  /**
   * The snapshot that the new log starts from. Its index must be higher than any entry index in the
   * log that is being replaced.
   */
  readonly snapshot: SnapshotMeta
  readonly chunks: Iterable<Uint8Array>
}

/**
 * Replaces the log in `directory` with a log for the new member `options.identity`. The old log
 * must not be open. Throws the same errors as `openWal`. On a full disk, throws
 * `resource-exhausted` and leaves the old log unchanged.
 */
export function replaceLog(
  disk: Disk,
  directory: string,
  options: WalOptions & { readonly replaces: WalIdentity },
  state: ReplacementState,
): void {
  const { replaces, keys } = options
  const { hardState, snapshot } = state
  removeLeftovers(disk, directory)
  const replayed = replay(disk, directory, { identity: replaces, keys })
  const writer = new SnapshotWriter(disk, directory, { ...options, meta: snapshot })
  try {
    for (const chunk of state.chunks) writer.write(chunk)
    writer.finish()
  } catch (error) {
    if (isDiskError(error, 'enospc')) writer.abort()
    throw error
  }
  const begun = { ...replayed, hardState, snapshot, entries: [] }
  new Wal(disk, directory, options, begun, replaces.raftId).compact(snapshot.index)
}

/**
 * Checks if `--force-new-cluster` has replaced this node's log. `options.raftId` is the node's old
 * Raft id. Returns the new Raft id, or undefined if the log was not replaced.
 */
export function findReplacement(
  disk: Disk,
  directory: string,
  options: { readonly keys: DataKeys; readonly raftId: number },
): number | undefined {
  const metadata = listHeads(disk, directory, options.keys).findLast(isReplacement)?.metadata
  return metadata?.replacesRaftId === options.raftId ? metadata.raftId : undefined
}
