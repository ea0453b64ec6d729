/**
 * The restart reconciler replaces tasks that have ended or cannot continue on their node. It ends
 * the old task and creates a successor at once. The successor is held back: it has the desired
 * state `ready`, so its node can pull the image but does not start the task yet. When the
 * successor's delay is over and its slot is free, it gets the desired state `running`. Tasks that
 * other reconcilers have held back are started in the same way.
 *
 *     old task ──ended──────▶ shutdown + successor held back until now + delay ─┐
 *              ──drained────▶ shutdown + successor held back, no delay ─────────┤
 *              ──volume─────▶ shutdown + successor held back, no delay ─────────┼─ slot free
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
import { compareTaskState, isTerminal } from '../../proto/task-state.ts'
import { isRewinding } from '../model/checkpoints/rewinding.ts'
import { waitsForData } from '../model/checkpoints/sets.ts'
import { isKept, wasFenced } from '../model/disconnect.ts'
import { isRunningOnce } from '../model/history/one-time.ts'
import { isGlobal } from '../model/mode.ts'
import { listGivingWay, mustGiveWay } from '../model/mounts/hook-turns.ts'
import { isTaskDirty } from '../model/outdated-task.ts'
import { countRestarts, getRestartDelayMs } from '../model/restart-delay.ts'
import { listAbsences } from '../model/returning-dependencies.ts'
import { toVersionOf } from '../model/routes/canary.ts'
import { listStackServices } from '../model/stacks.ts'
import { isHeldBack, isWaiting, mayHaveAbandonedTasks, versionFor } from '../model/start-order.ts'
import { getState, isExcusedFailure, isJobTask, wasEnforced, withDesired } from '../model/task.ts'
import {
  isClosed,
  listUserTasks,
  listVolumeTasks,
  mustLeaveVolume,
} from '../model/volumes/homes.ts'
import type { Change } from '../store/change.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { isolate } from '../store/runner.ts'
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
  createSuccessor,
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
 * The reason why a task must be replaced. Three values need an explanation:
 * - `unseen`: the task died together with its daemon or host. Its end was noticed only after the
 *   daemon came back.
 * - `fenced`: the agent stopped the task after losing contact with the managers.
 * - `volume`: one of its volumes is being moved or replaced, or has its home on another node.
 *   Or a job that comes before the task needs the volume for itself.
 */
type Loss = 'ended' | 'unseen' | 'fenced' | 'lost' | 'drained' | 'volume'

type Lost = { readonly task: Task; readonly loss: Loss }

/** `awaitedIds` names the services that keep the slot's next task from starting. */
type SlotOutcome = KeyOutcome & { readonly awaitedIds?: readonly string[] }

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
  /** The keys of the slots that wait for a dependency, by the dependency's service id. */
  const awaiting = new Map<string, Set<string>>()
  return newReconciler({
    listTouched: (round) => [...listTouched(round), ...takeAwaiting(round, awaiting)],
    reconcileKey: (round, key) => {
      if (!isSlotKey(key)) return reconcileService(round, key)
      const outcome = reconcileSlot(round, key)
      for (const id of outcome.awaitedIds ?? [])
        awaiting.set(id, (awaiting.get(id) ?? new Set<string>()).add(key))
      return outcome
    },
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
    const key =
      task && isolate('services', task.serviceId, () => needsCheck(view, task))
        ? slotKey(task)
        : undefined
    if (key !== undefined) keys.add(key)
  }
  for (const id of changed.ids.tasks) touch(view.tasks.get(id))
  for (const id of changed.ids.nodes) for (const task of view.tasks.by('node', id)) touch(task)
  for (const { id } of listGivingWay(view, changed))
    for (const task of view.tasks.by('service', id)) touch(task)
  const { volumes, clusters } = changed.ids
  const changedVolumes = [...volumes].flatMap((id) => view.volumes.get(id) ?? [])
  for (const volume of clusters.size > 0 ? view.volumes.list() : changedVolumes) {
    for (const user of volume.users) for (const task of listUserTasks(view, user)) touch(task)
    if (isClosed(volume) || isRewinding(volume))
      for (const task of listVolumeTasks(view, volume)) touch(task)
  }
  for (const stack of new Set(
    changedVolumes.flatMap((each) => each.checkpoints?.rewind?.stack || []),
  ))
    for (const { id } of listStackServices(view, stack))
      for (const task of view.tasks.by('service', id)) touch(task)
  // The end of a checkpoint or of a rewind lets tasks start that mount no volume themselves.
  if (changedVolumes.some(({ checkpoints }) => checkpoints !== undefined))
    for (const task of view.tasks.by('desired', 'ready')) touch(task)
  // A change to a service or a node can allow a waiting task to start, so check the waiting tasks
  // again. For example, a new task no longer waits for its predecessor to stop once the
  // predecessor's node is down.
  const { nodes, services } = changed.ids
  if (nodes.size > 0 || services.size > 0)
    for (const task of [...view.tasks.by('desired', 'ready'), ...view.tasks.by('lost', 'lost')])
      if (nodes.size > 0 || services.has(task.serviceId)) touch(task)
  return keys
}

