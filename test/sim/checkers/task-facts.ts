/**
 * Computes task properties for the checkers, such as whether a task should run. These functions
 * avoid the production code, so that the checkers can find bugs in it.
 */
import { isEqual } from '../../../lib/equal.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { emptyTaskSpec } from '../../../proto/gen/specs.ts'
import { type TaskState, TaskStateNumber } from '../../../proto/gen/types.ts'

/** Returns the task's last observed state. */
export function stateOf(task: Task): TaskState {
  return task.status?.state ?? 'new'
}

/**
 * Whether the task's desired state is `ready` or `running`, so the managers have not told it to
 * stop.
 */
export function isWanted({ desiredState }: Task): boolean {
  return desiredState === 'ready' || desiredState === 'running'
}

/**
 * Whether the scheduler has placed the task, so that it holds resources and ports on its node. A
 * node id alone does not prove this, because global tasks are created with one.
 */
export function isPlaced(task: Task): boolean {
  const number = TaskStateNumber[stateOf(task)]
  return number >= TaskStateNumber.assigned && number < TaskStateNumber.complete
}

/**
 * Whether the task has ended. A task that was told to stop before it was assigned to an agent
 * counts as ended.
 */
export function hasEnded(task: Task): boolean {
  const number = TaskStateNumber[stateOf(task)]
  return (
    number >= TaskStateNumber.complete || (!isWanted(task) && number < TaskStateNumber.assigned)
  )
}

/**
 * Whether the task is fenced, which means that its agent must stop it after losing contact with the
 * managers.
 */
export function isFenced(task: Task): boolean {
  return (task.spec?.disconnect?.stopAfterMs ?? 0) > 0
}

/**
 * If a task's node goes down, the managers start a replacement. Returns how soon the node must come
 * back for the original task to be kept, in milliseconds. 0 means that it is never kept.
 */
export function keepMsOf({ spec, jobIteration }: Task): number {
  const { disconnect } = spec ?? {}
  if (disconnect === undefined) return jobIteration > 0 ? 0 : 45_000
  return disconnect.keep === 'original' ? Math.max(86_400_000, disconnect.lostAfterMs) : 0
}

/**
 * A fenced task is one that its agent stops after losing contact with the managers. Returns the
 * maximum delay, in milliseconds, between the node being marked as down and the end of such a task.
 */
export function fenceMsOf({ spec }: Task): number {
  const graceMs = spec?.container?.stopGraceMs ?? 10_000
  return (((spec?.disconnect?.stopAfterMs ?? 0) + graceMs + 10_000) * 11) / 9
}

/** Whether the task matches the service's current spec. Placement settings are ignored. */
export function isUpToDate(task: Task, service: Service): boolean {
  if (task.specVersion === service.specVersion) return true
  const spec = service.spec?.task ?? emptyTaskSpec
  return (
    isEqual(task.endpoint, service.spec?.endpoint) &&
    isEqual({ ...(task.spec ?? emptyTaskSpec), placement: spec.placement }, spec)
  )
}

/**
 * Whether the task was replaced because its node went down, but can still take its slot back if the
 * node returns.
 */
export function isMissing(task: Task): boolean {
  return task.lostClusterMs > 0 && isWanted(task)
}

/** Whether `left` will inherit the resources reserved for `right`, or vice versa. */
export function shareRoom(left: Task, right: Task): boolean {
  return left.takesRoomOf === right.id || right.takesRoomOf === left.id
}
