/**
 * Creates a new Raft group from one surviving manager's log after the quorum is permanently lost
 * (see docs/disasters.md). Nodes, services and tasks are preserved. The new group also keeps log
 * entries that are not known to be committed, because a client may already have seen them succeed.
 *
 * The new group has a higher term and a new Raft id, so it ignores messages from the old members.
 * The cluster also gets a higher epoch, so agents accept the new group even if they have seen a
 * higher log index. `replaceLog` in `manager/wal` writes the result to disk.
 */
import { joinBytes } from '../lib/bytes.ts'
import { SwarmError } from '../lib/errors.ts'
import type { Random } from '../lib/random.ts'
import { decodeSnapshotPayload, encodeSnapshotPayload } from '../proto/gen/consensus.ts'
import { decodeStoreEntry, emptyStoreEntry, type StoreEntry } from '../proto/gen/store.ts'
import type { Member } from '../proto/gen/types.ts'
import { type Entry, emptyConfState, type HardState, NONE, type Snapshot } from './raft/message.ts'
import { pauseTokens, replaceJoinTokens } from './restore/paused-access.ts'
import { restoreStore } from './snapshot-job.ts'
import { Draft } from './store/draft.ts'
import { newEntry } from './store/entry.ts'
import { saveSnapshot } from './store/snapshot.ts'
import type { Store } from './store/store.ts'

export type SurvivingLog = {
  readonly hardState: HardState
  readonly snapshot: Snapshot
  /** All log entries after the snapshot. */
  readonly entries: readonly Entry[]
}

export type NewGroup = {
  readonly hardState: HardState
  readonly snapshot: Snapshot
  readonly epoch: number
  /**
   * The number of entries in this manager's log that are not known to be committed. The new Raft
   * group keeps them anyway.
   */
  readonly uncommitted: number
}

/**
 * Returns the initial state of the new Raft group, whose only member is `member`. `wallMs` is the
 * current wall-clock time. Throws SwarmError 'failed-precondition' if the log contains no cluster
 * yet, and 'unimplemented' if the log was written by a newer version of tsswarm.
 */
export function planNewGroup(
  log: SurvivingLog,
  member: Member,
  wallMs: number,
  random: Random,
): NewGroup {
  const store = restoreStore(log.snapshot.index, decodeSnapshotPayload(log.snapshot.data).store)
  for (const entry of log.entries) store.apply(entry.index, storeEntryOf(entry, store))
  const view = store.view()
  const { index, timeMs, clusters } = view
  const [cluster] = clusters.list()
  if (cluster === undefined)
    throw new SwarmError(
      'failed-precondition',
      'the log of this manager contains no cluster yet: it has never caught up with the others',
    )
  const epoch = cluster.epoch + 1
  const draft = new Draft(view)
  draft.apply([{ kind: 'update', table: 'clusters', object: { ...cluster, epoch } }])
  // Other managers may have stored the removal of a token without this one.
  if ([...view.nodes.list()].filter((node) => node.member !== undefined).length > 1)
    draft.apply([...pauseTokens(view, wallMs), replaceJoinTokens(draft.view, random)])
  store.apply(index + 1, newEntry(draft.changes, { timeMs, wallMs }))
  const lastTerm = log.entries.at(-1)?.term ?? log.snapshot.term
  const term = Math.max(log.hardState.term, lastTerm) + 1
  return {
    hardState: { term, vote: NONE, commit: index + 1 },
    snapshot: newGroupSnapshot(store, member, term),
    epoch,
    uncommitted: log.entries.filter((entry) => entry.index > log.hardState.commit).length,
  }
}

/** Returns the snapshot with which a Raft group of one member begins, if it has a state already. */
export function newGroupSnapshot(store: Store, member: Member, term: number): Snapshot {
  return {
    index: store.view().index,
    term,
    confState: { ...emptyConfState, voters: [member.raftId] },
    data: encodeSnapshotPayload({ members: [member], store: joinBytes([...saveSnapshot(store)]) }),
  }
}

/**
 * Returns the store changes in a log entry. Membership changes and each leader's first entry have
 * none, so the result is empty for them.
 */
function storeEntryOf(entry: Entry, store: Store): StoreEntry {
  return entry.type !== 'normal' || entry.data.length === 0
    ? { ...emptyStoreEntry, timeMs: store.view().timeMs }
    : decodeStoreEntry(entry.data)
}
