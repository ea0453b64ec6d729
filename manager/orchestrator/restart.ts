/**
 * The restart reconciler replaces tasks that have ended or cannot continue on their node. It ends
 * the old task and creates a successor at once. The successor is held back: it has the desired
 * state `ready`, so its node can pull the image but does not start the task yet. When the
 * successor's delay is over and its slot is free, it gets the desired state `running`. Tasks that
 * other reconcilers have held back are started in the same way.
 *
 *     old task ──ended──────▶ shutdown + successor held back until now + delay ─┐
 *              ──drained────▶ shutdown + successor held back, no delay ─────────┼─ slot free
 *              ──node lost──▶ shutdown + successor held back, no delay ─────────┤      ▼
 *              ──unseen─────▶ shutdown + successor held back, no delay ─────────┘   running
 *
 * `unseen` means that the task ended together with its daemon or host. `lost-tasks.ts` decides when
 * a task counts as lost because its node is down. If such a task is allowed to resume when its node
 * returns, it is kept alongside its replacement for a while (`returning-tasks.ts`). `drain.ts`
 * moves tasks off a drained node, if possible without an interruption. `global.ts` handles the
 * tasks of global services on lost or drained nodes.
 */
import type { Service, Task } from '../../proto/gen/objects.ts'
import { isTerminal } from '../../proto/task-state.ts'
import { isTaskDirty } from '../model/dirty.ts'
import { isKept, wasFenced } from '../model/disconnect.ts'
import { isGlobal } from '../model/mode.ts'
import { countRestarts, getRestartDelayMs } from '../model/restart-delay.ts'
import { isHeldBack, isWaiting, mayHaveAbandonedTasks, versionFor } from '../model/start-order.ts'
import { getState, isExcusedFailure, newTask, wasEnforced, withDesired } from '../model/task.ts'
import type { Change } from '../store/change.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { isServing } from './disruption.ts'
import { isLeaving, isMovable, mayRunBeside } from './draining-tasks.ts'
import { findLostMs, getGiveUpMs } from './lost-tasks.ts'
import { waitsForRoom } from './overlap.ts'
import { isSlotKey, type KeyOutcome, NOTHING, newReconciler, serviceOfKey } from './reconciler.ts'
import { endedDueToNode, shouldRestart } from './restart-policy.ts'
import { reconcileMissing, willBeUpdated } from './returning-tasks.ts'
import {
  createTask,
  endTasks,
  getFreeMs,
  isMissing,
  isPrepared,
  listSlotTasks,
  listWanted,
  updateTask,
} from './slots.ts'
import { earlier } from './timers.ts'

/**
 * The reason why a task must be replaced. Two values need an explanation:
 * - `unseen`: the task died together with its daemon or host. Its end was noticed only after the
 *   daemon came back.
 * - `fenced`: the agent stopped the task after losing contact with the managers.
 */
type Loss = 'ended' | 'unseen' | 'fenced' | 'lost' | 'drained'

type Lost = { readonly task: Task; readonly loss: Loss }

export type SlotView = {
  readonly service: Service
  /** All tasks of the slot, oldest first. */
  readonly tasks: readonly Task[]
}

/**
 * Creates the control loop that restarts tasks. It checks one slot at a time. When a service
 * changes, it checks all of that service's slots.
 */
export function newRestartReconciler(): Reconcile {
  return newReconciler({
    listTouched,
    reconcileKey: (round, key) =>
      isSlotKey(key) ? reconcileSlot(round, key) : reconcileService(round, key),
    subjectOf: serviceOfKey,
    keysPerRound: 100,
  })
}

/**
 * Returns the keys of the slots to check. A slot is checked if one of its tasks might need a
 * replacement or might now be able to start.
 */
