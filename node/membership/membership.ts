/**
 * Evaluates the answer that a leaderless manager gets when it asks other managers whether it is
 * still a Raft member. Only the manager's own group can end its membership. If the answer comes
 * from a newer group (after `force-new-cluster`), the manager stops but keeps its log, which may be
 * the only copy of some data (docs/disasters.md). Answers from an older group are ignored.
 * `role-changes.ts` and the simulator act on the result.
 */

export type MembershipVerdict =
  /**
   * The manager keeps running. Either it is still a member of its Raft group, or no other manager
   * has answered that it is not.
   */
  | 'stays'
  /** The manager's own Raft group has removed it. It joins again with an empty log. */
  | 'removed'
  /**
   * `force-new-cluster` has replaced the manager's Raft group with a new one that does not include
   * this manager.
   */
  | 'shut-out'

/**
 * Decides from another manager's answer whether this manager still belongs to the Raft group.
 * `answer.raftId` is the Raft id that this node has in the other manager's group. It is undefined
 * if this node is not a member there.
 */
export function judgeMembership(
  own: { readonly raftId: number; readonly epoch: number },
  answer: { readonly raftId: number | undefined; readonly epoch: number },
): MembershipVerdict {
  if (answer.epoch > own.epoch) return 'shut-out'
  if (answer.epoch < own.epoch || answer.raftId === own.raftId) return 'stays'
  return 'removed'
}
