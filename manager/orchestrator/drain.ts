/**
 * The drain reconciler moves tasks off nodes that are drained or no longer satisfy the tasks'
 * constraints (docs/task-model.md). This is an extension to Docker Swarm. A running task keeps
 * running while its successor is prepared on another node. If the two can safely run at the same
 * time (`draining-tasks.ts`), the old task runs until the successor is running. Otherwise the old
 * task stops first, as soon as the disruption budget allows. Tasks that are not running yet are
 * replaced at once. At a node's drain deadline, all its remaining tasks are stopped.
 *
 * If a drain is cancelled midway, a slot can be left with two tasks. This reconciler then stops the
 * surplus task.
 */

import type { Service, Task } from '../../proto/gen/objects.ts'
import { getServesMs, isRunningOnce } from '../model/history/one-time.ts'
import { isTaskDirty } from '../model/outdated-task.ts'
import { toStable, type Version } from '../model/routes/canary.ts'
import { isHeldBack, versionFor } from '../model/start-order.ts'
import { isResuming, waitsForOperation } from '../model/volumes/placement.ts'
import type { Change } from '../store/change.ts'
import type { Reconcile, Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { countDisruptionsLeft } from './disruption.ts'
import {
  isDrainOver,
  isLeaving,
  isMovable,
  isMoving,
  mayRunBeside,
  mayWaitForRoom,
} from './draining-tasks.ts'
import { needsAddressOf } from './overlap.ts'
import { type KeyOutcome, NOTHING, newReconciler, serviceOfKey } from './reconciler.ts'
import { replaceTask } from './restart.ts'
import {
  createSuccessor,
  endTasks,
  getPlaceDeadlineMs,
  isPrepared,
  isUnplaced,
  isUp,
  listBestFirst,
  listSlots,
  listWanted,
  type Slot,
} from './slots.ts'
import { earlier } from './timers.ts'

export function newDrainReconciler(): Reconcile {
  /**
   * The ids of services that still have tasks to move. Such a service is rechecked whenever one of
   * its tasks changes.
   */
  const unsettled = new Set<string>()
  return newReconciler({
    listTouched: (round) => {
      if (round.changed.all) unsettled.clear()
      return listTouched(round, unsettled)
    },
    reconcileKey: (round, serviceId) => {
      const look = reconcileKey(round, serviceId)
      if (look === NOTHING) unsettled.delete(serviceId)
      else unsettled.add(serviceId)
      return look
    },
    subjectOf: serviceOfKey,
    keysPerRound: 10,
  })
}

function listTouched({ view, changed }: Round, unsettled: ReadonlySet<string>): Iterable<string> {
  if (changed.all) return [...view.services.list()].map((service) => service.id)
  const ids = new Set(changed.ids.services)
  // A waiting task may have lost the last node that it could move to.
  if (changed.ids.nodes.size > 0) for (const id of unsettled) ids.add(id)
  for (const id of changed.ids.nodes)
    for (const task of view.tasks.by('node', id)) ids.add(task.serviceId)
  for (const id of changed.ids.tasks) {
    const task = view.tasks.get(id)
    if (task === undefined) continue
    const isDrained = view.nodes.get(task.nodeId)?.spec?.availability === 'drain'
    if (isDrained || isMoving(task) || unsettled.has(task.serviceId)) ids.add(task.serviceId)
  }
  return ids
}

type Drain = {
  readonly round: Round
  readonly service: Service
  /**
   * The remaining disruption budget: how many more of the service's running tasks may be stopped.
   */
  left: number
}

function reconcileKey(round: Round, serviceId: string): KeyOutcome {
  const service = round.view.services.get(serviceId)
  if (service === undefined || !isMovable(service)) return NOTHING
  const stable = reconcileVersion(round, toStable(service), 'stable')
  const canary = service.canary && reconcileVersion(round, service, 'canary')
  if (canary === undefined || canary === NOTHING) return stable
  const changes = [...stable.changes, ...canary.changes]
  return { changes, nextMs: earlier(stable.nextMs, canary.nextMs) }
}

function reconcileVersion(round: Round, service: Service, version: Version): KeyOutcome {
  const slots = listSlots(round.view, service, version).map((slot) => ({
    slot,
    ...partitionTasks(round.view, service, slot),
  }))
  if (slots.every(({ leaving, staying }) => leaving.length === 0 && staying.length < 2))
    return NOTHING
  const drain = { round, service, left: countDisruptionsLeft(round, service) }
  const changes: Change[] = []
  let nextMs: number | undefined
  for (const { slot, leaving, staying } of slots) {
    changes.push(...endSurplus(drain, staying))
    changes.push(...migrateSlot(drain, { slot, leaving, staying }))
    if (leaving.length === 0) continue
    const untilMs = leaving.flatMap((task) => [
      getDeadlineMs(round.view, task),
      // The task may then turn out to be a server.
      isRunningOnce(round.view, task, round.now) ? task.runningClusterMs + getServesMs(task) : 0,
    ])
    const later = untilMs.filter((atMs) => atMs > round.now)
    nextMs = [...later, getRecheckMs(round, staying)].reduce(earlier, nextMs)
  }
  return { changes, nextMs }
}

type Parts = {
  /** Tasks that should run but must leave their node. */
  readonly leaving: readonly Task[]
  /** The active tasks that are not being moved off a node. Unscheduled tasks are included. */
  readonly staying: readonly Task[]
}

function partitionTasks(view: View, service: Service, slot: Slot): Parts {
  const wanted = listWanted(slot.tasks)
  const leaving = wanted.filter((task) => isLeaving(view, service, task))
  return { leaving, staying: wanted.filter((task) => !leaving.includes(task)) }
}

/**
 * Returns the task's drain deadline, in cluster time. At the deadline, the task is stopped even if
 * it has no running successor.
 */
function getDeadlineMs(view: View, task: Task): number {
  return view.nodes.get(task.nodeId)?.drainUntilMs ?? 0
}

/**
 * A cancelled drain can leave two tasks for one replica. Keeps one of the up-to-date tasks in
 * `staying`, preferably a running one, and stops the other up-to-date tasks. Outdated tasks are
 * left to the rolling update.
 */
function endSurplus({ round, service }: Drain, staying: readonly Task[]): readonly Change[] {
  const current = staying.filter(
    (task) => !isTaskDirty(task, service, round.view.nodes.get(task.nodeId)),
  )
  return endTasks(listBestFirst(current).slice(1), 'shutdown', round.now)
}

/**
 * Moves a replica off its node. The replacement is created at once. The old task is stopped in any
 * of these cases:
 * - It is not running yet.
 * - The replacement is running.
 * - The node's drain has timed out.
 * - The replacement cannot start until the old task stops, and the service can afford one more
 *   unavailable replica (see `disruption.ts`).
 */
function migrateSlot(
  drain: Drain,
  { slot, leaving, staying }: Parts & { readonly slot: Slot },
): readonly Change[] {
  const { round, service } = drain
  const [best, ...others] = listBestFirst(leaving)
  if (best === undefined) return []
  const changes = [...endTasks(others, 'shutdown', round.now)]
  if (staying.some(isUp)) return [...changes, ...endTasks([best], 'shutdown', round.now)]
  const isOver = isDrainOver(round.view, best, round.now)
  // A successor would repeat the run.
  if (!isOver && staying.length === 0 && isRunningOnce(round.view, best, round.now)) return changes
  // The task's volume could not move, so the task first starts again where it was.
  if (!isUp(best) && !isOver && isResuming(round.view, best)) return changes
  if (isUp(best) && !isOver) {
    const [successor] = listBestFirst(staying)
    if (successor === undefined) return [...changes, prepareSuccessor(drain, slot, best)]
    if (!mustStopFirst(drain, best, successor)) return changes
    if (drain.left <= 0) return changes
    drain.left--
  }
  const ended =
    staying.length > 0
      ? endTasks([best], 'shutdown', round.now)
      : replaceTask(round, { service, tasks: slot.tasks }, { task: best, loss: 'drained' })
  return [...changes, ...ended]
}

/**
 * Returns whether the running task must stop before its replacement starts. There are three such
 * cases:
 * - The replacement needs the task's fixed address. This case does not apply to rebalancing.
 * - The replacement is ready to start, but the two tasks must not run at the same time.
 * - The replacement has found no node for `PLACE_WAIT_MS`, and the service allows no other node
 *   (see `mayWaitForRoom`). This case does not apply to rebalancing.
 */
function mustStopFirst({ round, service }: Drain, task: Task, successor: Task): boolean {
  const { view, now } = round
  if (isHeldBack(service, successor)) return false
  if (needsAddressOf(task, successor)) return !isMoving(task)
  if (isUnplaced(successor))
    return (
      !isMoving(task) &&
      now >= getPlaceDeadlineMs(successor) &&
      !waitsForOperation(view, successor) &&
      !mayWaitForRoom(view, service, task)
    )
  return (
    isPrepared(successor) &&
    now >= successor.startAfterMs &&
    (successor.takesRoomOf === task.id ||
      !mayRunBeside(view, service, { before: task, after: successor }))
  )
}

/**
 * Returns the next time at which a task's start delay or scheduling timeout expires, or undefined
 * if there is none.
 */
function getRecheckMs({ now }: Round, staying: readonly Task[]): number | undefined {
  return staying
    .flatMap((task) => [task.startAfterMs, isUnplaced(task) ? getPlaceDeadlineMs(task) : 0])
    .filter((atMs) => atMs > now)
    .reduce<number | undefined>(earlier, undefined)
}

function prepareSuccessor({ round, service }: Drain, slot: Slot, task: Task): Change {
  return createSuccessor(round, versionFor(service, task), {
    slot: slot.number,
    nodeId: '',
    desired: 'ready',
    after: slot.tasks.at(-1),
    replaces: task,
  })
}
