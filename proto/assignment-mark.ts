/**
 * Compares assignment marks, the sequence numbers of the task assignments that managers send to
 * agents. An agent rejects a message as outdated if it has already seen a higher mark.
 *
 * A mark has two parts, compared in this order:
 * 1. the cluster's epoch, which increases only with force-new-cluster or a restore
 * 2. the Raft log index at which the assignments were computed
 */
import type { AssignmentMark } from './gen/dispatcher.ts'

/**
 * An agent remembers the mark (sequence number) of its latest task assignments. This initial value
 * is lower than the mark of every message.
 */
export const ZERO_MARK: AssignmentMark = { epoch: 0, index: 0 }

/** The keys in `Hello.digests` that are no ids of networks. */
export const ROUTES_TABLE = 'routes'
export const SHIELD_TABLE = 'shield'

/**
 * Orders two task assignment messages, first by cluster generation (epoch) and then by Raft log
 * index. Returns a negative number if `a` is older than `b`, 0 if they are equal, and a positive
 * number if `a` is newer.
 */
export function compareMarks(a: AssignmentMark, b: AssignmentMark): number {
  return a.epoch === b.epoch ? a.index - b.index : a.epoch - b.epoch
}
