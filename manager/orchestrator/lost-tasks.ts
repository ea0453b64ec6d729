/**
 * Decides when a task counts as lost because its node is down (docs/disconnect.md). Some tasks are
 * fenced: their agent stops them after losing contact with the managers for a set time. This file
 * also determines how long a fenced task might still be running on a down node. All times are
 * computed from the store, so every leader gets the same result.
 */
import type { Task } from '../../proto/gen/objects.ts'
import { getFenceMs, getKeepMs, getLostAfterMs, isFenced } from '../model/disconnect.ts'
import { getState, isDead } from '../model/task.ts'
import type { View } from '../store/view.ts'

/**
 * Returns the time at which a task on a down node starts to count as lost, in cluster time (the
 * leader's replicated clock). Returns undefined if the node is not down. A task that was not
 * running, or whose node is drained, is lost at once.
 */
export function findLostMs(view: View, task: Task): number | undefined {
  if (task.nodeId === '') return undefined
  const node = view.nodes.get(task.nodeId)
  if (node === undefined) return 0
  if (node.status?.state !== 'down') return undefined
  const isAway = getState(task) === 'running' && task.desiredState === 'running'
  if (!isAway || node.spec?.availability === 'drain') return 0
  return node.stateSinceMs + getLostAfterMs(task.spec)
}

/** Returns whether the task counts as lost now and must be replaced. */
export function isLost(view: View, task: Task, now: number): boolean {
  const lostMs = findLostMs(view, task)
  return lostMs !== undefined && lostMs <= now
}

/**
 * Returns the cluster time, in milliseconds, by which the task's node must return. After that time,
 * the task can no longer be reinstated.
 */
export function getGiveUpMs(view: View, task: Task): number {
  return (view.nodes.get(task.nodeId)?.stateSinceMs ?? 0) + getKeepMs(task)
}

/**
 * With fencing enabled, an agent that loses contact with the managers stops the task after a
 * timeout. Returns the cluster time by which the task's container is guaranteed to have stopped.
 * Returns 0 if the task has no fencing or is known to have ended. Returns undefined if the time is
 * not known yet.
 *
 * If the node was removed, the timeout starts at the moment when the task was marked as orphaned.
 * The node had certainly lost contact by then.
 */
export function getFencedUntilMs(view: View, task: Task): number | undefined {
  if (!isFenced(task) || task.nodeId === '') return 0
  const node = view.nodes.get(task.nodeId)
  if (getState(task) === 'orphaned')
    return node === undefined ? task.endedClusterMs + getFenceMs(task.spec) : 0
  if (isDead(task)) return 0
  return node?.status?.state === 'down' ? node.stateSinceMs + getFenceMs(task.spec) : undefined
}
