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
 * Returns the cluster time (the timestamp in the Raft log) at which a task on a down node counts as
 * lost. Returns undefined if the node is not down. A task that was not running, or whose node is
 * drained, is lost at once.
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
 * With fencing, an agent that loses contact with the managers stops its tasks after a timeout.
 * Returns the cluster time by which the given task has certainly stopped. Returns 0 if the task has
 * no fencing or has ended, and undefined if the time is not known yet.
 *
 * The timeout counts from the moment at which the node was marked as down. For a removed node, it
 * counts from the moment at which the task was orphaned.
 */
export function getFencedUntilMs(view: View, task: Task): number | undefined {
  if (!isFenced(task) || task.nodeId === '') return 0
  const node = view.nodes.get(task.nodeId)
  if (getState(task) === 'orphaned')
    return node === undefined ? task.endedClusterMs + getFenceMs(task.spec) : 0
  if (isDead(task)) return 0
  return node?.status?.state === 'down' ? node.stateSinceMs + getFenceMs(task.spec) : undefined
}
