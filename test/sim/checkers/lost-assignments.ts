/**
 * Tracks tasks whose node assignment was lost along with the quorum. According to the surviving
 * manager's log, such a task is still waiting for a node. An agent may already be running it,
 * though. That agent stops the task when it finds the task missing from its next task list. The
 * checkers must accept this stop, even though the task's desired state is `running`.
 *
 * This exception ends when the managers reassign the task and the agent receives the new
 * assignment. The class therefore records the log index of each reassignment.
 */

import type { View } from '../../../manager/store/view.ts'
import type { AssignmentMark } from '../../../proto/gen/dispatcher.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'
import type { Step, StepChecker } from './step.ts'
import { stateOf } from './task-facts.ts'

export class LostAssignments implements StepChecker {
  /**
   * Maps each task whose node assignment was lost to the log index of its reassignment, or to
   * undefined while it is waiting for a node.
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
   * Whether the agent may still stop a task whose assignment was lost with the quorum. This is
   * allowed until the agent receives the new assignment. `index` is the log index of the agent's
   * last task list.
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
