/**
 * A manager that has no leader asks another manager whether it is still a Raft member. This file
 * interprets the answer. `force-new-cluster` replaces the Raft group with a new one, so the two
 * managers may be in different groups:
 * - If both are in the same group, the answer decides whether the asking manager was removed.
 * - If the responder's group has replaced the asking manager's, the asking manager stops. It keeps
 *   its log, which may be the only copy of some data (docs/disasters.md).
 * - If the responder's group is the obsolete one, the answer is ignored.
 *
 * `role-changes.ts` and the simulator act on the result.
 */

export type MembershipVerdict =
  /**
   * The membership check found no evidence that this manager was removed from the Raft group, so
   * the manager keeps running.
   */
  | 'stays'
  /** The manager was removed from its Raft group, and must rejoin with an empty log. */
  | 'removed'
  /**
   * This manager belongs to an obsolete Raft group. Another manager ran `force-new-cluster`, which
   * created a new group without this manager.
   */
  | 'shut-out'

/**
 * Uses another manager's answer to decide whether this manager is still a Raft member.
 * `answer.raftId` is the Raft id under which the other manager lists this manager, or undefined if
 * this manager is not listed.
 */
export function checkMembership(
  own: { readonly raftId: number; readonly epoch: number },
  answer: { readonly raftId: number | undefined; readonly epoch: number },
): MembershipVerdict {
  if (answer.epoch > own.epoch) return 'shut-out'
  if (answer.epoch < own.epoch || answer.raftId === own.raftId) return 'stays'
  return 'removed'
}
