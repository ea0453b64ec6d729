/**
 * Calculates the delay before a task is restarted. By default it is the fixed delay in the
 * service's restart policy, as in Docker Swarm. If the policy also sets a maximum delay (an
 * extension to Docker Swarm), the delay doubles with each consecutive restart. Each task stores its
 * own count of consecutive restarts, so the calculation still works after older tasks are deleted.
 */

import { RESTART_DELAY_MS } from '../../lib/docker/defaults.ts'
import type { Task } from '../../proto/gen/objects.ts'

/**
 * Returns the minimum time between the end of the task and the start of its successor, in
 * milliseconds.
 */
export function getRestartDelayMs(task: Task): number {
  const delayMs = task.spec?.restart?.delayMs ?? RESTART_DELAY_MS
  const maxMs = task.spec?.restart?.maxDelayMs ?? 0
  return maxMs === 0 ? delayMs : Math.min(maxMs, delayMs * 2 ** countInRow(task))
}

/**
 * Takes a task that has ended. Returns the number of restarts in a row, including the restart that
 * will replace this task.
 */
export function countRestarts(task: Task): number {
  return (task.spec?.restart?.maxDelayMs ?? 0) === 0 ? 0 : countInRow(task) + 1
}

/** Returns whether the task's restart backoff has reached its maximum. */
export function isAtMaxBackoff(task: Task): boolean {
  const maxMs = task.spec?.restart?.maxDelayMs ?? 0
  return maxMs > 0 && getRestartDelayMs(task) === maxMs
}

/**
 * Returns the number of consecutive restarts that led to this task. Returns 0 if the task ran for
 * at least the maximum restart delay, because such a healthy run resets the backoff.
 */
function countInRow(task: Task): number {
  const maxMs = task.spec?.restart?.maxDelayMs ?? 0
  const ranMs = task.runningClusterMs === 0 ? 0 : task.endedClusterMs - task.runningClusterMs
  return ranMs >= maxMs ? 0 : task.restartsInRow
}
