/**
 * The reaper deletes old tasks. In each slot, it keeps as many ended tasks as the cluster's history
 * limit says, and as many as are needed to count restart attempts. When a service is removed, its
 * tasks get the desired state `remove`. Such tasks are deleted as soon as no node can be running
 * them any more.
 *
 * The reaper also marks tasks as orphaned if no node will report their end. This is the case if
 * their node was removed, or if it has been down for a day since the tasks should have ended.
 */
import { DAY_MS } from '../../lib/clock.ts'
import type { Node, Service, Task } from '../../proto/gen/objects.ts'
import { compareTaskState, isTerminal, isWanted } from '../../proto/task-state.ts'
import { getState, isDead, withDesired, withManagerState } from '../model/task.ts'
import { isUnderWay } from '../model/update-status.ts'
import type { Change } from '../store/change.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { getFencedUntilMs } from './lost-tasks.ts'
import { isSlotKey, type Look, NOTHING, newReconciler, serviceOfKey } from './reconciler.ts'
import { findDone, getMaxAttempts, isAttempt } from './restart-policy.ts'
import { listSlotTasks, listWanted, updateTask } from './slots.ts'

/**
 * A task on a node that is down is marked as orphaned this long after the managers ordered it to
 * end.
 */
export const ORPHAN_MS: number = DAY_MS
/**
 * The number of ended tasks to keep in each slot if the cluster has no settings yet. It is Docker
 * Swarm's default.
 */
const HISTORY_LIMIT = 5

/**
 * Creates the reaper, the control loop that deletes tasks. It checks single tasks, which may have
 * to be marked as orphaned, marked for removal, or deleted. It also checks slots, because only a
 * limited number of ended tasks is kept in each slot.
 */
export function newReaper(): Reconcile {
  return newReconciler({
    listTouched,
    lookAt: (round, key) => (isSlotKey(key) ? trimSlot(round, key) : lookAtTask(round, key)),
    subjectOf: (key) => (isSlotKey(key) ? serviceOfKey(key) : { table: 'tasks', id: key }),
    keysPerRound: 500,
  })
}

/**
 * Returns the ids of the tasks to check because the task, its node, its service or the history
 * limit has changed. The service matters because tasks that an update has created are kept until
 * the update ends.
 */
function listTouched({ view, changed }: Round): Iterable<string> {
  if (changed.all || changed.ids.clusters.size > 0) return listIds(view.tasks.list())
  const ids = new Set(changed.ids.tasks)
  for (const nodeId of changed.ids.nodes)
    for (const id of listIds(view.tasks.by('node', nodeId))) ids.add(id)
  for (const serviceId of changed.ids.services)
    for (const id of listIds(view.tasks.by('service', serviceId))) ids.add(id)
  return ids
}

function listIds(tasks: Iterable<Task>): readonly string[] {
  return [...tasks].map((task) => task.id)
}

function lookAtTask(round: Round, taskId: string): Look {
  const task = round.view.tasks.get(taskId)
  if (task === undefined) return NOTHING
  const changes = decideFate(round, task)
  const key = changes.length === 0 && isDead(task) ? slotKey(task) : undefined
  const inWayMs = getInWayMs(round.view, task)
  return {
    changes,
    nextMs: inWayMs > round.now ? inWayMs : getOrphanMs(round.view, task),
    more: key === undefined ? [] : [key],
  }
}

function decideFate(round: Round, task: Task): readonly Change[] {
  const state = getState(task)
  const isOnNode = compareTaskState(state, 'assigned') >= 0 && !isTerminal(state)
  if (task.desiredState === 'remove' && !isOnNode)
    return getInWayMs(round.view, task) > round.now ? [] : [removeTask(task)]
  if (isOnNode && isOverdue(round, task)) return [orphan(round, task)]
  if (task.desiredState !== 'remove' && round.view.services.get(task.serviceId) === undefined)
    return [updateTask(withDesired(task, 'remove', round.now))]
  return []
}

function isOverdue({ view, now }: Round, task: Task): boolean {
  if (task.nodeId === '') return false
  if (view.nodes.get(task.nodeId) === undefined) return true
  const orphanMs = getOrphanMs(view, task)
  return orphanMs !== undefined && orphanMs <= now
}

