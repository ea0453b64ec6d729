/**
 * Determines which tasks are moved to another node rather than just stopped. Only tasks of
 * replicated services are moved. A task is moved if its node is drained, if its node violates its
 * placement constraints, or if `rebalance.ts` selected it.
 *
 * The old task runs at least until the new container is created. If the two tasks can safely
 * overlap, the old task keeps running until the new one has started.
 *
 * If no node has room for the new task, the old task keeps running (see `mayWaitForRoom`).
 */

import type { Node, Service, Task } from '../../proto/gen/objects.ts'
import { isTerminal, isWanted } from '../../proto/task-state.ts'
import { listWrittenMounts } from '../../rules/volume-mounts.ts'
import { getMostReplicas } from '../model/autoscaling/replicas.ts'
import { isFenced } from '../model/disconnect.ts'
import { findFolderTie } from '../model/mounts/host-folders.ts'
import { isMisplaced, isSameProgram, matchesPlacement } from '../model/outdated-task.ts'
import { hostPortsOf } from '../model/reservations.ts'
import { mayShareVolumes } from '../model/succession/shared-volumes.ts'
import { getState } from '../model/task.ts'
import { getUpdateConfig } from '../model/update-status.ts'
import { findLimitedVolume } from '../model/volumes/databases.ts'
import { mounterOf } from '../model/volumes/homes.ts'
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
 * Returns whether the task keeps running while its successor finds no node. It does if another node
 * is merely full, paused or down.
 *
 * If the service's own rules exclude all other nodes, the task cannot move. Taking its node away is
 * then an order to stop it, as for a global service. A service that asks to stay available still
 * keeps the task until the drain deadline.
 */
export function mayWaitForRoom(view: View, service: Service, task: Task): boolean {
  const isDrained = view.nodes.get(task.nodeId)?.spec?.availability === 'drain'
  if (isDrained && (startsFirst(view, service) || service.spec?.disruptionBudget !== undefined))
    return true
  const tie = findFolderTie(view, mounterOf(service, task.slot))
  const perNode = hostPortsOf(task).length > 0 ? 1 : service.spec?.task?.placement?.maxReplicas
  const hasFreeSlot = ({ id }: Node): boolean =>
    !perNode || countReplicas(view, service, id) < perNode
  return [...view.nodes.list()].some(
    (node) =>
      node.spec?.availability !== 'drain' &&
      matchesPlacement(service, node) &&
      hasFreeSlot(node) &&
      (tie?.nodes.some(({ id }) => id === node.id) ?? true),
  )
}

function countReplicas(view: View, service: Service, nodeId: string): number {
  return [...view.tasks.by('node', nodeId)].filter(
    (task) => task.serviceId === service.id && isWanted(task.desiredState),
  ).length
}

/**
 * Returns whether a new task can run at the same time as the old task that it replaces. The first
 * matching rule applies:
 * - No, if either task must never overlap with another (fencing).
 * - No, if both use the same node's host network.
 * - No, if the new task writes to a volume that allows only one writer.
 * - Yes, if the service uses start-first updates.
 * - Yes, if only the node changes, unless the service has a single replica with writable storage.
 * - Yes, if the service names no order, and several replicas already write to its volumes.
 * - Otherwise no.
 */
export function mayRunBeside(
  view: View,
  service: Service,
  { before, after }: { readonly before: Task; readonly after: Task },
): boolean {
  if (isFenced(before) || isFenced(after) || shareHostNetwork(before, after)) return false
  if (findLimitedVolume(view, after) !== undefined) return false
  const isMove = isLeaving(view, service, before) || isSameProgram(before, service)
  if (startsFirst(view, service) || (isMove && !hasOwnData(service))) return true
  return !isMove && mayShareVolumes(view, service, before)
}

/**
 * Returns whether the service has a single replica with a writable volume or bind mount. Such a
 * service probably expects to be the only writer. A second task could corrupt the data, even from
 * another node, because nodes can share storage.
 */
function hasOwnData({ spec }: Service): boolean {
  const { mode } = spec ?? {}
  if (mode?.kind !== 'replicated' || getMostReplicas(spec) > 1) return false
  return listWrittenMounts(spec).length > 0
}

function startsFirst(view: View, service: Service): boolean {
  return getUpdateConfig(view, service).order === 'start-first'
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
