/**
 * Evaluates the answer that a leaderless manager gets when it asks other managers whether it is
 * still a Raft member. Only the manager's own group can end its membership. If the answer comes
 * from a newer group (after `force-new-cluster`), the manager stops but keeps its log, which may be
 * the only copy of some data (docs/disasters.md). Answers from an older group are ignored.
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