function listTouched({ view, changed }: Round): Iterable<string> {
  if (changed.all) return [...view.services.list()].map((service) => service.id)
  const keys = new Set<string>()
  const touch = (task: Task | undefined): void => {
    const key = task && needsCheck(view, task) ? slotKey(task) : undefined
    if (key !== undefined) keys.add(key)
  }
  for (const id of changed.ids.tasks) touch(view.tasks.get(id))
  for (const id of changed.ids.nodes) for (const task of view.tasks.by('node', id)) touch(task)
  // A task that is waiting to start can be unblocked by a change to its service or to a node. For
  // example, the node of the task's predecessor may have gone down, which ends the wait for the
  // predecessor. So check the slots of waiting tasks again.
  const { nodes, services } = changed.ids
  if (nodes.size > 0 || services.size > 0)
    for (const task of [...view.tasks.by('desired', 'ready'), ...view.tasks.by('lost', 'lost')])
      if (nodes.size > 0 || services.has(task.serviceId)) touch(task)
  return keys
}

function reconcileService({ view }: Round, serviceId: string): KeyOutcome {
  const more = new Set<string>()
  for (const task of view.tasks.by('service', serviceId)) {
    const key = needsCheck(view, task) ? slotKey(task) : undefined
    if (key !== undefined) more.add(key)
  }
  return { changes: [], more }
}

/**
 * Returns whether a change to this task requires checking its slot. No check is needed if the task
 * is running as intended.
 */
function needsCheck(view: View, task: Task): boolean {
  if (task.desiredState !== 'running' || isMissing(task)) return true
  return findLostMs(view, task) !== undefined || findLoss(view, task, 0) !== undefined
}

function reconcileSlot(round: Round, key: string): KeyOutcome {
  const tasks = listSlotTasks(round.view, key)
  const service = round.view.services.get(tasks[0]?.serviceId ?? '')
  if (service === undefined) return NOTHING
  const slot = { service, tasks }
  let nextMs: number | undefined
  const changes: Change[] = []
  for (const task of listWanted(tasks)) {
    const loss = findOwnLoss(round, slot, task)
    if (loss === undefined) {
      const lostMs = findLostMs(round.view, task)
      if (lostMs !== undefined && lostMs > round.now) nextMs = earlier(nextMs, lostMs)
    } else if (loss === 'ended' && round.now < getReplaceMs(round, slot, task))
      nextMs = earlier(nextMs, getReplaceMs(round, slot, task))
    else {
      const replaced = replaceTask(round, slot, { task, loss })
      // No changes means that the task is being kept in case its node comes back up. Check the slot
      // again when that wait expires.
      if (replaced.length === 0) nextMs = earlier(nextMs, getGiveUpMs(round.view, task))
      changes.push(...replaced)
    }
  }
  // If a task was stopped or replaced, `tasks` is out of date, and the checks below must not use
  // it. The slot is checked again after the changes have been applied.
  if (changes.length > 0) return { changes, nextMs }
  const missing = reconcileMissing(round, service, tasks)
  nextMs = earlier(nextMs, missing.nextMs)
  if (missing.changes.length > 0) return { changes: missing.changes, nextMs }
  const promotion = reconcileHeld(round, slot)
  return { changes: promotion.changes, nextMs: earlier(nextMs, promotion.nextMs) }
}

/**
 * Returns the cluster time at which to create the replacement for an ended task. Usually the
 * replacement is created at once, and then waits out the restart delay. Creation is postponed in
 * two cases:
 * - The task failed during preparation, before its own restart delay was over. The rest of that
 *   delay must pass first, or the failure would repeat in a tight loop.
 * - The node was at fault: it no longer suits the task, or it caused two failures in a row.
 *   Creation then waits for the restart delay. The replacement cannot do the waiting itself,
 *   because a nonzero `startAfterMs` would mark it as a restart attempt.
 */
function getReplaceMs({ view, now }: Round, { tasks }: SlotView, task: Task): number {
  if (isHeld(task)) return task.startAfterMs
  const isDelayed =
    endedDueToNode(task) && !isOnDrained(view, task) && shouldRestart(task, tasks, now)
  return isDelayed ? task.endedClusterMs + getRestartDelayMs(task) : 0
}

