/**
 * A manager without a leader asks the other managers whether it is still a Raft member. This file
 * interprets the answer, depending on which Raft group it comes from:
 * - The manager's own group: only this answer can end the membership.
 * - A newer group, created by `force-new-cluster`: the manager stops. It keeps its log, which may
 *   be the only copy of some data (docs/disasters.md).
 * - An older group: the answer is ignored.
 *
 * `role-changes.ts` and the simulator act on the result.
 */

export type MembershipVerdict =
  /**
   * The manager keeps running, because no other manager has reported that it is no longer a Raft
   * member.
   */
  | 'stays'
  /** The manager was removed from its Raft group, and must rejoin with an empty log. */
  | 'removed'
  /**
   * `force-new-cluster` has replaced the manager's Raft group with a new one that does not include
   * this manager.
   */
  | 'shut-out'

/**
 * Uses another manager's answer to decide whether this manager is still a Raft member.
 * `answer.raftId` is this node's Raft id in the responder's group, or undefined if this node is not
 * in that group.
 */
export function judgeMembership(
  own: { readonly raftId: number; readonly epoch: number },
  answer: { readonly raftId: number | undefined; readonly epoch: number },
): MembershipVerdict {
  if (answer.epoch > own.epoch) return 'shut-out'
  if (answer.epoch < own.epoch || answer.raftId === own.raftId) return 'stays'
  return 'removed'
}
