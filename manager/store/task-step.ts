/**
 * A task step is a delta encoding of a task update in a log entry. It contains only the changed
 * fields, which usually means little more than the status. Logging whole tasks, with their specs
 * and names, would triple the size of entries. Every manager would also have to decode the same
 * strings repeatedly.
 */
import { isEqual } from '../../lib/equal.ts'
import { emptyTask, type Task } from '../../proto/gen/objects.ts'

/**
 * Returns the delta (a step) that turns the task `before` into the task `after`. Returns undefined
 * if a step cannot express the difference.
 */
export function findTaskStep(before: Task, after: Task): Task | undefined {
  const step = {
    ...emptyTask,
    id: after.id,
    nodeId: after.nodeId === before.nodeId ? '' : after.nodeId,
    desiredState: after.desiredState === before.desiredState ? 'new' : after.desiredState,
    status: after.status === before.status ? undefined : after.status,
    startAfterMs: newMs(before.startAfterMs, after.startAfterMs),
    desiredClusterMs: newMs(before.desiredClusterMs, after.desiredClusterMs),
    runningClusterMs: newMs(before.runningClusterMs, after.runningClusterMs),
    endedClusterMs: newMs(before.endedClusterMs, after.endedClusterMs),
    lostClusterMs: newMs(before.lostClusterMs, after.lostClusterMs),
    assignedGeneric:
      after.assignedGeneric === before.assignedGeneric
        ? emptyTask.assignedGeneric
        : after.assignedGeneric,
    networks: after.networks === before.networks ? emptyTask.networks : after.networks,
  } as const
  return isSame(applyTaskStep(before, step), after) ? step : undefined
}

/**
 * Applies a delta-encoded update (`step`) to a task and returns the updated task.
 *
 * Do not add a task field to the delta format until every supported tsswarm version can read that
 * field from a delta. An older manager would ignore the field.
 */
export function applyTaskStep(before: Task, step: Task): Task {
  return {
    ...before,
    nodeId: step.nodeId === '' ? before.nodeId : step.nodeId,
    desiredState: step.desiredState === 'new' ? before.desiredState : step.desiredState,
    status: step.status ?? before.status,
    startAfterMs: step.startAfterMs || before.startAfterMs,
    desiredClusterMs: step.desiredClusterMs || before.desiredClusterMs,
    runningClusterMs: step.runningClusterMs || before.runningClusterMs,
    endedClusterMs: step.endedClusterMs || before.endedClusterMs,
    lostClusterMs: step.lostClusterMs || before.lostClusterMs,
    assignedGeneric:
      step.assignedGeneric.length === 0 ? before.assignedGeneric : step.assignedGeneric,
    networks: step.networks.length === 0 ? before.networks : step.networks,
  }
}

function newMs(before: number, after: number): number {
  return after === before ? 0 : after
}

const FIELDS: readonly (keyof Task)[] = Object.keys(emptyTask).filter(isField)

function isField(name: string): name is keyof Task {
  return name in emptyTask && name !== 'meta'
}

/**
 * Returns whether two tasks are equal. The field `meta` is ignored, because the store sets it. The
 * comparison is fast, because unchanged parts are usually the same object in both tasks.
 */
function isSame(left: Task, right: Task): boolean {
  for (const name of FIELDS)
    if (left[name] !== right[name] && !isEqual(left[name], right[name])) return false
  return left.$unknown === right.$unknown
}