function isOnDrained(view: View, task: Task): boolean {
  return view.nodes.get(task.nodeId)?.spec?.availability === 'drain'
}

function isHeld(task: Task): boolean {
  return task.desiredState === 'ready'
}

function findLoss(view: View, task: Task, now: number): Loss | undefined {
  const state = getState(task)
  if (state === 'orphaned') return 'lost'
  if (isTerminal(state)) return wasFenced(task) ? 'fenced' : 'ended'
  const lostMs = findLostMs(view, task)
  if (lostMs !== undefined) return lostMs <= now ? 'lost' : undefined
  return isOnDrained(view, task) ? 'drained' : undefined
}

function findOwnLoss(
  { view, now }: Round,
  { service, tasks }: SlotView,
  task: Task,
): Loss | undefined {
  const loss = findLoss(view, task, now)
  if (loss === 'drained' && isMovable(service)) return undefined
  if (loss === 'ended') return isExcusedFailure(task, tasks) ? 'unseen' : loss
  return isGlobal(service) && loss !== 'fenced' ? undefined : loss
}

/**
 * Stops the task and creates a successor, unless one already exists or the restart policy forbids
 * it.
 */
export function replaceTask(
  round: Round,
  { service, tasks }: SlotView,
  { task, loss }: Lost,
): readonly Change[] {
  const ended = updateTask(withDesired(task, 'shutdown', round.now))
  const hasSuccessor = listWanted(tasks).some(
    (other) => other.createdClusterMs > task.createdClusterMs,
  )
  const isAllowed =
    shouldRestart(task, tasks, round.now) || isBeingMoved(round, { service, tasks }, { task, loss })
  const isToBeKept = loss === 'lost' && mayBeKept(round, service, task)
  if (!isAllowed && isToBeKept) return []
  const isGivenUp = loss === 'ended' && failedBeforeStart(round.view, { service, tasks }, task)
  const lost = isToBeKept ? updateTask({ ...task, lostClusterMs: round.now }) : ended
  if (hasSuccessor || !isAllowed || isGivenUp) return [lost]
  const isAttempt = loss === 'ended' && !endedDueToNode(task) && !isOnDrained(round.view, task)
  const isOfUpdate =
    task.madeByUpdate && !isTaskDirty(task, service, round.view.nodes.get(task.nodeId))
  const delayedMs = isAttempt ? round.now + getRestartDelayMs(task) : 0
  const version = versionFor(service, task)
  const successor = newTask(
    version,
    {
      slot: task.slot,
      nodeId: task.slot === 0 ? task.nodeId : '',
      desired: 'ready',
      after: tasks.at(-1),
      replaces: task,
      // The old task may still have been waiting out its restart delay when its node was lost. If
      // so, its replacement waits for the rest of that delay.
      startAfterMs: isHeld(task) ? Math.max(delayedMs, task.startAfterMs) : delayedMs,
      restartsInRow: countInRowAfter(version, task, loss),
      // If an update's new task is replaced because of its node before it has ever run, the update
      // must wait for the successor instead.
      madeByUpdate: isOfUpdate && loss !== 'ended' && task.runningClusterMs === 0,
    },
    round,
  )
  return [lost, createTask(successor)]
}

/**
 * Returns whether an update created this task, and the task failed before starting while the old
 * task was still running. In that case the old task keeps running, and the failed task is not
 * restarted. `update-failures.ts` decides how the update proceeds.
 */
function failedBeforeStart(view: View, { service, tasks }: SlotView, task: Task): boolean {
  return (
    isHeld(task) &&
    task.madeByUpdate &&
    !wasEnforced(task) &&
    listWanted(tasks).some(
      (other) => other !== task && isServing(view, other) && !isLeaving(view, service, other),
    )
  )
}

/**
 * Returns whether a task on an unreachable node should be kept for now instead of being stopped.
 * The task may still be running, and its node may return before the deadline.
 */
