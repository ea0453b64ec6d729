/**
 * The restart policy decides whether a task gets a successor after its end. `restart-delay.ts`
 * computes the delay. The maximum number of attempts applies only if the program itself ended. If a
 * task was lost with its node, host or container runtime, it is always replaced, and this does not
 * count as an attempt. Attempts are counted from the old tasks of the slot, which the reaper keeps
 * for this purpose. So every leader gets the same result at any time.
 */
import type { Task } from '../../proto/gen/objects.ts'
import { emptyRestartPolicy, type RestartPolicy } from '../../proto/gen/specs.ts'
import { isTerminal, isWanted } from '../../proto/task-state.ts'
import { wasFenced } from '../model/disconnect.ts'
import { getState, isJobTask, isUnseen, wasEnforced } from '../model/task.ts'

/**
 * Returns the maximum number of restarts that the policy permits. 0 means that there is no limit.
 */
export function getMaxAttempts(task: Task): number {
  return task.spec?.restart?.maxAttempts ?? 0
}

/**
 * Returns whether the task gets a successor after its end. `slot` contains all tasks of the same
 * slot, and `now` is the cluster time.
 */
export function shouldRestart(task: Task, slot: readonly Task[], now: number): boolean {
  const policy = task.spec?.restart ?? emptyRestartPolicy
  if (!meetsCondition(task, policy)) return false
  if (findDone(slot, task.jobIteration) !== undefined) return false
  if (policy.maxAttempts === 0 || !endedByItself(task)) return true
  return countAttempts(task, slot, now) < policy.maxAttempts
}

/**
 * Returns the task that has completed a job's slot in the given run of the job. This can also be a
 * task that was already replaced because its node was down. Returns undefined if no task has
 * completed the slot or the service is not a job.
 */
export function findDone(slot: readonly Task[], iteration: number): Task | undefined {
  return slot.findLast(
    (task) => isJobTask(task) && task.jobIteration === iteration && getState(task) === 'complete',
  )
}

/**
 * Returns the tasks in a job's slot that are no longer needed, because another task of the slot has
 * already completed.
 */
export function listNeedless(slot: readonly Task[], iteration: number): readonly Task[] {
  if (findDone(slot, iteration) === undefined) return []
  return slot.filter((task) => isWanted(task.desiredState) && getState(task) !== 'complete')
}

function meetsCondition(task: Task, policy: RestartPolicy): boolean {
  switch (policy.condition) {
    case 'any':
      // A completed task of a job is never restarted, regardless of the restart condition.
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
 * Returns whether the program of the task ended by itself or could not start. The result is false
 * if the task ended because of a failure of its node, host or container runtime.
 */
function endedByItself(task: Task): boolean {
  const state = getState(task)
  const isEnd = isTerminal(state) && state !== 'shutdown' && state !== 'orphaned'
  return isEnd && !wasFenced(task) && !endedThroughNode(task)
}

/**
 * Returns whether the task ended with its host or runtime, or was rejected because its node has
 * changed. The rejection of a job's task does not count, because it is an attempt of the job.
 */
export function endedThroughNode(task: Task): boolean {
  return isUnseen(task) || (wasEnforced(task) && !isJobTask(task))
}

/**
 * Counts the restarts with the same spec in the restart policy's window, which ends when this task
 * ended. Restart delays do not count towards the window. Otherwise a window that is shorter than
 * the delay would never contain a restart.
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
 * Returns whether restarts of both tasks are counted together, because the tasks have the same
 * spec. Tasks of a job are counted together if they belong to the same run of the job, because the
 * spec of a running job can change when a secret is replaced (docs/secrets.md).
 */
function isOfSameSpec(task: Task, other: Task): boolean {
  return isJobTask(task)
    ? other.jobIteration === task.jobIteration
    : other.specVersion === task.specVersion
}

/**
 * Returns whether the task counts as a restart attempt. This is the case if it replaces a task
 * whose program had ended by itself. Such a task always has the field `startAfterMs`, even if the
 * restart has no delay. If a task is lost while it waits for its delay, its replacement gets the
 * same value and counts as the same attempt.
 */
export function isAttempt(task: Task, slot: readonly Task[]): boolean {
  if (task.replaces === '' || task.madeByUpdate || task.startAfterMs === 0) return false
  const replaced = slot.find(({ id }) => id === task.replaces)
  return replaced?.startAfterMs !== task.startAfterMs || endedByItself(replaced)
}

/**
 * Returns the time at which the task ended or was ordered to end, whichever was earlier. Returns
 * `now` if neither has happened.
 */
function getEndMs(task: Task, now: number): number {
  const endedMs = task.endedClusterMs === 0 ? now : task.endedClusterMs
  return isWanted(task.desiredState) ? endedMs : Math.min(endedMs, task.desiredClusterMs)
}
