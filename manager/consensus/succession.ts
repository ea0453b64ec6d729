/**
 * The rules for changing roles in the Raft group: which learner becomes a voter, which voter takes
 * over as leader, and whether a member can safely be removed. The rules are based on the leader's
 * view of the members. `consensus.ts` carries out the decisions.
 */

import type { Status } from '../raft/raw-node.ts'
import type { RaftGroup } from './raft-group.ts'

/** A learner becomes a voter when it is at most this many entries behind the commit index. */
const PROMOTE_BEHIND_ENTRIES = 100

/**
 * The data that the leader uses to promote a learner, pick a successor or remove a member. It
 * consists of the leader's Raft status, the list of members, and their recent activity.
 */
export type LeaderState = {
  readonly status: Status
  readonly group: RaftGroup
  /**
   * Returns whether a message from this member arrived within the last election timeout. The Raft
   * core's `recentActive` flag cannot tell this, because each quorum check resets it for all
   * members.
   */
  readonly isHeard: (raftId: number) => boolean
}

function isRecentlyActive({ group, isHeard }: LeaderState, raftId: number): boolean {
  return isHeard(raftId) && group.isConnected(raftId)
}

/** Returns the first learner that has caught up and can become a voter. */
export function findPromotable({ status, group }: LeaderState): number | undefined {
  return group.confState.learners.find((raftId) => {
    const learner = status.progress.get(raftId)
    return (
      learner !== undefined &&
      learner.state === 'replicate' &&
      learner.recentActive &&
      learner.match + PROMOTE_BEHIND_ENTRIES >= status.commit
    )
  })
}

/**
 * Returns the voter that should lead next: the connected voter with the longest log, excluding this
 * leader and the members in `except`. A disconnected voter could not win an election right away.
 */
export function findSuccessor(
  sight: LeaderState,
  except: ReadonlySet<number> = new Set(),
): number | undefined {
  let best: { readonly raftId: number; readonly match: number } | undefined
  for (const raftId of sight.group.confState.voters) {
    if (raftId === sight.status.id || except.has(raftId)) continue
    if (!isRecentlyActive(sight, raftId)) continue
    const match = sight.status.progress.get(raftId)?.match ?? 0
    if (best === undefined || match > best.match) best = { raftId, match }
  }
  return best?.raftId
}

/** Returns the reason why this member must not be removed, or undefined if it may be removed. */
export function refuseRemoval(sight: LeaderState, raftId: number): string | undefined {
  const { voters } = sight.group.confState
  if (!voters.includes(raftId)) return undefined
  const left = voters.filter((voter) => voter !== raftId)
  if (left.length === 0) return 'the last manager of the swarm cannot be removed'
  const reachable = left.filter(
    (voter) => voter === sight.status.id || isRecentlyActive(sight, voter),
  )
  return reachable.length > left.length / 2
    ? undefined
    : 'removing this manager would result in a loss of quorum'
}
