/**
 * Checks that an agent stops or removes a container only if a committed state requires it (rule T9
 * in docs/simulator.md). If an agent stops a running task that should keep running, it has acted on
 * stale state. These tasks are exempt:
 * - tasks that this host's agent never reported as running, even if a clone of the host did
 * - tasks that reached their limit of consecutive failed health checks
 * - tasks whose assignment was lost with the quorum
 */
import type { OperationKind } from '../../../agent/task.ts'
import type { View } from '../../../manager/store/view.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'

/**
 * Checks an operation of a node's agent against `view`, the committed state. Returns the problem,
 * if there is one.
 * - `hasRun`: the agent of this host has reported the task as running.
 * - `isUnhealthy`: enough health checks failed in a row.
 * - `isLost`: the task's assignment was lost with the quorum, and the agent has not received a new
 *   one.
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
