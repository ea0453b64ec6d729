/**
 * Determines which tasks are moved to another node rather than just stopped. Only tasks of
 * replicated services are moved. A task is moved if its node is drained, if its node violates its
 * placement constraints, or if `rebalance.ts` selected it.
 *
 * The old task runs at least until the new container is created. If the two tasks can safely
 * overlap, the old task keeps running until the new one has started.
 *
 * If no node has room for the new task, a drain usually stops the old task after a short wait (see
 * `mayStayUntilDeadline`).
 */
import type { Service, Task } from '../../proto/gen/objects.ts'
import { isTerminal, isWanted } from '../../proto/task-state.ts'
import { isFenced } from '../model/disconnect.ts'
import { isMisplaced, isSameProgram } from '../model/outdated-task.ts'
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
 * Returns whether the task keeps running until the drain deadline if no other node has room.
 * Services that ask to stay available get this extra time.
 */
export function mayStayUntilDeadline(view: View, service: Service, task: Task): boolean {
  const isDrained = view.nodes.get(task.nodeId)?.spec?.availability === 'drain'
  return isDrained && (startsFirst(service) || service.spec?.disruptionBudget !== undefined)
}

/**
 * Returns whether a new task can run at the same time as the old task that it replaces. The first
 * matching rule applies:
 * - No, if either task must never overlap with another (fencing).
 * - No, if both use the same node's host network.
 * - Yes, if the service uses start-first updates.
 * - Yes, if only the node changes, unless the service has a single replica with writable storage.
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
