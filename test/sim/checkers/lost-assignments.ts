/**
 * Tracks tasks whose assignment to a node was lost in a quorum loss.
 *
 * The surviving manager's log shows such a task as waiting for a node, but an agent may already be
 * running it. The agent's next task list omits the task, so the agent stops it. The checkers must
 * allow this, although the task's desired state is `running`.
 *
 * The exception ends when the managers assign the task again and the agent receives that
 * assignment. This class therefore records the log index of each new assignment.
 */

import type { View } from '../../../manager/store/view.ts'
import type { AssignmentMark } from '../../../proto/gen/dispatcher.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'
import type { Step, StepChecker } from './step.ts'
import { stateOf } from './task-facts.ts'

export class LostAssignments implements StepChecker {
  /**
   * Tracks the tasks whose node assignment was lost in a quorum loss. The value is the log index at
   * which the task was assigned again, or undefined if that has not happened yet.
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
   * Whether the agent is allowed to stop the task because the task's assignment was lost in a
   * quorum loss. This is allowed until the agent receives a task list with the new assignment.
   * `index` is the log index of the agent's latest task list.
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
