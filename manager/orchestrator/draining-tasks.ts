/**
 * Determines which tasks are moved to another node rather than just stopped. A task is moved if its
 * node is drained or violates the task's constraints, or if `rebalance.ts` selected it. Only tasks
 * of replicated services are moved, because other tasks are tied to their node.
 *
 * The replacement's container is created before the old task stops. If the two tasks can safely run
 * at the same time, the replacement is also started before the old task stops.
 *
 * If no node has room for the replacement, a drain stops the old task after a short wait. But if
 * the service has start-first updates or a disruption budget, the old task runs until the drain
 * deadline.
 */
import type { Service, Task } from '../../proto/gen/objects.ts'
import { isTerminal, isWanted } from '../../proto/task-state.ts'
import { isMisplaced, isSameProgram } from '../model/dirty.ts'
import { isFenced } from '../model/disconnect.ts'
import { getState } from '../model/task.ts'
import { findUpdateConfig } from '../model/update-status.ts'
import type { View } from '../store/view.ts'
import { shareHostNetwork } from './overlap.ts'

/**
 * Returns whether the service's tasks are moved to other nodes when their node is drained, rather
 * than just stopped.
 */
export function isMovable(service: Service): boolean {
  return service.spec?.mode?.kind === 'replicated'
}

/**
 * Returns whether this task is allowed to stay on its drained node until the drain deadline.
 * Callers ask this after finding that no other node has room for the task's replacement.
 */
export function mayStayUntilDeadline(view: View, service: Service, task: Task): boolean {
  const isDrained = view.nodes.get(task.nodeId)?.spec?.availability === 'drain'
  return isDrained && (startsFirst(service) || service.spec?.disruptionBudget !== undefined)
}

/**
 * Returns whether a new task can run at the same time as the old task that it replaces. The first
 * matching rule applies:
 * - No, if either task has fencing enabled, which guarantees that only one of them runs at a time.
 * - No, if both use the same node's host network.
 * - Yes, if the service uses start-first updates.
 * - Yes, if the task is only moving to another node and two copies cannot corrupt shared data.
 * - Otherwise no.
 */
export function mayRunBeside(
  view: View,
  service: Service,
  { before, after }: { readonly before: Task; readonly after: Task },
): boolean {
  if (isFenced(before) || isFenced(after) || shareHostNetwork(before, after)) return false
  const isMove = isLeaving(view, service, before) || isSameProgram(before, service)
  return startsFirst(service) || (isMove && !hasOwnData(service))
}

/**
 * Returns whether the service has a single replica with a writable volume or bind mount. Such a
 * service probably expects to be the only writer. A second task could corrupt the data, even from
 * another node, because nodes can share storage.
 */
function hasOwnData({ spec }: Service): boolean {
  const { mode } = spec ?? {}
  if (mode?.kind !== 'replicated' || mode.replicated.replicas > 1) return false
  return (spec?.task?.container?.mounts ?? []).some(
    ({ type, source, readOnly }) => type !== 'tmpfs' && source !== '' && !readOnly,
  )
}

function startsFirst(service: Service): boolean {
  return findUpdateConfig(service)?.order === 'start-first'
}

/**
 * Returns whether `rebalance.ts` marked the task for a move to another node, to spread its
 * service's tasks evenly.
 */
export function isMoving(task: Task): boolean {
  return task.moveUntilMs > 0
}

/**
 * Returns whether the task must leave its node: the node is drained or no longer satisfies the
 * constraints, or the service is being rebalanced.
 */
export function isLeaving(view: View, service: Service, task: Task): boolean {
  const node = view.nodes.get(task.nodeId)
  return (
    node !== undefined &&
    node.status?.state !== 'down' &&
    isWanted(task.desiredState) &&
    !isTerminal(getState(task)) &&
    isMovable(service) &&
    (node.spec?.availability === 'drain' || isMoving(task) || isMisplaced(task, service, node))
  )
}

/**
 * Returns whether the drain deadline of the task's node has passed, so that the task must end now.
 */
export function isDrainOver(view: View, task: Task, now: number): boolean {
  const node = view.nodes.get(task.nodeId)
  return node?.spec?.availability === 'drain' && now >= node.drainUntilMs
}
