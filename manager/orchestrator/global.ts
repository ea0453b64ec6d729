/**
 * The orchestrator for global services and global jobs. It keeps one task on each eligible node,
 * including nodes that join later. A node is eligible if it is active, is not down and satisfies
 * the service's constraints. The scheduler checks platform and resources, and leaves the task
 * pending if the node does not meet these requirements. A paused node keeps its tasks but gets no
 * new ones. If a node is drained, down or no longer eligible, its tasks are shut down. The node
 * gets a new task when it becomes eligible again.
 */

import type { Node, Service, Task } from '../../proto/gen/objects.ts'
import { isTerminal, isWanted } from '../../proto/task-state.ts'
import { isGlobal, isScheduled } from '../model/mode.ts'
import { matchesPlacement } from '../model/outdated-task.ts'
import { getState, isOfOldIteration } from '../model/task.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { findLostMs, getGiveUpMs } from './lost-tasks.ts'
import { isSlotKey, type KeyOutcome, NOTHING, newReconciler, serviceOfKey } from './reconciler.ts'
import { listRedundant } from './restart-policy.ts'
import {
  createSuccessor,
  desiredInSlot,
  endTasks,
  isFilled,
  listSlotTasks,
  listWanted,
} from './slots.ts'
import { earlier } from './timers.ts'

/**
 * Creates the control loop for global services, which have one slot on each node. In each step, the
 * loop checks either a whole service or a single slot.
 */
export function newGlobalReconciler(): Reconcile {
  return newReconciler({
    listTouched,
    reconcileKey: (round, key) =>
      isSlotKey(key) ? reconcileSlot(round, key) : reconcileService(round, key),
    subjectOf: serviceOfKey,
    keysPerRound: 500,
  })
}

/**
 * Returns what to reconcile. A modified service is checked on all nodes. A single node is checked
 * if it changed, or if its task ended or must stop.
 */
function listTouched({ view, changed }: Round): Iterable<string> {
  const keys = new Set(changed.all ? listGlobalIds(view) : changed.ids.services)
  if (changed.ids.nodes.size > 0)
    for (const serviceId of listGlobalIds(view))
      for (const nodeId of changed.ids.nodes) keys.add(`${serviceId}/${nodeId}`)
  for (const id of changed.ids.tasks) {
    const task = view.tasks.get(id)
    if (task === undefined || task.slot !== 0 || task.scheduled) continue
    const key = slotKey(task)
    const isWell = isWanted(task.desiredState) && !isTerminal(getState(task))
    if (!isWell && key !== undefined) keys.add(key)
  }
  return keys
}

function listGlobalIds(view: View): readonly string[] {
  return [...view.services.list()].filter(isKeptOnNodes).map((service) => service.id)
}

/** A scheduled job has tasks only during a run, and `manager/schedules` creates them. */
function isKeptOnNodes(service: Service): boolean {
  return isGlobal(service) && !isScheduled(service)
}

/**
 * Queues a check of each of a global service's slots. There is one slot per node, including removed
 * nodes where the service still has tasks.
 */
function reconcileService({ view }: Round, serviceId: string): KeyOutcome {
  const service = view.services.get(serviceId)
  if (service === undefined || !isKeptOnNodes(service)) return NOTHING
  const more = new Set<string>()
  for (const node of view.nodes.list()) more.add(`${serviceId}/${node.id}`)
  for (const task of view.tasks.by('service', serviceId)) more.add(`${serviceId}/${task.nodeId}`)
  return { changes: [], more }
}

function reconcileSlot(round: Round, key: string): KeyOutcome {
  const [serviceId = '', nodeId = ''] = key.split('/')
  const service = round.view.services.get(serviceId)
  if (service === undefined || !isKeptOnNodes(service)) return NOTHING
  return reconcileNode(round, service, nodeId, listSlotTasks(round.view, key))
}

/** Returns the changes for a node's slot. `all` holds the slot's tasks, oldest first. */
export function reconcileNode(
  round: Round,
  service: Service,
  nodeId: string,
  all: readonly Task[],
): KeyOutcome {
  const node = round.view.nodes.get(nodeId)
  const old = all.filter((task) => isOfOldIteration(task, service))
  if (old.some((task) => task.desiredState !== 'remove'))
    return { changes: endTasks(old, 'remove', round.now) }
  const tasks = all.filter((task) => !old.includes(task))
  const needless = listRedundant(tasks, service.jobStatus?.iteration ?? 0)
  if (needless.length > 0) return { changes: endTasks(needless, 'shutdown', round.now) }
  const wanted = listWanted(tasks)
  if (node?.status?.state === 'down' && mayKeepIfUp(service, node))
    return reconcileDownNode(round, wanted)
  if (node === undefined || !mayKeep(service, node))
    return { changes: endTasks(wanted, 'shutdown', round.now) }
  if (!mayStart(service, node)) {
    const ended = wanted.filter((task) => isTerminal(getState(task)))
    return { changes: endTasks(ended, 'shutdown', round.now) }
  }
  if (isFilled(tasks, round.now)) return NOTHING
  // `restart.ts` starts the task of a returning node, after it has looked at the dependencies.
  const isReturning = tasks.length > 0 && (service.spec?.dependencies.length ?? 0) > 0
  const desired = isReturning ? 'ready' : desiredInSlot(round, service, all)
  const after = all.at(-1)
  return { changes: [createSuccessor(round, service, { slot: 0, nodeId, desired, after }, after)] }
}

/**
 * Sets the desired state of a down node's global tasks to `shutdown`. A task that was last reported
 * as running is spared for as long as the service's disconnect settings allow, in case the node
 * comes back.
 */
function reconcileDownNode({ view, now }: Round, wanted: readonly Task[]): KeyOutcome {
  const untilMs = (task: Task): number =>
    getState(task) === 'running'
      ? Math.max(findLostMs(view, task) ?? 0, getGiveUpMs(view, task))
      : 0
  const lost = wanted.filter((task) => untilMs(task) <= now)
  const nextMs = wanted
    .filter((task) => !lost.includes(task))
    .reduce<number | undefined>((soonest, task) => earlier(soonest, untilMs(task)), undefined)
  return { changes: endTasks(lost, 'shutdown', now), nextMs }
}

function mayKeep(service: Service, node: Node): boolean {
  return node.status?.state !== 'down' && mayKeepIfUp(service, node)
}

/**
 * Returns whether new tasks of the service may start on the node. A node accepts no new tasks if it
 * is paused or has never connected.
 */
export function mayStart(service: Service, node: Node | undefined): boolean {
  if (node === undefined || node.status?.state === 'unknown') return false
  return mayKeep(service, node) && node.spec?.availability === 'active'
}

/**
 * Returns whether the service's existing tasks are allowed to stay on the node. The result does not
 * depend on the node being up.
 */
function mayKeepIfUp(service: Service, node: Node): boolean {
  return node.spec?.availability !== 'drain' && matchesPlacement(service, node)
}
