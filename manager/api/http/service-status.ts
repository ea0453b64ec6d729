/**
 * Creates the field `ServiceStatus` in the JSON of a service. It contains the number of running
 * tasks, the number of desired tasks and, for a job, the number of completed tasks. The tasks are
 * counted for each request.
 */
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { TaskState } from '../../../proto/gen/types.ts'
import { isWanted } from '../../../proto/task-state.ts'
import { getState, isOfOldIteration } from '../../model/task.ts'
import type { View } from '../../store/view.ts'
import type { JsonObject } from './shape/objects.ts'

export function serviceStatusToJson(view: View, service: Service): JsonObject {
  const { running, desired, completed } = countTasks(view, service)
  return { RunningTasks: running, DesiredTasks: desired, CompletedTasks: completed }
}

export function countTasks(
  view: View,
  service: Service,
): { readonly running: number; readonly desired: number; readonly completed: number } {
  const replicas = getReplicas(service)
  let running = 0
  // The nodes on which a global service should have a task. A node counts once, even if it has both
  // an old task and its successor.
  const desired = new Set<string>()
  const done = new Set<number | string>()
  // All tasks of the service are counted in this one loop. It creates no lists, because it must be
  // fast: clients read all services several times a second.
  for (const task of view.tasks.by('service', service.id)) {
    const state = getState(task)
    if (state === 'running' && !isReplaced(view, task)) running++
    if (isOfOldIteration(task, service)) continue
    if (replicas === undefined && isDesired(service, task, state)) desired.add(task.nodeId)
    // Each slot of a job, or each node of a global job, counts as completed only once. If a node
    // was lost, its task may have been run a second time on another node.
    if (state === 'complete') done.add(task.slot === 0 ? task.nodeId : task.slot)
  }
  return {
    running,
    desired: replicas ?? desired.size,
    completed: service.jobStatus === undefined ? 0 : done.size,
  }
}

/**
 * Returns whether the node of this task was lost and the task was replaced. Such a task is not
 * counted, because it is unknown whether it is still running.
 */
function isReplaced(view: View, { lostClusterMs, desiredState, nodeId }: Task): boolean {
  if (lostClusterMs > 0) return true
  return !isWanted(desiredState) && view.nodes.get(nodeId)?.status?.state === 'down'
}

/**
 * Returns whether a task counts as desired. This includes a task that waits for its restart delay,
 * so that a crash loop shows as a missing replica.
 */
function isDesired({ spec }: Service, { desiredState }: Task, state: TaskState): boolean {
  if (spec?.mode?.kind === 'globalJob') return isWanted(desiredState) && state !== 'complete'
  return isWanted(desiredState)
}

/**
 * Returns the number of tasks that the user wants. Returns undefined for global services, because
 * their number of tasks depends on the nodes.
 */
function getReplicas({ spec }: Service): number | undefined {
  if (spec?.mode?.kind === 'replicated') return spec.mode.replicated.replicas
  return spec?.mode?.kind === 'replicatedJob' ? spec.mode.replicatedJob.maxConcurrent : undefined
}
