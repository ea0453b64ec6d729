/**
 * The restart policy decides whether a task gets a successor when it ends. `restart-delay.ts`
 * computes the delay.
 *
 * The attempt limit applies only if the program itself exited. A task that was lost with its node,
 * host or container runtime is always replaced, and this does not count as an attempt. Attempts are
 * counted from the slot's old tasks, which the reaper keeps for this purpose. Every leader
 * therefore gets the same result at any time.
 */
import type { Task } from '../../proto/gen/objects.ts'
import { emptyRestartPolicy, type RestartPolicy } from '../../proto/gen/specs.ts'
import { isTerminal, isWanted } from '../../proto/task-state.ts'
import { wasFenced } from '../model/disconnect.ts'
import { getState, isJobTask, isUnseen, wasEnforced } from '../model/task.ts'

/** Returns the maximum number of restarts that the policy allows, or 0 for no limit. */
export function getMaxAttempts(task: Task): number {
  return task.spec?.restart?.maxAttempts ?? 0
}

/**
 * Returns whether the task gets a successor when it ends. `slot` contains all tasks in its slot,
 * and `now` is the cluster time.
 */
export function shouldRestart(task: Task, slot: readonly Task[], now: number): boolean {
  const policy = task.spec?.restart ?? emptyRestartPolicy
  if (!meetsCondition(task, policy)) return false
  if (findDone(slot, task.jobIteration) !== undefined) return false
  if (policy.maxAttempts === 0 || !endedByItself(task)) return true
  return countAttempts(task, slot, now) < policy.maxAttempts
}

/**
 * Returns the slot's task that completed successfully in the given run of a job. The task counts
 * even if it was replaced while its node was down. Returns undefined if there is no such task or
 * the service is not a job.
 */
export function findDone(slot: readonly Task[], iteration: number): Task | undefined {
  return slot.findLast(
    (task) => isJobTask(task) && task.jobIteration === iteration && getState(task) === 'complete',
  )
}

/**
 * Returns the tasks in a job's slot that are no longer needed because another task in the slot has
 * completed.
 */
export function listNeedless(slot: readonly Task[], iteration: number): readonly Task[] {
  if (findDone(slot, iteration) === undefined) return []
  return slot.filter((task) => isWanted(task.desiredState) && getState(task) !== 'complete')
}

function meetsCondition(task: Task, policy: RestartPolicy): boolean {
  switch (policy.condition) {
    case 'any':
      // A completed job task is never restarted, regardless of the restart condition.
      return !isJobTask(task) || getState(task) !== 'complete'
    case 'on-failure':
      return getState(task) !== 'complete'
    case 'none':
      return false
    default:
      return policy.condition satisfies never
  }
}

/**
 * Returns whether the task's program exited on its own or failed to start. Returns false if the
 * task ended because its node, host or container runtime failed.
 */
function endedByItself(task: Task): boolean {
  const state = getState(task)
  const isEnd = isTerminal(state) && state !== 'shutdown' && state !== 'orphaned'
  return isEnd && !wasFenced(task) && !endedThroughNode(task)
}

/**
 * Returns whether the task ended because of its node. Either the host or the container runtime
 * failed, or the task was rejected after a change to the node. Returns false for a rejected job
 * task, because that rejection counts as one of the job's attempts.
 */
export function endedThroughNode(task: Task): boolean {
  return isUnseen(task) || (wasEnforced(task) && !isJobTask(task))
}

/**
 * Counts the slot's restarts that have the same spec as this task and fall within the restart
 * policy's time window. The window extends backward from the time when this task ended. Time spent
 * in restart delays is not counted as part of the window. Otherwise a window shorter than the delay
 * would never contain a restart.
 */
function countAttempts(task: Task, slot: readonly Task[], now: number): number {
  const windowMs = task.spec?.restart?.windowMs ?? 0
  const attempts = slot
    .filter(
      (other) =>
        isAttempt(other, slot) &&
        isOfSameSpec(task, other) &&
        other.createdClusterMs <= task.createdClusterMs,
    )
    .sort((left, right) => right.createdClusterMs - left.createdClusterMs)
  if (windowMs === 0) return attempts.length
  let sinceMs = getEndMs(task, now) - windowMs
  let count = 0
  for (const attempt of attempts) {
    const startMs = Math.max(attempt.createdClusterMs, attempt.startAfterMs)
    if (startMs < sinceMs) break
    sinceMs -= startMs - attempt.createdClusterMs
    count++
  }
  return count
}

/**
 * Returns whether two tasks count toward the same restart limit, which normally means that they
 * have the same spec version. Job tasks must belong to the same run of the job instead. A job's
 * spec can change during a run when a secret is replaced (docs/secrets.md).
 */
function isOfSameSpec(task: Task, other: Task): boolean {
  return isJobTask(task)
    ? other.jobIteration === task.jobIteration
    : other.specVersion === task.specVersion
}

/**
 * Returns whether the task counts as a restart attempt, meaning that it replaces a task whose
 * program exited on its own. Such a task always has `startAfterMs` set, even if there is no restart
 * delay.
 *
 * If a task's node is lost during the restart delay, the replacement inherits `startAfterMs`. The
 * two tasks then count as a single attempt.
 */
export function isAttempt(task: Task, slot: readonly Task[]): boolean {
  if (task.replaces === '' || task.madeByUpdate || task.startAfterMs === 0) return false
  const replaced = slot.find(({ id }) => id === task.replaces)
  return replaced?.startAfterMs !== task.startAfterMs || endedByItself(replaced)
}

/**
 * Returns when the task ended or was told to stop, whichever came first. Returns `now` if neither
 * has happened.
 */
function getEndMs(task: Task, now: number): number {
  const endedMs = task.endedClusterMs === 0 ? now : task.endedClusterMs
  return isWanted(task.desiredState) ? endedMs : Math.min(endedMs, task.desiredClusterMs)
}
