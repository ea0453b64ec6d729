/**
 * The rules for tasks on nodes that the managers cannot reach (see docs/disconnect.md). They
 * determine when such a task is replaced, whether its agent stops it, and whether the old task
 * continues when the node returns. The orchestrators apply these rules.
 *
 * A task is called fenced if its agent stops it after some time without contact to the managers.
 * This file calculates when the container of a fenced task is guaranteed to have stopped, so that
 * the replacement never runs at the same time. The calculation does not compare the clocks of two
 * hosts.
 */
import { DAY_MS, SECOND_MS } from '../../lib/clock.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { TaskSpec } from '../../proto/gen/specs.ts'
import { isJobTask } from './task.ts'

/**
 * If a node returns within this time after it was marked as down, it gets its tasks back, unless
 * the service of a task has its own rule. The time covers a network outage of 30 s and up to 10 s
 * more in which the agent searches for a manager.
 */
export const SHORT_OUTAGE_MS: number = 45 * SECOND_MS
/**
 * How long a node may be down and still get its original task back, if the service has the
 * disconnect option `Keep`. If the service waits longer than this before it replaces lost tasks,
 * that longer time applies.
 */
const KEEP_MAX_MS = DAY_MS

/** The default time between SIGTERM and SIGKILL when a container is stopped. */
export const STOP_GRACE_MS: number = 10 * SECOND_MS
/**
 * The safety margin that is added to the stop grace period (from SIGTERM to SIGKILL). A busy agent
 * may start to stop a container late, and the container may be slow to exit.
 */
const STOP_MARGIN_MS = 10 * SECOND_MS
/**
 * The safety factor for clock drift, 11/9. It covers an agent's clock that is 10% too slow together
 * with a leader's clock that is 10% too fast.
 */
const RATE = { of: 11, in: 9 } as const

/**
 * Returns how long after its node was marked as down a container with this spec is guaranteed to
 * have stopped, in milliseconds. This applies if the spec tells the agent to stop the container
 * after losing contact with the managers. Otherwise, returns 0.
 */
export function getFenceMs(spec: TaskSpec | undefined): number {
  const stopAfterMs = spec?.disconnect?.stopAfterMs ?? 0
  if (stopAfterMs === 0) return 0
  const endedMs = stopAfterMs + getStopGraceMs(spec) + STOP_MARGIN_MS
  return Math.ceil((endedMs * RATE.of) / RATE.in)
}

/**
 * Returns how long a node must be marked as down before its running tasks with this spec are
 * replaced, in milliseconds.
 */
export function getLostAfterMs(spec: TaskSpec | undefined): number {
  return spec?.disconnect?.lostAfterMs || getFenceMs(spec)
}

/**
 * Returns whether the task is fenced, which means that its agent stops the container after some
 * time without contact to the managers. So the task never runs at the same time as its replacement.
 */
export function isFenced(task: Task): boolean {
  return (task.spec?.disconnect?.stopAfterMs ?? 0) > 0
}

/**
 * Returns whether the task can get its slot back when its node returns, even if another task has
 * replaced it in the meantime.
 */
export function isKept(task: Task): boolean {
  return getKeepMs(task) > 0
}

/**
 * Returns how many milliseconds a node can be marked as down before the task loses its slot for
 * good. Returns 0 if the task cannot get its slot back at all.
 */
export function getKeepMs(task: Task): number {
  const disconnect = task.spec?.disconnect
  if (disconnect === undefined) return isJobTask(task) ? 0 : SHORT_OUTAGE_MS
  return disconnect.keep === 'original' ? Math.max(KEEP_MAX_MS, disconnect.lostAfterMs) : 0
}

/**
 * Returns whether the agent stopped the task because it had no contact to the managers. Such an end
 * does not count as a failure of the task.
 */
export function wasFenced(task: Task): boolean {
  return task.status?.fenced === true
}

export function getStopGraceMs(spec: TaskSpec | undefined): number {
  return spec?.container?.stopGraceMs ?? STOP_GRACE_MS
}
