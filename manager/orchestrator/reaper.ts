/**
 * The reaper deletes old tasks. The cluster's history limit sets how many ended tasks each replica
 * keeps. More are kept if the restart policy needs to count them. The tasks of a removed service
 * get the desired state `remove`, and are deleted once no node can still be running them.
 *
 * The reaper also marks a task as orphaned if the task's node was removed, or is still down a day
 * after the task was told to stop. No node will report such a task's end. It also removes the
 * networks that only such tasks have kept (`leftover-networks.ts`).
 */
import { DAY_MS, HOUR_MS } from '../../lib/clock.ts'
import type { Node, Service, Task } from '../../proto/gen/objects.ts'
import { compareTaskState, isTerminal, isWanted } from '../../proto/task-state.ts'
import { hasStarted } from '../model/mounts/host-folders.ts'
import { findUnkeptTask, listAnonymousPaths } from '../model/mounts/unkept-data.ts'
import { isLeftover } from '../model/networks.ts'
import { getState, isDead, isJobTask, withDesired, withManagerState } from '../model/task.ts'
import { isUnderWay } from '../model/update-status.ts'
import { mayWriteOn } from '../model/volumes/loss.ts'
import type { Change } from '../store/change.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { planLeftover } from './leftover-networks.ts'
import { getFencedUntilMs } from './lost-tasks.ts'
import { isSlotKey, type KeyOutcome, NOTHING, newReconciler, serviceOfKey } from './reconciler.ts'
import { findDone, getMaxAttempts, isAttempt } from './restart-policy.ts'
import { listSlotTasks, listWanted, updateTask } from './slots.ts'

/** A task on a down node is marked as orphaned this long after the managers told it to stop. */
export const ORPHAN_MS: number = DAY_MS
/**
 * The number of ended tasks to keep per slot if the cluster has no settings yet. This is Docker
 * Swarm's default.
 */
const HISTORY_LIMIT = 5
const NETWORK_KEY = 'network:'

/**
 * Creates the reaper, the control loop that cleans up tasks:
 * - It marks a task as orphaned if the task's node is removed or stays down too long.
 * - It marks the tasks of removed services for removal.
 * - It deletes a task that is marked for removal once the task has stopped.
 * - It deletes ended tasks beyond the history limit.
 */
export function newReaper(): Reconcile {
  return newReconciler({
    listTouched,
    reconcileKey: (round, key) => {
      if (key.startsWith(NETWORK_KEY))
        return { changes: planLeftover(round.view, key.slice(NETWORK_KEY.length)) }
      return isSlotKey(key) ? trimSlot(round, key) : reconcileTask(round, key)
    },
    subjectOf: (key) => {
      if (key.startsWith(NETWORK_KEY))
        return { table: 'networks', id: key.slice(NETWORK_KEY.length) }
      return isSlotKey(key) ? serviceOfKey(key) : { table: 'tasks', id: key }
    },
    keysPerRound: 500,
  })
}

/**
 * Returns the ids of the tasks that the reaper must check. A task is included if the task, its node
 * or its service changed. If the cluster settings changed, all tasks are included. Services matter
 * because tasks created by a rolling update can be deleted only after the update ends.
 */
function listTouched({ view, changed }: Round): Iterable<string> {
  if (changed.all || changed.ids.clusters.size > 0)
    return [...listIds(view.tasks.list()), ...listLeftoverKeys(view, listIds(view.networks.list()))]
  const ids = new Set([...changed.ids.tasks, ...listLeftoverKeys(view, [...changed.ids.networks])])
  for (const nodeId of changed.ids.nodes)
    for (const id of listIds(view.tasks.by('node', nodeId))) ids.add(id)
  for (const serviceId of changed.ids.services)
    for (const id of listIds(view.tasks.by('service', serviceId))) ids.add(id)
  return ids
}

function listIds(objects: Iterable<{ readonly id: string }>): readonly string[] {
  return [...objects].map(({ id }) => id)
}

function listLeftoverKeys(view: View, networkIds: readonly string[]): readonly string[] {
  return networkIds.filter((id) => isLeftover(view.networks.get(id))).map((id) => NETWORK_KEY + id)
}

function reconcileTask(round: Round, taskId: string): KeyOutcome {
  const task = round.view.tasks.get(taskId)
  if (task === undefined) return NOTHING
  const changes = planCleanup(round, task)
  // The start of a task ends the need for the anonymous volumes of its predecessor.
  const mayTrim =
    isDead(task) || (hasStarted(task) && (task.keepsVolumes || listAnonymousPaths(task).length > 0))
  const key = changes.length === 0 && mayTrim ? slotKey(task) : undefined
  const networkIds = task.networks.map(({ networkId }) => networkId)
  const inWayMs = getBlockingUntilMs(round.view, task)
  return {
    changes,
    nextMs:
      inWayMs > round.now ? inWayMs : (getOrphanMs(round, task) ?? getExpiryMs(round.view, task)),
    more: [...(key === undefined ? [] : [key]), ...listLeftoverKeys(round.view, networkIds)],
  }
}

function planCleanup(round: Round, task: Task): readonly Change[] {
  const state = getState(task)
  const isOnNode = compareTaskState(state, 'assigned') >= 0 && !isTerminal(state)
  if (task.desiredState === 'remove' && !isOnNode)
    return getBlockingUntilMs(round.view, task) > round.now ? [] : [removeTask(task)]
  if ((getExpiryMs(round.view, task) ?? Infinity) <= round.now) return [removeTask(task)]
  if (isOnNode && isOverdue(round, task)) return [orphan(round, task)]
  if (task.desiredState !== 'remove' && round.view.services.get(task.serviceId) === undefined)
    return [updateTask(withDesired(task, 'remove', round.now))]
  return []
}

