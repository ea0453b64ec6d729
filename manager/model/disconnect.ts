/**
 * The rules for tasks on nodes that the managers cannot reach (see docs/disconnect.md). They
 * determine when such a task is replaced, whether its agent stops it, and whether it keeps running
 * when the node returns. The orchestrators apply these rules.
 *
 * A task is fenced if its agent stops it after losing contact with the managers for some time. A
 * fenced task must never run alongside its successor. This file therefore calculates when its
 * container is guaranteed to have stopped. The calculation never compares two hosts' clocks.
 */
import { DAY_MS, SECOND_MS } from '../../lib/clock.ts'
import { STOP_GRACE_MS } from '../../lib/docker/defaults.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { TaskSpec } from '../../proto/gen/specs.ts'
import { isJobTask } from './task.ts'

/**
 * By default, a node gets its tasks back if it returns within this time after being marked as down.
 * The value covers a 30 s network outage, plus up to 10 s for the agent to find a manager.
 */
export const SHORT_OUTAGE_MS: number = 45 * SECOND_MS
/**
 * With `--disconnect-keep original`, a node gets its tasks back if it returns within this time
 * after being marked as down. If the service's `lostAfterMs` is longer, that time applies instead.
 */
const KEEP_MAX_MS = DAY_MS

/**
 * The leader assumes that a container can take this much longer than its grace period to stop. The
 * agent may be busy, and the container may be slow to exit.
 */
export const STOP_MARGIN_MS: number = 10 * SECOND_MS
/**
 * The safety factor for clock drift, 11/9. It allows for an agent's clock running 10% slow while
 * the leader's clock runs 10% fast.
 */
const RATE = { of: 11, in: 9 } as const

/**
 * Returns how long a container can still be running after its node is marked as down, in
 * milliseconds. This applies to specs that tell the agent to stop the container after losing
 * contact with the managers (fencing). Returns 0 for other specs.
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
 * Returns whether fencing is enabled for the task. An agent that loses contact with the managers
 * stops such a task, so that the task never runs alongside its successor.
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
 * A task on a down node gets a replacement, but is reinstated if the node returns in time. Returns
 * that time limit in milliseconds, or 0 if the task is never reinstated.
 */
export function getKeepMs(task: Task): number {
  const disconnect = task.spec?.disconnect
  if (disconnect === undefined) return isJobTask(task) ? 0 : SHORT_OUTAGE_MS
  return disconnect.keep === 'original' ? Math.max(KEEP_MAX_MS, disconnect.lostAfterMs) : 0
}

/**
 * Returns whether the agent stopped the task after losing contact with the managers. This does not
 * count as a task failure.
 */
export function wasFenced(task: Task): boolean {
  return task.status?.fenced === true
}

export function getStopGraceMs(spec: TaskSpec | undefined): number {
  return spec?.container?.stopGraceMs ?? STOP_GRACE_MS
}
