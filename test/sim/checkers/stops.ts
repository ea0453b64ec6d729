/**
 * Checks that an agent stops or removes a container only if the committed state requires it (rule
 * T9 in docs/contributing/invariants.md). An agent that stops a task that should keep running has
 * acted on stale state. These tasks are exempt:
 * - tasks that this host's agent never reported as running
 * - tasks that reached their limit of consecutive failed health checks
 * - tasks whose assignment to the node was discarded by `--force-new-cluster`
 */
import type { OperationKind } from '../../../agent/task.ts'
import type { View } from '../../../manager/store/view.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'

/**
 * Checks that the committed state in `view` allows an agent to stop or remove a task's container.
 * Returns the problem, if there is one. The `operation` argument includes these facts about the
 * task:
 * - `hasRun`: this host's agent has reported the task as running.
 * - `isUnhealthy`: the task has reached its limit of consecutive failed health checks.
 * - `isLost`: `--force-new-cluster` discarded the task's assignment to the node, and the agent has
 *   not received a new assignment.
 */
export function checkEnding(
  view: View,
  nodeId: string,
  operation: {
    readonly kind: OperationKind
    readonly taskId: string
    readonly hasRun: boolean
    readonly isUnhealthy: boolean
    readonly isLost: boolean
  },
): string | undefined {
  const task = view.tasks.get(operation.taskId)
  if (task === undefined || task.nodeId !== nodeId || operation.isLost) return undefined
  const isWanted = TaskStateNumber[task.desiredState] <= TaskStateNumber.running
  const state = task.status?.state ?? 'new'
  const isGone = TaskStateNumber[state] > TaskStateNumber.running
  if (!isWanted || isGone) return undefined
  const isStopped =
    operation.kind === 'stop' && state === 'running' && operation.hasRun && !operation.isUnhealthy
  return isStopped || operation.kind === 'remove'
    ? `T9: ${nodeId} is about to ${operation.kind} task ${task.id}, which is wanted there and ${state}`
    : undefined
}