/** Removes and returns the slots that wait for a service whose spec or tasks have changed. */
function takeAwaiting(
  { view, changed }: Round,
  awaiting: Map<string, Set<string>>,
): readonly string[] {
  if (changed.all) awaiting.clear()
  if (awaiting.size === 0) return []
  const ids = [...changed.ids.tasks].flatMap(
    (id) => view.tasks.get(id)?.serviceId ?? [...awaiting.keys()],
  )
  return [...changed.ids.services, ...ids].flatMap((id) => {
    const keys = [...(awaiting.get(id) ?? [])]
    awaiting.delete(id)
    return keys
  })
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
 * Returns false if the task is running as intended, so that the restart logic has nothing to do for
 * it.
 */
function needsCheck(view: View, task: Task): boolean {
  if (task.desiredState !== 'running' || isMissing(task)) return true
  return findLostMs(view, task) !== undefined || findLoss(view, task, 0) !== undefined
}

function reconcileSlot(round: Round, key: string): SlotOutcome {
  const tasks = listSlotTasks(round.view, key)
  const stored = round.view.services.get(tasks[0]?.serviceId ?? '')
  if (stored === undefined) return NOTHING
  const service = toVersionOf(stored, tasks[0])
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
      // A task on a down node can be kept in case the node returns. Check again at the deadline for
      // the node's return.
      if (replaced.length === 0) nextMs = earlier(nextMs, getGiveUpMs(round.view, task))
      changes.push(...replaced)
    }
  }
  // The changes so far make the `tasks` list stale, so skip the checks below. This function runs
  // again after the changes have been applied.
  if (changes.length > 0) return { changes, nextMs }
  const missing = reconcileMissing(round, service, tasks)
  nextMs = earlier(nextMs, missing.nextMs)
  if (missing.changes.length > 0) return { changes: missing.changes, nextMs }
  const promotion = reconcileHeld(round, slot)
  return { ...promotion, nextMs: earlier(nextMs, promotion.nextMs) }
}

/**
 * Returns the time at which to create the replacement for an ended task. Usually the replacement is
 * created at once and then waits for the restart delay. Creation is postponed in two cases:
 * - The task failed during its own restart delay. That delay must pass first, or the failure would
 *   repeat in a tight loop.
 * - The node was at fault, which must not cost a restart attempt. Any task created with a delay
 *   counts as an attempt, so the delay passes before creation.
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
  if (mustLeaveVolume(view, task) || mustGiveWay(view, task)) return 'volume'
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

/** Stops the task. Also creates a successor if none exists and the restart policy allows one. */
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
  const successor = createSuccessor(round, version, {
    slot: task.slot,
    nodeId: task.slot === 0 ? task.nodeId : '',
    desired: 'ready',
    after: tasks.at(-1),
    replaces: task,
    // The old task may still have been waiting out its restart delay when its node was lost. If
    // so, its replacement waits for the rest of that delay.
    startAfterMs: isHeld(task) ? Math.max(delayedMs, task.startAfterMs) : delayedMs,
    restartsInRow: countInRowAfter(version, task, loss),
    // If a node outage or drain hits an update's new task before it has run, the update waits for
    // this replacement instead.
    madeByUpdate: isOfUpdate && loss !== 'ended' && task.runningClusterMs === 0,
  })
  return [lost, successor]
}

