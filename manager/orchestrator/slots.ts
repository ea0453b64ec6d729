/**
 * A slot is a position for one of a service's tasks. A replicated service has numbered slots, and a
 * global service has one slot per node. A slot holds its running task and earlier tasks. It can
 * also hold a new task that must not start yet (desired state `ready`). This file determines
 * whether a slot needs a new task, and when another task may run in it. At most one task per slot
 * has the desired state `running`, except during start-first updates.
 */

import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import type { Service, Task } from '../../proto/gen/objects.ts'
import { compareTaskState, isWanted } from '../../proto/task-state.ts'
import { isStackRewinding } from '../model/checkpoints/rewinding.ts'
import { getStopGraceMs, isFenced, STOP_MARGIN_MS } from '../model/disconnect.ts'
import { isScheduled } from '../model/mode.ts'
import { getVersion, type Version } from '../model/routes/canary.ts'
import { findStackName } from '../model/stacks.ts'
import { isWaiting } from '../model/start-order.ts'
import { withSuccession } from '../model/succession/succession.ts'
import {
  compareAge,
  getState,
  isDead,
  newTask,
  type TaskOrigin,
  withDesired,
} from '../model/task.ts'
import type { Change } from '../store/change.ts'
import type { Round } from '../store/round.ts'
import { slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { getFencedUntilMs } from './lost-tasks.ts'
import { shouldRestart } from './restart-policy.ts'

/**
 * The maximum time that a new task waits for the old task in its slot to stop, as in SwarmKit. The
 * limit is raised if the old task has a long stop grace period.
 */
export const STOP_WAIT_MS: number = MINUTE_MS

/**
 * How long an update or a drain waits for the scheduler to find a node for a new task. After this
 * timeout, the new task is considered unschedulable, and the update or drain stops waiting for it.
 */
export const PLACE_WAIT_MS: number = 30 * SECOND_MS

export type Slot = {
  readonly key: string
  /** The slot number, or 0 in a global service. */
  readonly number: number
  /** The slot's node in a global service. Empty in a replicated service. */
  readonly nodeId: string
  /** All tasks of the slot, oldest first. */
  readonly tasks: readonly Task[]
}

/**
 * Returns the service's slots that have at least one task. They are sorted by slot number, or by
 * node id for a global service. The slots of a canary are listed only on request.
 */
export function listSlots(
  view: View,
  service: Service,
  version: Version = 'stable',
): readonly Slot[] {
  const slots = new Map<string, Task[]>()
  for (const task of view.tasks.by('service', service.id)) {
    const key = slotKey(task)
    if (key === undefined || getVersion(task) !== version) continue
    slots.getOrInsert(key, []).push(task)
  }
  return [...slots].map(([key, tasks]) => newSlot(key, tasks)).sort(compareSlots)
}

export function listSlotTasks(view: View, key: string): readonly Task[] {
  return [...view.tasks.by('slot', key)].sort(compareAge)
}

/**
 * Returns the tasks that are meant to run, including those still waiting to start. Leaves out tasks
 * that were replaced because their node is down.
 */
export function listWanted(tasks: readonly Task[]): readonly Task[] {
  return tasks.filter((task) => isWanted(task.desiredState) && !isMissing(task))
}

/**
 * Returns whether the task was replaced while its node was down, but can be reinstated if the node
 * returns.
 */
export function isMissing(task: Task): boolean {
  return task.lostClusterMs > 0 && isWanted(task.desiredState)
}

/**
 * Returns whether the slot needs no new task, which is true in two cases:
 * - A task has the desired state `running` or `ready`.
 * - The newest task has ended, and the restart policy allows no restart.
 *
 * Tasks marked for removal are ignored.
 */
export function isFilled(tasks: readonly Task[], now: number): boolean {
  return listWanted(tasks).length > 0 || findFinished(tasks, now) !== undefined
}

/**
 * If the slot has finished for good, returns its newest task, and otherwise undefined. A slot has
 * finished if none of its tasks should run now or later and the restart policy allows no successor.
 */
export function findFinished(tasks: readonly Task[], now: number): Task | undefined {
  const kept = tasks.filter((task) => task.desiredState !== 'remove')
  const newest = kept.at(-1)
  if (newest === undefined || listWanted(kept).length > 0) return undefined
  return shouldRestart(newest, kept, now) ? undefined : newest
}

/**
 * Returns the earliest time at which a new task can start in a slot, given the slot's old `tasks`.
 * The longest wait wins. Returns 0 if there is no wait, and undefined if the time is not known yet.
 *
 * For each old task, the first matching rule applies:
 * 1. The task was already replaced because its node was down: no wait.
 * 2. The task must never overlap with its successor (fencing): wait until it has certainly stopped
 *    (`lost-tasks.ts`).
 * 3. The task has ended: no wait.
 * 4. The task has not been told to stop: time not known.
 * 5. The node is down or was removed: no wait.
 * 6. The node is away but has announced its return: time not known.
 * 7. Otherwise, wait for the task to stop, with a timeout.
 */
export function getFreeMs(view: View, tasks: readonly Task[]): number | undefined {
  let freeMs = 0
  for (const task of tasks) {
    if (isMissing(task)) continue
    if (isFenced(task)) {
      const untilMs = blocksSlot(task) ? undefined : getFencedUntilMs(view, task)
      if (untilMs === undefined) return undefined
      freeMs = Math.max(freeMs, untilMs)
      continue
    }
    if (isDead(task)) continue
    if (isWanted(task.desiredState)) return undefined
    const state = view.nodes.get(task.nodeId)?.status?.state
    if (!view.nodes.get(task.nodeId) || state === 'down') continue
    if (state === 'disconnected') return undefined
    freeMs = Math.max(freeMs, task.desiredClusterMs + getStopWaitMs(task))
  }
  return freeMs
}

/**
 * Returns whether the task has neither ended nor been told to stop. A new task in the same slot
 * cannot start while this is true.
 */
function blocksSlot(task: Task): boolean {
  return isWanted(task.desiredState) && !isDead(task)
}

/** Returns whether the task's node has prepared the task, so that it could start at once. */
export function isPrepared(task: Task): boolean {
  return compareTaskState(getState(task), 'ready') >= 0 && !isDead(task)
}

/**
 * Returns whether the task runs and gets traffic. After `--force-new-cluster`, a task can run while
 * its desired state is still `ready`. Such a task gets no traffic yet.
 */
export function isUp(task: Task | undefined): boolean {
  return task?.desiredState === 'running' && getState(task) === 'running'
}

/**
 * Returns whether the scheduler tried and failed to find a node for the task. The task's status
 * gives the reason.
 */
export function isUnplaced(task: Task): boolean {
  return getState(task) === 'pending' && task.status?.error !== ''
}

/**
 * Returns the deadline for scheduling this replacement task, in cluster time. If the task has no
 * node by then, it is considered unschedulable.
 */
export function getPlaceDeadlineMs(task: Task): number {
  return task.createdClusterMs + PLACE_WAIT_MS
}

/**
 * Sorts the tasks of a slot. Running tasks come first, followed by tasks that should be running,
 * and then by all others. Within each of these groups, the newest task comes first.
 */
export function listBestFirst(tasks: readonly Task[]): readonly Task[] {
  const merit = (task: Task): number =>
    (getState(task) === 'running' ? 2 : 0) + (task.desiredState === 'running' ? 1 : 0)
  return tasks.toReversed().sort((left, right) => merit(right) - merit(left))
}

/**
 * Returns the desired state for a new task in the slot. This is `running` if the task can start
 * now. It is `ready` (prepare, but do not start) if the task must wait for an earlier task to stop,
 * or for other services. The tasks of a scheduled job always begin so (`restart.ts` says why).
 */
export function desiredInSlot(
  { view, now }: Pick<Round, 'view' | 'now'>,
  service: Service,
  others: readonly Task[],
): 'ready' | 'running' {
  if (isWaiting(service) || isScheduled(service)) return 'ready'
  if (isStackRewinding(view, findStackName(service))) return 'ready'
  const freeMs = getFreeMs(view, others)
  return freeMs !== undefined && freeMs <= now ? 'running' : 'ready'
}

/**
 * Returns the changes that give the tasks the desired state `desired`. Skips tasks that already
 * have it or are marked for removal.
 */
export function endTasks(
  tasks: readonly Task[],
  desired: 'shutdown' | 'remove',
  now: number,
): readonly Change[] {
  return tasks
    .filter((task) => task.desiredState !== 'remove' && task.desiredState !== desired)
    .map((task) => updateTask(withDesired(task, desired, now)))
}

export function createTask(task: Task): Change {
  return { kind: 'create', table: 'tasks', object: task }
}

/** Creates a task that is expected to behave like `model`. By default, that is the task it replaces. */
export function createSuccessor(
  round: Round,
  service: Service,
  origin: TaskOrigin,
  model: Task | undefined = origin.replaces,
): Change {
  return createTask(withSuccession(round.view, service, newTask(service, origin, round), model))
}

export function updateTask(task: Task): Change {
  return { kind: 'update', table: 'tasks', object: task }
}

function newSlot(key: string, tasks: Task[]): Slot {
  tasks.sort(compareAge)
  const first = tasks[0]
  const number = first?.slot ?? 0
  return { key, number, nodeId: number === 0 ? (first?.nodeId ?? '') : '', tasks }
}

function compareSlots(left: Slot, right: Slot): number {
  return left.number - right.number || (left.key < right.key ? -1 : 1)
}

/** Returns how long a replacement task waits for this task to stop, in milliseconds. */
export function getStopWaitMs(task: Task): number {
  return Math.max(STOP_WAIT_MS, getStopGraceMs(task.spec) + STOP_MARGIN_MS)
}
