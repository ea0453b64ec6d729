/**
 * The drain reconciler moves tasks away from nodes that are drained or no longer satisfy the
 * constraints (docs/task-model.md). This is an extension to Docker Swarm. A running task continues
 * while its successor is prepared on another node. If both tasks may run at the same time, the old
 * task continues until the successor is running. Otherwise the old task ends before the successor
 * starts, as soon as the disruption budget permits it. Tasks that are not running yet are replaced
 * at once.
 *
 * At the drain deadline of a node, all remaining tasks on the node end at once. If the node may
 * keep its tasks after all, this reconciler ends the successors that are no longer needed.
 */
import type { Service, Task } from '../../proto/gen/objects.ts'
import { isTaskDirty } from '../model/dirty.ts'
import { isHeldBack, versionFor } from '../model/start-order.ts'
import { getState, newTask } from '../model/task.ts'
import type { Change } from '../store/change.ts'
import type { Reconcile, Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { countDisruptionsLeft } from './disruption.ts'
import {
  isDrainOver,
  isLeaving,
  isMoved,
  isMoving,
  isWaitedFor,
  mayRunBeside,
} from './draining-tasks.ts'
import { type Look, NOTHING, newReconciler, serviceOfKey } from './reconciler.ts'
import { replaceTask } from './restart.ts'
import {
  createTask,
  endTasks,
  getHopelessMs,
  isPrepared,
  isUnplaced,
  listByMerit,
  listSlots,
  listWanted,
  type Slot,
} from './slots.ts'
import { earlier } from './timers.ts'

export function newDrainReconciler(): Reconcile {
  /**
   * The ids of services with tasks that still have to be moved. These services are checked again
   * after every change of their tasks.
   */
  const unsettled = new Set<string>()
  return newReconciler({
    listTouched: (round) => {
      if (round.changed.all) unsettled.clear()
      return listTouched(round, unsettled)
    },
    lookAt: (round, serviceId) => {
      const look = lookAt(round, serviceId)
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
  /** The remaining disruption budget: how many more running tasks of the service may be ended. */
  left: number
}

function lookAt(round: Round, serviceId: string): Look {
  const service = round.view.services.get(serviceId)
  if (service === undefined || !isMoved(service)) return NOTHING
  const slots = listSlots(round.view, service).map((slot) => ({
    slot,
    ...divide(round.view, service, slot),
  }))
  if (slots.every(({ leaving, staying }) => leaving.length === 0 && staying.length < 2))
    return NOTHING
  const drain = { round, service, left: countDisruptionsLeft(round, service) }
  const changes: Change[] = []
  let nextMs: number | undefined
  for (const { slot, leaving, staying } of slots) {
    changes.push(...endSurplus(drain, staying))
    changes.push(...moveOn(drain, { slot, leaving, staying }))
    if (leaving.length === 0) continue
    const untilMs = leaving.map((task) => getUntilMs(round.view, task))
    const later = untilMs.filter((atMs) => atMs > round.now)
    nextMs = [...later, getLookMs(round, staying)].reduce(earlier, nextMs)
  }
  return { changes, nextMs }
}

type Parts = {
  /** Tasks that should run but must leave their node. */
  readonly leaving: readonly Task[]
  /** Tasks that should run and may stay on their node, or have no node yet. */
  readonly staying: readonly Task[]
}

function divide(view: View, service: Service, slot: Slot): Parts {
  const wanted = listWanted(slot.tasks)
  const leaving = wanted.filter((task) => isLeaving(view, service, task))
  return { leaving, staying: wanted.filter((task) => !leaving.includes(task)) }
}

/**
 * Returns the cluster time of the drain deadline for this task. At this time the task ends even if
 * it has no running successor.
 */
function getUntilMs(view: View, task: Task): number {
  return view.nodes.get(task.nodeId)?.drainUntilMs ?? 0
}

/**
 * Ends the surplus tasks of a slot. `staying` contains the slot's tasks that may stay on their
 * nodes. If several of them are up to date, only the best one continues. Tasks that are out of date
 * are not changed here, because the update replaces them.
 */
function endSurplus({ round, service }: Drain, staying: readonly Task[]): readonly Change[] {
  const current = staying.filter(
    (task) => !isTaskDirty(task, service, round.view.nodes.get(task.nodeId)),
  )
  return endTasks(listByMerit(current).slice(1), 'shutdown', round.now)
}

/**
 * Replaces a task that must leave its node. If the task is running, its successor is prepared
 * first. The task then ends in one of three cases: another task of the slot is running, the drain
 * deadline has passed, or the task must end before its successor starts and the disruption budget
 * permits it. A task that is not running yet is replaced at once.
 */
function moveOn(
  drain: Drain,
  { slot, leaving, staying }: Parts & { readonly slot: Slot },
): readonly Change[] {
  const { round, service } = drain
  const [best, ...others] = listByMerit(leaving)
  if (best === undefined) return []
  const changes = [...endTasks(others, 'shutdown', round.now)]
  const isUp = staying.some((task) => getState(task) === 'running')
  if (isUp) return [...changes, ...endTasks([best], 'shutdown', round.now)]
  const runs = best.desiredState === 'running' && getState(best) === 'running'
  if (runs && !isDrainOver(round.view, best, round.now)) {
    const [successor] = listByMerit(staying)
    if (successor === undefined) return [...changes, prepareSuccessor(drain, slot, best)]
    if (!isToMakeRoom(drain, best, successor)) return changes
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
 * Returns whether the running task must end before its successor can start. It must if the
 * successor is prepared but the two may not run at the same time. It also must if no node has had
 * room for the successor for a long time, unless the task is allowed to stay until the drain
 * deadline.
 */
function isToMakeRoom({ round, service }: Drain, task: Task, successor: Task): boolean {
  const { view, now } = round
  if (isHeldBack(service, successor)) return false
  if (isUnplaced(successor))
    return !isMoving(task) && !isWaitedFor(view, service, task) && now >= getHopelessMs(successor)
  return (
    isPrepared(successor) &&
    now >= successor.startAfterMs &&
    (successor.takesRoomOf === task.id ||
      !mayRunBeside(view, service, { before: task, after: successor }))
  )
}

/**
 * Returns the cluster time at which the slot must be checked again even if nothing changes. Returns
 * undefined if no further check is necessary.
 */
function getLookMs({ now }: Round, staying: readonly Task[]): number | undefined {
  return staying
    .flatMap((task) => [task.startAfterMs, isUnplaced(task) ? getHopelessMs(task) : 0])
    .filter((atMs) => atMs > now)
    .reduce<number | undefined>(earlier, undefined)
}

function prepareSuccessor({ round, service }: Drain, slot: Slot, task: Task): Change {
  const made = newTask(
    versionFor(service, task),
    {
      slot: slot.number,
      nodeId: '',
      desired: 'ready',
      after: slot.tasks.at(-1),
      replaces: task,
    },
    round,
  )
  return createTask(made)
}
