/**
 * Performs the disk operations of `force-new-cluster`, which creates a new Raft group with only
 * this manager (docs/disasters.md). It builds a new log from the old one, and then swaps the two
 * atomically. `manager/force-new-cluster.ts` decides what the new log contains.
 *
 * A crash before the swap leaves the old group intact. A crash right after the swap leaves the new
 * log in place, but the old Raft id in `identity/`. `findForcedGroup` detects this mismatch at the
 * next start.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { SwarmError } from '../../lib/errors.ts'
import { systemRandom } from '../../lib/io/random.ts'
import type { Log } from '../../lib/log.ts'
import { loadSnapshot } from '../../manager/consensus/persist.ts'
import { planNewGroup } from '../../manager/force-new-cluster.ts'
import { newRaftId } from '../../manager/member-join.ts'
import { findReplacement, replaceLog } from '../../manager/wal/replacement.ts'
import type { DataKeys } from '../../manager/wal/seal.ts'
import { openWal } from '../../manager/wal/wal.ts'
import type { Member } from '../../proto/gen/types.ts'
import { LOG_MARK } from '../identity/identity.ts'
import { NodeDisk } from '../io/disk.ts'
import { LOG_FOLDER } from '../io/log-folder.ts'
import { findDamage } from '../manager/log-damage.ts'

export type OldMember = {
  readonly stateDirectory: string
  readonly clusterId: string
  readonly raftId: number
  readonly keys: DataKeys
}

/**
 * Identifies the owner of a Raft log: the member's Raft id, and the epoch (generation number) of
 * its group. Each `force-new-cluster` increases the epoch.
 */
export type ForcedGroup = { readonly raftId: number; readonly epoch: number }

/**
 * Replaces the manager's Raft log with a new one in which this manager is the only member.
 * `options.member` supplies the manager's addresses. The caller must have closed the old log.
 */
export function forceNewGroup(
  old: OldMember,
  options: { readonly member: Omit<Member, 'raftId'>; readonly wallMs: number; readonly log: Log },
): ForcedGroup {
  const { clusterId, raftId, keys } = old
  using disk = new NodeDisk(old.stateDirectory)
  const replaces = { clusterId, raftId }
  const log = { keys, random: systemRandom, mark: LOG_MARK }
  const opened = openWal(disk, LOG_FOLDER, { ...log, identity: replaces })
  const snapshot = loadSnapshot(opened)
  if (snapshot === undefined)
    throw new SwarmError(
      'failed-precondition',
      'this manager has no swarm data yet: use force-new-cluster on a manager that has caught up',
    )
  const member = { raftId: newRaftId({ members: [], random: systemRandom }), ...options.member }
  const { hardState, entries } = opened
  const group = planNewGroup({ hardState, entries, snapshot }, member, options.wallMs, systemRandom)
  replaceLog(
    disk,
    LOG_FOLDER,
    { ...log, identity: { clusterId, raftId: member.raftId }, replaces },
    { hardState: group.hardState, snapshot: group.snapshot, chunks: [group.snapshot.data] },
  )
  const { index } = group.snapshot
  const { epoch, uncommitted } = group
  options.log.warn({ index, epoch, uncommitted }, 'this manager is now the only manager')
  return { raftId: member.raftId, epoch }
}

/**
 * Detects a `force-new-cluster` that crashed after replacing the Raft log. Returns the new Raft id
 * that the command gave this manager, or undefined if there was no such crash.
 */
export function findForcedGroup(old: OldMember): number | undefined {
  const { stateDirectory, keys, raftId } = old
  if (!existsSync(join(stateDirectory, LOG_FOLDER))) return undefined
  using disk = new NodeDisk(stateDirectory)
  try {
    return findReplacement(disk, LOG_FOLDER, { keys, raftId })
  } catch (error) {
    throw (error instanceof Error ? findDamage(error, stateDirectory) : undefined) ?? error
  }
}