function mayBeKept({ view, now }: Round, service: Service, task: Task): boolean {
  const node = view.nodes.get(task.nodeId)
  return (
    isKept(task) &&
    getState(task) === 'running' &&
    node !== undefined &&
    node.spec?.availability !== 'drain' &&
    now < getGiveUpMs(view, task) &&
    !willBeUpdated(task, service, node)
  )
}

/**
 * Returns whether the task is being moved to another node. Such a task is replaced regardless of
 * the restart policy. A task counts as being moved in any of these cases:
 * - The task's node is drained.
 * - `enforcer.ts` rejected the task because the node no longer suits it, and the service has a
 *   disruption budget.
 * - Another task in the same slot is being moved to a different node.
 */
function isBeingMoved(
  { view }: Round,
  { service, tasks }: SlotView,
  { task, loss }: Lost,
): boolean {
  if (loss === 'drained' && isMovable(service)) return true
  if (wasEnforced(task) && service.spec?.disruptionBudget !== undefined) return true
  return tasks.some((other) => other !== task && isLeaving(view, service, other))
}

/**
 * Returns the number of restarts in a row to record in a task's successor. The number grows only if
 * the program exited on its own. It is reset to 0 when the spec changes.
 */
function countInRowAfter(service: Service, task: Task, loss: Loss): number {
  if (task.specVersion !== service.specVersion) return 0
  return loss === 'ended' ? countRestarts(task) : task.restartsInRow
}

/**
 * Decides whether to start the slot's newest waiting task (desired state `ready`). The task starts
 * once its restart delay is over and it no longer has to wait for an earlier task to stop.
 *
 * If the slot already has an up-to-date task with the desired state `running`, the waiting task is
 * redundant and is shut down.
 */
function reconcileHeld(round: Round, { service, tasks }: SlotView): KeyOutcome {
  const held = tasks.findLast((task) => isHeld(task) && !isTerminal(getState(task)))
  if (held === undefined || isHeldBack(service, held)) return NOTHING
  const isDirty = (task: Task): boolean =>
    isTaskDirty(task, service, round.view.nodes.get(task.nodeId))
  const running = tasks.filter((task) => task.desiredState === 'running' && !isMissing(task))
  if (running.some((task) => !isDirty(task) && !isLeaving(round.view, service, task)))
    return { changes: endTasks([held], 'shutdown', round.now) }
  if (waitsForRoom(round.view, held)) return NOTHING
  // A prepared new task can start next to a running old task if the two are allowed to overlap.
  // Normally the new task must have the current spec. The exception is a move to another node while
  // the service waits for its dependencies, because such a move keeps the old spec.
  const isLetBe = (task: Task): boolean =>
    running.includes(task) &&
    isPrepared(held) &&
    (!isDirty(held) || (isWaiting(service) && isLeaving(round.view, service, task))) &&
    mayRunBeside(round.view, service, { before: task, after: held })
  const others = tasks.filter((task) => task !== held && !isLetBe(task))
  const freeMs = getFreeMs(round.view, others)
  if (freeMs === undefined) return NOTHING
  const startMs = Math.max(freeMs, held.startAfterMs)
  if (round.now < startMs) return { changes: [], nextMs: startMs }
  if (isDirty(held) && mayHaveAbandonedTasks(service))
    return { changes: replaceUnstarted(round, { service, tasks }, held) }
  return { changes: [updateTask(withDesired(held, 'running', round.now))] }
}

function replaceUnstarted(
  round: Round,
  { service, tasks }: SlotView,
  task: Task,
): readonly Change[] {
  const { slot, nodeId } = task
  const successor = newTask(
    service,
    {
      slot,
      nodeId: slot === 0 ? nodeId : '',
      desired: 'ready',
      after: tasks.at(-1),
      replaces: task,
    },
    round,
  )
  return [...endTasks([task], 'shutdown', round.now), createTask(successor)]
}
