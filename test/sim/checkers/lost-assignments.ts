/**
 * Tracks tasks whose assignment to a node might have been discarded by `--force-new-cluster`. That
 * command keeps only one manager's log, which can lack recent entries.
 *
 * An agent might already be running such a task. The managers then send the agent a task list
 * without the task, so the agent stops it. The checkers must allow this, although the task's
 * desired state is `running`.
 *
 * The exception ends when the agent has caught up with the log entry that assigns the task again.
 */

import type { View } from '../../../manager/store/view.ts'
import type { AssignmentMark } from '../../../proto/gen/dispatcher.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'
import type { Step, StepChecker } from './step.ts'
import { stateOf } from './task-facts.ts'

export class LostAssignments implements StepChecker {
  /**
   * Holds the tasks whose node assignment might have been discarded by `--force-new-cluster`. The
   * value is the log index of the task's new assignment, or undefined if there is none yet.
   */
  #assignedAt = new Map<string, number | undefined>()

  check({ tasks, after }: Step): Iterable<string> {
    for (const task of tasks) {
      if (!this.#isWaiting(task.id)) continue
      if (task.after === undefined) this.#assignedAt.delete(task.id)
      else if (!isWaiting(task.after)) this.#assignedAt.set(task.id, after.index)
    }
    return []
  }

  restored(view: View): void {
    this.#assignedAt = new Map(
      [...view.tasks.list()].filter(isWaiting).map(({ id }) => [id, undefined]),
    )
  }

  /**
   * Whether `--force-new-cluster` might have discarded the task's assignment, and no new assignment
   * has reached the agent. The agent has received all assignments up to the log index `index`.
   */
  isLost(taskId: string, { index }: Pick<AssignmentMark, 'index'>): boolean {
    const assignedAt = this.#assignedAt.get(taskId)
    return this.#isWaiting(taskId) || (assignedAt !== undefined && index < assignedAt)
  }

  #isWaiting(taskId: string): boolean {
    return this.#assignedAt.has(taskId) && this.#assignedAt.get(taskId) === undefined
  }
}

function isWaiting(task: Task): boolean {
  return TaskStateNumber[stateOf(task)] < TaskStateNumber.assigned
}