/**
 * Returns whether the task is an update's new task that failed before it could take over from the
 * running old task. In that case the old task keeps running, and the failed task is not restarted.
 * `update-failures.ts` decides how the update proceeds.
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
 * Returns whether the task's replica is moving to another node. The task is then replaced
 * regardless of the restart policy. A replica is moving in five cases:
 * - The task's node is drained, unless a one-time service is in the middle of its run.
 * - The task follows its volume. A job or a one-time service that has begun runs again only if its
 *   policy allows that.
 * - `enforcer.ts` evicted the task from its node, and the service limits its unavailable replicas.
 * - The task of a scheduled job has lost its node before it was told to start.
 * - The replica has a second task, and that task is being moved off its node.
 */
function isBeingMoved(
  { view, now }: Round,
  { service, tasks }: SlotView,
  { task, loss }: Lost,
): boolean {
  if (task.scheduled && isHeld(task) && loss !== 'ended') return true
  const isBegunJob = isJobTask(task) && compareTaskState(getState(task), 'starting') >= 0
  if (loss === 'volume' && !isBegunJob && !isRunningOnce(view, task, now)) return true
  if (loss === 'drained' && isMovable(service)) return !isRunningOnce(view, task, now)
  if (wasEnforced(task) && service.spec?.disruptionBudget !== undefined) return true
  return tasks.some((other) => other !== task && isLeaving(view, service, other))
}

/**
 * Returns the consecutive restart count for the task that replaces `task`. The count grows only if
 * the container exited on its own. A spec change resets it to 0.
 */
function countInRowAfter(service: Service, task: Task, loss: Loss): number {
  if (task.specVersion !== service.specVersion) return 0
  return loss === 'ended' ? countRestarts(task) : task.restartsInRow
}

/**
 * Decides whether to start the slot's newest waiting task (desired state `ready`). The task starts
 * once its restart delay is over and it no longer has to wait for an earlier task to stop, or for a
 * dependency to return.
 *
 * If the slot already has an up-to-date task with the desired state `running`, the waiting task is
 * redundant and is shut down.
 */
function reconcileHeld(round: Round, { service, tasks }: SlotView): SlotOutcome {
  const held = tasks.findLast((task) => isHeld(task) && !isTerminal(getState(task)))
  if (held === undefined || isHeldBack(service, held)) return NOTHING
  const isDirty = (task: Task): boolean =>
    isTaskDirty(task, service, round.view.nodes.get(task.nodeId))
  const running = tasks.filter((task) => task.desiredState === 'running' && !isMissing(task))
  if (running.some((task) => !isDirty(task) && !isLeaving(round.view, service, task)))
    return { changes: endTasks([held], 'shutdown', round.now) }
  const isAbandoned = isDirty(held) && mayHaveAbandonedTasks(service)
  // After the next change of the service, nothing would show that this task may never start.
  if (isAbandoned && running.length === 0)
    return { changes: replaceUnstarted(round, { service, tasks }, held) }
  if (waitsForRoom(round.view, held)) return NOTHING
  if (waitsForData(round.view, held)) return NOTHING
  // A run is not repeated once it may have started. After an outage, the scheduler may choose a node
  // that is dead, so the node must answer first.
  if (held.scheduled && !isPrepared(held)) return NOTHING
  // The new task can start beside a running old task if the two can safely overlap and the new task
  // has the current spec. An outdated spec is accepted only for a move to another node while the
  // service waits for its dependencies.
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
  // A task cannot be held back again, and the dependencies may be gone by the time it has a node.
  const hasDependencies = (service.spec?.dependencies.length ?? 0) > 0
  if (hasDependencies && held.nodeId === '' && held.replaces !== '' && !held.madeByUpdate)
    return NOTHING
  const absences = listAbsences(round.view, held, round.now)
  if (absences.length > 0)
    return {
      changes: [],
      nextMs: absences.map(({ untilMs }) => untilMs).reduce(earlier),
      awaitedIds: absences.map(({ serviceId }) => serviceId),
    }
  if (isAbandoned) return { changes: replaceUnstarted(round, { service, tasks }, held) }
  return { changes: [updateTask(withDesired(held, 'running', round.now))] }
}

function replaceUnstarted(
  round: Round,
  { service, tasks }: SlotView,
  task: Task,
): readonly Change[] {
  const { slot, nodeId } = task
  const successor = createSuccessor(round, service, {
    slot,
    nodeId: slot === 0 ? nodeId : '',
    desired: 'ready',
    after: tasks.at(-1),
    replaces: task,
  })
  return [...endTasks([task], 'shutdown', round.now), successor]
}
