/**
 * Determines one slot's state in a rolling update and replaces its task. The new task is created
 * alongside the old one but does not start yet. The new task's node first prepares it by pulling
 * the image and checking volumes, secrets and devices. With stop-first, the old task then stops
 * before the new one starts. With start-first, the old task stops once the new one is running. A
 * task that is only moving because the service's constraints changed is always replaced
 * start-first. If no node has room for both tasks, the new one is prepared on the old one's node,
 * and the slot is replaced stop-first (`handover.ts`).
 *
 * An update replaces `parallelism` slots at once. The diagram models this as a pool of that many
 * workers, each replacing one slot at a time:
 *
 *           worker free              prepared            budget allows
 *     due ─────────────▶ waiting ───────────────▶ prepared ─────────────▶ current
 *      │                  │   └──── start-first: the new task runs ─────────▲
 *      │ node is away     │ it cannot be prepared, or fails for good
 *      ▼                  ▼
 *     postponed          left: the old task continues
 *
 * A slot without a running task skips `waiting` and is `current` at once. It occupies its worker
 * until the new task has run.
 */

import type { Service, Task } from '../../proto/gen/objects.ts'
import type { UpdateConfig } from '../../proto/gen/specs.ts'
import { isWanted } from '../../proto/task-state.ts'
import { wasFenced } from '../model/disconnect.ts'
import { withSuccession } from '../model/succession/succession.ts'
import { getState, isDead, isExcusedFailure, newTask, wasEnforced } from '../model/task.ts'
import { findCurrentStatus } from '../model/update-status.ts'
import { waitsForOperation } from '../model/volumes/placement.ts'
import type { Change } from '../store/change.ts'
import type { Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { hasLiveNode, isServing } from './disruption.ts'
import { isLeaving, mayRunBeside } from './draining-tasks.ts'
import { isLost } from './lost-tasks.ts'
import { needsAddressOf, needsRoomOf } from './overlap.ts'
import type { Kind, SlotTasks, SlotWork } from './slot-work.ts'
import {
  createTask,
  endTasks,
  findFinished,
  getFreeMs,
  getPlaceDeadlineMs,
  isPrepared,
  isUnplaced,
  isUp,
  listBestFirst,
  listWanted,
  PLACE_WAIT_MS,
  type Slot,
  updateTask,
} from './slots.ts'

export type SlotContext = {
  readonly round: Round
  readonly service: Service
  readonly config: UpdateConfig
  readonly isDirty: (task: Task) => boolean
}

/** Determines how far the update has got in this slot, and which tasks are redundant. */
export function assessSlot(slot: Slot, context: SlotContext): SlotWork {
  const { service, round, isDirty } = context
  const { view, now } = round
  // The update ignores tasks that are being moved to another node, for example by a drain.
  // `drain.ts` already replaces them with up-to-date tasks.
  const wanted = listWanted(slot.tasks).filter((task) => !isLeaving(view, service, task))
  const [keep, ...extra] = listBestFirst(wanted.filter((task) => !isDirty(task)))
  const tasks = describeTasks(slot, context, { keep, old: wanted.filter(isDirty) })
  const work = {
    ...tasks,
    busyUntilMs: getBusyMs(tasks, context),
    isServing: wanted.some((task) => isServing(view, task)),
    hopeless: undefined,
  }
  if (isReplaced(tasks, round))
    return { ...work, kind: 'current', surplus: [...tasks.old, ...extra] }
  const spare = listSpare(tasks, round)
  const surplus = [...extra, ...spare]
  const old = tasks.old.filter((task) => !spare.includes(task))
  if (keep !== undefined && old.length === 0) return { ...work, kind: 'current', surplus }
  const left = { ...tasks, old }
  if (keep === undefined) return { ...work, kind: kindWithoutNext(left, context), surplus, old }
  const kind = kindWithNext(left, keep, view)
  const hopelessMs = isUnplaced(keep) ? getPlaceDeadlineMs(keep) : undefined
  const isLate = kind === 'waiting' && tasks.isOldUp && now >= (hopelessMs ?? Infinity)
  const isHopeless = isLate && !waitsForOperation(view, keep)
  return { ...work, kind, surplus, old, hopeless: isHopeless ? keep : undefined }
}

function describeTasks(
  slot: Slot,
  { service, round: { view }, isDirty }: SlotContext,
  { keep, old }: Pick<SlotTasks, 'keep' | 'old'>,
): SlotTasks {
  const isOldUp = !isUp(keep) && isAnyUp(view, old)
  const isMakingRoom =
    isOldUp &&
    keep !== undefined &&
    old.some((task) => keep.takesRoomOf === task.id || needsRoomOf(view, task, keep))
  return {
    slot,
    keep,
    old,
    isOldUp,
    isMakingRoom,
    made: slot.tasks.filter((task) => task.madeByUpdate && !isDirty(task)),
    // Whether the old and the new task are allowed to run at the same time. A new task that does
    // not exist yet is assumed to get the old task's node.
    //
    // If creating the new task changed the answer, the update would discard and recreate that task
    // forever.
    mayOverlap: old.every((before) =>
      mayRunBeside(view, service, {
        before,
        after: keep ?? { ...before, spec: service.spec?.task },
      }),
    ),
  }
}

/**
 * Returns whether the new task has taken over. It must be running. If its node is lost and an old
 * task still runs, the result is false.
 */
function isReplaced({ keep, old }: SlotTasks, { view, now }: Round): boolean {
  if (keep === undefined || !isUp(keep)) return false
  return !isLost(view, keep, now) || !old.some((task) => isServing(view, task))
}

/**
 * Returns a slot's redundant old tasks. An earlier start-first update might have left two old tasks
 * in the slot, but one is enough to keep the replica available. The other is stopped at once, to
 * free its resources for other slots.
 */
function listSpare(tasks: SlotTasks, { view }: Round): readonly Task[] {
  const { keep, old } = tasks
  if (isAnyDisconnected(old, view)) return []
  const [best, ...worse] = listBestFirst(old)
  const isHeld = isStartFirst(tasks) && keep !== undefined && best?.desiredState === 'ready'
  return isHeld ? [best, ...worse] : worse
}

function isStartFirst({ mayOverlap, isMakingRoom }: SlotTasks): boolean {
  return mayOverlap && !isMakingRoom
}

/** Returns the state of a slot that has both a new task and outdated ones. */
function kindWithNext(tasks: SlotTasks, keep: Task, view: View): Kind {
  const isAway = isAnyDisconnected(tasks.old, view)
  if (tasks.isOldUp && tasks.old.some((task) => needsAddressOf(task, keep)))
    return isAway ? 'postponed' : 'prepared'
  if (tasks.isOldUp && isUnplaced(keep)) {
    if (tasks.isMakingRoom && !isAway) return 'prepared'
    return tasks.slot.number === 0 ? 'left' : 'waiting'
  }
  // Keep the old task running in two cases:
  // - The update is start-first, and the new task is not running yet.
  // - The new task has died, so the managers must first decide on a retry.
  if (isStartFirst(tasks) || isDead(keep)) return 'waiting'
  if (isAway) return 'postponed'
  if (!tasks.isOldUp) return 'due'
  return isPrepared(keep) ? 'prepared' : 'waiting'
}

/** Returns the update state (`Kind`) for a slot in which no live task has the current spec. */
function kindWithoutNext({ slot, old }: SlotTasks, { round, service, isDirty }: SlotContext): Kind {
  if (old.length === 0) {
    const finished = findFinished(slot.tasks, round.now)
    return finished !== undefined && isDirty(finished) ? 'due' : 'current'
  }
  const failedIds = findCurrentStatus(service)?.failedTaskIds ?? []
  const isTried = slot.tasks.some(
    (task) =>
      task.madeByUpdate &&
      task.specVersion === service.specVersion &&
      (failedIds.includes(task.id) || hasFailed(task)),
  )
  if (isTried) return 'left'
  return isAnyDisconnected(old, round.view) ? 'postponed' : 'due'
}

function isAnyUp(view: View, tasks: readonly Task[]): boolean {
  return tasks.some(
    (task) => isServing(view, task) || (getState(task) === 'starting' && hasLiveNode(view, task)),
  )
}

/**
 * Returns whether an update's new task has failed: it exited, even successfully, or was rejected.
 * An eviction due to a node change is not the task's failure.
 */
export function hasFailed(task: Task): boolean {
  const state = getState(task)
  const isEnd = state === 'complete' || state === 'failed' || state === 'rejected'
  return isEnd && !wasEnforced(task)
}

/**
 * Returns whether any of the tasks is on a `disconnected` node, that is, an unreachable node that
 * is expected back. Such a task cannot be stopped until the node has reconnected.
 */
function isAnyDisconnected(tasks: readonly Task[], view: View): boolean {
  return tasks.some((task) => view.nodes.get(task.nodeId)?.status?.state === 'disconnected')
}

/**
 * Returns the time until which a replica counts against the update's parallelism limit. Normally,
 * this is the new task's start time plus the update's `delay`.
 *
 * If the new task ended without running, `delay` counts from its end. But after a host failure or
 * lost contact, the update waits for a retry to start.
 *
 * With start-first, the replica also counts until the old task has ended. This limits how many
 * replicas have two tasks at once.
 */
function getBusyMs(tasks: SlotTasks, { round, config }: SlotContext): number {
  const { slot, made, old, keep } = tasks
  const before = slot.tasks.filter(
    (task) =>
      !made.includes(task) && (!isWanted(task.desiredState) || (isUp(keep) && old.includes(task))),
  )
  const isBeside = config.order === 'start-first' && made.length > 0
  const freeMs = isBeside ? (getFreeMs(round.view, before) ?? Number.POSITIVE_INFINITY) : 0
  return made.reduce((busyMs, task) => {
    const isNoFault = isExcusedFailure(task, slot.tasks) || wasFenced(task)
    const isUnlucky = isNoFault && isWanted(task.desiredState)
    const upMs = task.runningClusterMs || (isUnlucky ? 0 : task.endedClusterMs)
    if (upMs > 0) return Math.max(busyMs, upMs + config.delayMs)
    if (isUnplaced(task)) return Math.max(busyMs, getUnplacedMs(tasks, task, round.view))
    return isWanted(task.desiredState) ? Number.POSITIVE_INFINITY : busyMs
  }, freeMs)
}

/**
 * Returns the deadline for scheduling a new task. The update then moves on to other replicas, which
 * might free resources for this task.
 *
 * Returns Infinity if the task's predecessor is stopping or about to stop, because its resources
 * will soon be free, or if the task waits for an operation on its volume.
 */
function getUnplacedMs({ slot, isOldUp, isMakingRoom }: SlotTasks, task: Task, view: View): number {
  if (isMakingRoom || waitsForOperation(view, task)) return Number.POSITIVE_INFINITY
  if (isOldUp) return slot.number > 0 ? getPlaceDeadlineMs(task) : 0
  const ended = slot.tasks.filter(({ desiredState }) => !isWanted(desiredState))
  const lastMs = Math.max(0, ...ended.map(({ endedClusterMs }) => endedClusterMs))
  const isEnding = ended.some(
    (other) => !isDead(other) && view.nodes.get(other.nodeId)?.status?.state === 'ready',
  )
  return isEnding ? Number.POSITIVE_INFINITY : lastMs + PLACE_WAIT_MS
}

/**
 * Begins or continues replacing a slot's tasks. Creates a new task unless one with the current spec
 * exists. Tells the old tasks to stop once the new task is ready to start. If no old task is
 * running or starting, the old tasks are told to stop at once.
 */
export function replaceInSlot(
  work: SlotWork,
  { round, service }: Omit<SlotContext, 'isDirty' | 'config'>,
): readonly Change[] {
  const { slot, keep, old, isOldUp } = work
  const isToEnd = !isOldUp || work.kind === 'prepared'
  const endings = isToEnd ? endTasks(old, 'shutdown', round.now) : []
  if (keep !== undefined)
    return keep.madeByUpdate ? endings : [...endings, updateTask({ ...keep, madeByUpdate: true })]
  const after = slot.tasks.at(-1)
  const replaces = old.at(-1) ?? after
  const made = newTask(
    service,
    {
      slot: slot.number,
      nodeId: slot.nodeId,
      desired: 'ready',
      after,
      ...(replaces === undefined ? {} : { replaces }),
      madeByUpdate: true,
    },
    round,
  )
  const [before = after] = listBestFirst(old)
  return [...endings, createTask(withSuccession(round.view, service, made, before))]
}
