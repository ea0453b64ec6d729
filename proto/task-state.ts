/**
 * Compares and classifies task states. The states are ordered as in SwarmKit, and a task's observed
 * state only moves forward. `complete` and all later states are terminal.
 */
import type { Task } from './gen/objects.ts'
import { type TaskState, TaskStateNumber } from './gen/types.ts'

/**
 * Compares two task states by their order in the life cycle. Returns a negative number if `a` comes
 * before `b`, 0 if they are equal, and a positive number otherwise.
 */
export function compareTaskState(a: TaskState, b: TaskState): number {
  return TaskStateNumber[a] - TaskStateNumber[b]
}

/** Whether a task in this observed state will never run again. */
export function isTerminal(state: TaskState): boolean {
  return TaskStateNumber[state] >= TaskStateNumber.complete
}

/** Whether this desired state means that the task should run, either now or later. */
export function isWanted(desired: TaskState): boolean {
  return TaskStateNumber[desired] <= TaskStateNumber.running
}

/** Whether the task occupies resources on its node, because it is running or may still start. */
export function isActive(desired: TaskState, observed: TaskState): boolean {
  return TaskStateNumber[desired] <= TaskStateNumber.complete && !isTerminal(observed)
}

/** Returns whether the task's next step is to get its addresses. */
export function awaitsAddresses({ status, lacksAddresses }: Task): boolean {
  const state = status?.state ?? 'new'
  return state === 'new' || (state === 'assigned' && lacksAddresses)
}