/**
 * Returns the cluster time at which to delete a global service's ended task whose node was removed.
 * Returns undefined for any other task. The task history limit would never delete such a task,
 * because a removed node gets no newer tasks.
 */
function getExpiryMs(view: View, task: Task): number | undefined {
  if (task.slot !== 0 || isJobTask(task) || isWanted(task.desiredState) || !isDead(task))
    return undefined
  return view.nodes.get(task.nodeId) === undefined ? task.desiredClusterMs + DAY_MS : undefined
}

function isOverdue(round: Round, task: Task): boolean {
  if (task.nodeId === '') return false
  if (round.view.nodes.get(task.nodeId) === undefined) return true
  const orphanMs = getOrphanMs(round, task)
  return orphanMs !== undefined && orphanMs <= round.now
}

/**
 * Returns the latest cluster time at which an orphaned task might still be running on its
 * unreachable node. The task's successor must not start before then. This applies only to fenced
 * tasks, meaning tasks that the agent stops when it loses contact with the managers. Returns 0 for
 * other tasks.
 */
function getBlockingUntilMs(view: View, task: Task): number {
  return getState(task) === 'orphaned' ? (getFencedUntilMs(view, task) ?? 0) : 0
}

/**
 * Returns the time at which to mark a task as orphaned because its node has been down for too long.
 * Returns undefined unless the node is down and the task has been told to stop but has not ended.
 */
function getOrphanMs({ view, now }: Round, task: Task): number | undefined {
  if (isWanted(task.desiredState) || isDead(task)) return undefined
  const node: Node | undefined = view.nodes.get(task.nodeId)
  if (node?.status?.state !== 'down') return undefined
  const dueMs = Math.max(task.desiredClusterMs + ORPHAN_MS, getFencedUntilMs(view, task) ?? 0)
  // An orphan may be deleted, and the stated loss of its volume would then miss its writes.
  return dueMs <= now && mayWriteOn(view, task) ? now + HOUR_MS : dueMs
}

function orphan(round: Round, task: Task): Change {
  const isGone = round.view.nodes.get(task.nodeId) === undefined
  const error = isGone ? 'the node was removed' : 'the node has been down for 24 hours'
  const { now, wallMs } = round
  return updateTask(
    withManagerState(task, 'orphaned', { now, wallMs, message: 'task orphaned', error }),
  )
}

/** Deletes a slot's oldest ended tasks if their number exceeds the history limit. */
function trimSlot({ view, now }: Round, key: string): KeyOutcome {
  const tasks = listSlotTasks(view, key).filter((task) => task.desiredState !== 'remove')
  const dead = tasks.filter((task) => isDead(task) && !isWanted(task.desiredState))
  const limit = getHistoryLimit(view, dead)
  if (limit < 0 || dead.length <= limit) return NOTHING
  const service = view.services.get(tasks[0]?.serviceId ?? '')
  const isFree = listWanted(tasks).length === 0
  // Prefer to keep the tasks that count as restart attempts. The restart policy counts them to
  // enforce its limit.
  const isKeptLonger = (task: Task): boolean => getMaxAttempts(task) > 0 && isAttempt(task, tasks)
  const iteration = dead[0]?.scheduled ? dead[0].jobIteration : (service?.jobStatus?.iteration ?? 0)
  // A node deletes anonymous volumes with their task.
  const unkept = service && findUnkeptTask(view, service)
  const candidates = dead.filter(
    (task) =>
      task.id !== unkept?.id &&
      !(isFree && task === tasks.at(-1)) &&
      task !== findDone(tasks, iteration) &&
      !isFailureEvidence(task, tasks, service),
  )
  const removed = [
    ...candidates.filter((task) => !isKeptLonger(task)),
    ...candidates.filter(isKeptLonger),
  ]
    .slice(0, dead.length - limit)
    .filter(
      (task) => !isMadeByUpdateUnderWay(task, service) && getBlockingUntilMs(view, task) <= now,
    )
  // If tasks were deleted, trim the slot's history again. Some of the rules above depend on the
  // slot's other tasks, so more tasks might be deletable now.
  return { changes: removed.map(removeTask), more: removed.length === 0 ? [] : [key] }
}

/**
 * Returns whether an update in progress created the task. Such a task is not deleted, because it
 * records the update's progress.
 */
function isMadeByUpdateUnderWay(task: Task, service: Service | undefined): boolean {
  return task.madeByUpdate && isUnderWay(service?.updateStatus)
}

/**
 * Returns whether the task is an update's new task that failed while the old task kept running. The
 * failed task must not be deleted. Without it, the update would forget the failure and repeat the
 * attempt.
 */
function isFailureEvidence(
  task: Task,
  tasks: readonly Task[],
  service: Service | undefined,
): boolean {
  return (
    task.madeByUpdate &&
    task.specVersion === service?.specVersion &&
    service.updateStatus?.failedTaskIds.includes(task.id) === true &&
    listWanted(tasks).some((other) => other.specVersion < task.specVersion)
  )
}

/** Returns how many ended tasks to keep in a slot. A negative number means all of them. */
function getHistoryLimit(view: View, dead: readonly Task[]): number {
  const limit = getTaskHistoryLimit(view)
  const attempts = Math.max(0, ...dead.map(getMaxAttempts))
  return limit < 0 || attempts === 0 ? limit : Math.max(limit, attempts + 1)
}

/** Returns the swarm's setting for the number of ended tasks per slot. */
export function getTaskHistoryLimit(view: View): number {
  const [cluster] = view.clusters.list()
  return cluster?.spec?.taskHistoryLimit ?? HISTORY_LIMIT
}

function removeTask(task: Task): Change {
  return { kind: 'remove', table: 'tasks', id: task.id }
}
