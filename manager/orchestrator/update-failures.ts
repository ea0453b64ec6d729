/**
 * Evaluates failures during a rolling update, using only the update status and the tasks. It
 * determines:
 * - which tasks count as failed
 * - whether their share exceeds `maxFailureRatio`
 * - how many more old tasks the update is allowed to stop
 *
 * Docker Swarm keeps stopping old tasks until the ratio is exceeded. tsswarm is more careful once a
 * task has failed: it stops an old task only if the ratio would still hold should the replacement
 * fail too.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import type { Service, Task, UpdateStatus } from '../../proto/gen/objects.ts'
import type { UpdateConfig } from '../../proto/gen/specs.ts'
import { isTerminal, isWanted } from '../../proto/task-state.ts'
import { wasFenced } from '../model/disconnect.ts'
import { hasDoneItsWork } from '../model/history/one-time.ts'
import { FAILED_TASKS_MAX } from '../model/object-size.ts'
import { getState, isExcusedFailure, wasEnforced } from '../model/task.ts'
import type { SlotWork } from './slot-work.ts'
import { listWanted } from './slots.ts'
import { earlier } from './timers.ts'

/**
 * An update monitors each new task for the `monitor` period. If the update's `delay` is at least
 * that long, the period becomes `delay` plus this margin.
 */
const MONITOR_MARGIN_MS = SECOND_MS

export type Update = {
  readonly service: Service
  readonly status: UpdateStatus
  readonly config: UpdateConfig
  readonly works: readonly SlotWork[]
}

/**
 * The status of an update that was aborted because of too many failures, and the id of the last
 * failed task.
 */
export type EarlyEnd = { readonly status: UpdateStatus; readonly taskId: string }

/**
 * Adds any new task failures to `failedTaskIds`, and returns the resulting status. The result's
 * `end` field is set if there are enough failures to abort the update.
 */
export function countFailures(
  status: UpdateStatus,
  { config, works }: Update,
): { readonly status: UpdateStatus; readonly end: EarlyEnd | undefined } {
  const known = new Set(status.failedTaskIds)
  // Only tasks that failed since this update or rollback began count toward the failure ratio. This
  // matters for a rollback, because tasks with the restored spec may have failed long ago.
  const isBefore = ({ createdClusterMs, endedClusterMs }: Task): boolean =>
    createdClusterMs < status.startedClusterMs && endedClusterMs <= status.startedClusterMs
  const isNew = (task: Task): boolean =>
    !known.has(task.id) && isFailure(task, config) && !isBefore(task)
  const failed = works.flatMap(({ made, slot, hopeless }) => [
    ...made.filter(
      (task) =>
        isNew(task) && !isExcusedFailure(task, slot.tasks) && !hasDoneItsWork(task, slot.tasks),
    ),
    ...(hopeless === undefined || known.has(hopeless.id) ? [] : [hopeless]),
  ])
  const last = failed.at(-1)
  if (last === undefined) return { status, end: undefined }
  const failedTaskIds = [...status.failedTaskIds, ...failed.map((task) => task.id)]
  // The list is part of the service, which must fit into one log entry.
  if (failedTaskIds.length > FAILED_TASKS_MAX) {
    const full = { ...status, failedTaskIds: failedTaskIds.slice(0, FAILED_TASKS_MAX) }
    return { status: full, end: { status: full, taskId: last.id } }
  }
  const counted = { ...status, failedTaskIds }
  const isTooMany = failedTaskIds.length / works.length > config.maxFailureRatio
  if (!isTooMany || config.failureAction === 'continue') return { status: counted, end: undefined }
  return { status: counted, end: { status: counted, taskId: last.id } }
}

/** After a task has failed, a stop-first update can take down only this many more replicas. */
export type FailureBudget = {
  /**
   * How many more tasks the update can stop and still meet `maxFailureRatio` if all replacements
   * fail. Infinity before the first failure, with start-first, or with the action `continue`.
   */
  readonly left: number
  /**
   * The next cluster time at which a failed replica recovers, which means that its restarted task
   * has run for the `monitor` period. Undefined if the time is not known.
   */
  readonly nextMs: number | undefined
  /** The failed task that blocks the update permanently, or undefined if there is none. */
  readonly culprit: Task | undefined
}

const UNLIMITED_BUDGET: FailureBudget = {
  left: Number.POSITIVE_INFINITY,
  nextMs: undefined,
  culprit: undefined,
}