/**
 * Returns the cluster time until which an orphaned task may still be running on its node, because
 * only its agent can stop it. The task's successor must not start earlier.
 */
function getInWayMs(view: View, task: Task): number {
  return getState(task) === 'orphaned' ? (getFencedUntilMs(view, task) ?? 0) : 0
}

/**
 * Returns the cluster time at which the task will be marked as orphaned if its node does not
 * return. Returns undefined if the node can still report the end of the task.
 */
function getOrphanMs(view: View, task: Task): number | undefined {
  if (isWanted(task.desiredState) || isDead(task)) return undefined
  const node: Node | undefined = view.nodes.get(task.nodeId)
  if (node?.status?.state !== 'down') return undefined
  return Math.max(task.desiredClusterMs + ORPHAN_MS, getFencedUntilMs(view, task) ?? 0)
}

function orphan(round: Round, task: Task): Change {
  const isGone = round.view.nodes.get(task.nodeId) === undefined
  const error = isGone ? 'the node was removed' : 'the node has been down for 24 hours'
  const { now, wallMs } = round
  return updateTask(
    withManagerState(task, 'orphaned', { now, wallMs, message: 'task orphaned', error }),
  )
}

/**
 * Deletes the oldest ended tasks of a slot if the slot has more of them than the history limit
 * permits.
 */
function trimSlot({ view, now }: Round, key: string): Look {
  const tasks = listSlotTasks(view, key).filter((task) => task.desiredState !== 'remove')
  const dead = tasks.filter((task) => isDead(task) && !isWanted(task.desiredState))
  const limit = getHistoryLimit(view, dead)
  if (limit < 0 || dead.length <= limit) return NOTHING
  const service = view.services.get(tasks[0]?.serviceId ?? '')
  const isFree = listWanted(tasks).length === 0
  // The number of restart attempts is determined from the ended tasks of the slot. So tasks that
  // count as an attempt are deleted last.
  const isKeptLonger = (task: Task): boolean => getMaxAttempts(task) > 0 && isAttempt(task, tasks)
  // Tasks that must be kept are filtered out first, so that the oldest are chosen only among those
  // that can be deleted.
  const candidates = dead.filter(
    (task) =>
      !(isFree && task === tasks.at(-1)) &&
      task !== findDone(tasks, service?.jobStatus?.iteration ?? 0) &&
      !isReasonToStay(task, tasks, service),
  )
  const removed = [
    ...candidates.filter((task) => !isKeptLonger(task)),
    ...candidates.filter(isKeptLonger),
  ]
    .slice(0, dead.length - limit)
    .filter((task) => !isMadeByUpdateUnderWay(task, service) && getInWayMs(view, task) <= now)
  // A task may have been kept only because of another task that is deleted now. So the slot is
  // checked again.
  return { changes: removed.map(removeTask), more: removed.length === 0 ? [] : [key] }
}

/**
 * Returns whether the task was created by an update that is still running. The update needs such
 * tasks to determine which slots it has replaced, and when.
 */
function isMadeByUpdateUnderWay(task: Task, service: Service | undefined): boolean {
  return task.madeByUpdate && isUnderWay(service?.updateStatus)
}

/**
 * Returns whether this failed task is the reason why an older task of the slot keeps running. If
 * the failed task were deleted, the update would try to replace the older task again.
 */
function isReasonToStay(task: Task, tasks: readonly Task[], service: Service | undefined): boolean {
  return (
    task.madeByUpdate &&
    task.specVersion === service?.specVersion &&
    service.updateStatus?.failedTaskIds.includes(task.id) === true &&
    listWanted(tasks).some((other) => other.specVersion < task.specVersion)
  )
}

/**
 * Returns the number of ended tasks to keep in a slot. A negative number means that all of them are
 * kept.
 */
function getHistoryLimit(view: View, dead: readonly Task[]): number {
  const [cluster] = view.clusters.list()
  const limit = cluster?.spec?.taskHistoryLimit ?? HISTORY_LIMIT
  const attempts = Math.max(0, ...dead.map(getMaxAttempts))
  return limit < 0 || attempts === 0 ? limit : Math.max(limit, attempts + 1)
}

function removeTask(task: Task): Change {
  return { kind: 'remove', table: 'tasks', id: task.id }
}
