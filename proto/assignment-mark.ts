/**
 * Compares assignment marks, the sequence numbers that agents use to detect outdated task
 * assignments. A mark consists of the cluster's epoch and the Raft log index at which the
 * assignments were computed. Marks are compared by epoch first, then by index. Only
 * force-new-cluster and a restore raise the epoch. An agent rejects any message whose mark is lower
 * than one it has already seen.
 */
import type { AssignmentMark } from './gen/dispatcher.ts'

/**
 * The lowest assignment mark (epoch and log index), for an agent that has not received any task
 * assignments yet.
 */
export const ZERO_MARK: AssignmentMark = { epoch: 0, index: 0 }

/**
 * Compares the marks (epoch and log index) of two assignment messages. Returns a negative number if
 * `a` is older than `b`, 0 if they are equal, and a positive number if `a` is newer.
 */
export function compareMarks(a: AssignmentMark, b: AssignmentMark): number {
  return a.epoch === b.epoch ? a.index - b.index : a.epoch - b.epoch
}