/**
 * Computes how many more running tasks an update is allowed to stop. After the update's first
 * failure, at most `maxFailureRatio` of the replicas can be down. A replica is down in two cases:
 * - Its task is being replaced.
 * - Its new task has failed, and no restarted task has run for the `monitor` period yet.
 *
 * If failed replicas alone reach the limit, the update waits for them to recover. The update is
 * aborted if one of them fails again, or if none of them will be restarted.
 */
export function assessFailureBudget(
  now: number,
  { service, status, config, works }: Update,
): FailureBudget {
  const isFree = config.order === 'start-first' || config.failureAction === 'continue'
  if (isFree || status.failedTaskIds.length === 0) return UNLIMITED_BUDGET
  const counted = new Set(status.failedTaskIds)
  const monitorMs = getMonitorMs(config)
  const getUpMs = ({ keep, isServing }: SlotWork): number => {
    if (!isServing) return Number.POSITIVE_INFINITY
    // A slot whose old task is running counts as healthy right away. A slot whose new task is
    // running counts as healthy once that task has run for the update's `monitor` period.
    return keep !== undefined && getState(keep) === 'running'
      ? keep.runningClusterMs + monitorMs
      : 0
  }
  const failed = works.filter(
    (work) => work.slot.tasks.some((task) => counted.has(task.id)) && getUpMs(work) > now,
  )
  const underWay = works.filter(
    (work) =>
      work.busyUntilMs === Number.POSITIVE_INFINITY &&
      !isOldServing(work) &&
      !failed.includes(work),
  )
  const tolerated = countTolerated(works.length, config.maxFailureRatio)
  const nextMs = failed
    .map(getUpMs)
    .filter((atMs) => Number.isFinite(atMs))
    .reduce<number | undefined>(earlier, undefined)
  return {
    left: Math.max(0, tolerated - failed.length - underWay.length),
    nextMs,
    culprit: failed.length < tolerated ? undefined : findCulprit(failed, service),
  }
}

/**
 * Returns whether one of the slot's old tasks is still running while the new one is being prepared
 * or started. If so, the slot does not count as down.
 */
export function isOldServing({ isOldUp, isServing }: SlotWork): boolean {
  return isOldUp && isServing
}

/**
 * Returns how many slots are allowed to fail. `slots` is the total number of slots, and `ratio` is
 * the maximum share of failed slots.
 */
function countTolerated(slots: number, ratio: number): number {
  let count = Math.floor(slots * ratio) + 1
  // Find the largest `count` with `count / slots <= ratio`. The search starts one too high, because
  // `slots * ratio` can have a rounding error.
  while (count > 0 && count / slots > ratio) count--
  return count
}

function findCulprit(failed: readonly SlotWork[], service: Service): Task | undefined {
  const lasting = findRepeatedFailure(failed, service)
  if (lasting !== undefined) return lasting
  const isOver = failed.every(({ slot }) => listWanted(slot.tasks).length === 0)
  return isOver ? failed.at(-1)?.slot.tasks.at(-1) : undefined
}

/**
 * Looks for a slot where tasks with the current spec have failed more than once. Returns the last
 * failed task in that slot, or undefined if there is no such slot. Callers report this task as the
 * cause when they abort a blocked update.
 */
export function findRepeatedFailure(
  works: readonly SlotWork[],
  service: Service,
): Task | undefined {
  for (const { slot } of works) {
    const failed = slot.tasks.filter(
      (task) =>
        task.specVersion === service.specVersion &&
        (getState(task) === 'failed' || getState(task) === 'rejected') &&
        !wasEnforced(task) &&
        !isExcusedFailure(task, slot.tasks) &&
        !wasFenced(task),
    )
    if (failed.length > 1 && failed.some((task) => task.madeByUpdate)) return failed.at(-1)
  }
  return undefined
}

/**
 * Returns whether an update's new task counts as failed. The task must have ended on its own, and
 * it must have run for no longer than the `monitor` period, or not at all.
 *
 * This check must run before `restart.ts` handles the task. That file sets the desired state to
 * `shutdown`, which makes the end look intentional.
 */
function isFailure(task: Task, config: UpdateConfig): boolean {
  const state = getState(task)
  if (!isWanted(task.desiredState) || !isTerminal(state) || state === 'orphaned') return false
  if (wasFenced(task)) return false
  return (
    task.runningClusterMs === 0 ||
    task.endedClusterMs - task.runningClusterMs <= getMonitorMs(config)
  )
}

/**
 * Returns how long a new task is monitored for failures after it starts, in milliseconds. After
 * replacing the last slot, the update waits this long before it completes.
 */
export function getMonitorMs(config: UpdateConfig): number {
  return config.delayMs >= config.monitorMs ? config.delayMs + MONITOR_MARGIN_MS : config.monitorMs
}
