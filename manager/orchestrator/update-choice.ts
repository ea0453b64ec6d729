/**
 * Chooses the slots in which a rolling update replaces the task next. At most `parallelism` tasks
 * are replaced at once. The disruption budget and earlier failures also limit how many running
 * tasks the update is allowed to stop (`disruption.ts`, `update-failures.ts`). This file also finds
 * new tasks that must be discarded because their slot cannot proceed.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { UpdateConfig } from '../../proto/gen/specs.ts'
import { isWanted } from '../../proto/task-state.ts'
import { getMaxAttempts } from './restart-policy.ts'
import { type FailureBudget, isOldServing } from './update-failures.ts'
import { hasFailed, type SlotWork } from './update-slot.ts'

/**
 * The maximum number of successive attempts to start a new task in a slot while the old task keeps
 * running. After this many failures, the update keeps the old task.
 */
const TRIES_MAX = 3

type Works = readonly SlotWork[]

type Limits = {
  readonly config: UpdateConfig
  readonly now: number
  /** The number of running tasks that the service's disruption budget allows the update to stop. */
  readonly budget: number
  readonly room: FailureBudget
}

/**
 * Returns the slots in which the update can take its next step now, in this order:
 * 1. Slots without a running task, because replacing their tasks interrupts nothing.
 * 2. Slots whose new task is prepared, and whose old task can be stopped now.
 * 3. Slots in which the update can begin to prepare a new task.
 */
export function chooseSlots(works: Works, { config, now, budget, room }: Limits): Works {
  const workers = config.parallelism === 0 ? Infinity : config.parallelism
  const going = works.filter(isInterrupted)
  const due = works.filter((work) => work.kind === 'due' && !isInterrupted(work))
  const occupied = works.filter((work) => work.busyUntilMs > now && !due.includes(work))
  const beside = occupied.filter(isOldServing).length
  // Update the slots without a running or starting task first. When choosing these slots, count
  // only the replacements that have no old task up against the parallelism limit.
  const down = occupied.filter(({ isOldUp }) => !isOldUp).length
  const idle = take(
    due.filter(({ isServing, isOldUp }) => !isServing && !isOldUp),
    workers - down,
  )
  const ended = chooseOldToStop(listPrepared(works, { config, now }), {
    free: workers - down - idle.length,
    serving: Math.min(budget, room.left),
  })
  const starting = due.filter(({ isServing, isOldUp }) => !isServing && isOldUp)
  const serving = works.filter(
    (work) => (due.includes(work) && work.isServing) || shouldAdopt(work, now),
  )
  const begun = take(
    [
      ...starting,
      ...take(
        [
          ...serving.filter(({ mayOverlap }) => mayOverlap),
          ...take(
            serving.filter(({ mayOverlap }) => !mayOverlap),
            budget - beside,
          ),
        ],
        room.left - beside,
      ),
    ],
    workers - occupied.length - idle.length,
  )
  return [...going, ...idle, ...ended, ...begun]
}

/**
 * Returns whether both of these are true:
 * - The slot has no running task.
 * - Another spec change interrupted the replacement of the slot's task.
 *
 * Such a slot gets a task with the latest spec at once, regardless of the update's parallelism.
 */
function isInterrupted({ kind, busyUntilMs, isServing }: SlotWork): boolean {
  return kind === 'due' && busyUntilMs === Infinity && !isServing
}

/**
 * Chooses the slots in which to stop the old task now. The candidates are the slots whose new task
 * is ready to start. Old tasks that are still starting are stopped before running ones.
 */
function chooseOldToStop(
  prepared: Works,
  { free, serving }: { readonly free: number; readonly serving: number },
): Works {
  const silent = take(
    prepared.filter(({ isServing }) => !isServing),
    free,
  )
  const running = prepared.filter(({ isServing }) => isServing)
  return [...silent, ...take(running, Math.min(free - silent.length, serving))]
}

/**
 * Returns the slots whose new task is prepared and whose old task can be stopped now.
 *
 * A start-first update must stop an old task early if no node has room for both tasks. It does so
 * in one slot at a time. It first waits for all other replacements in progress, because they might
 * free enough resources.
 */
function listPrepared(works: Works, { config, now }: Pick<Limits, 'config' | 'now'>): Works {
  const prepared = works.filter(({ kind }) => kind === 'prepared')
  if (config.order !== 'start-first') return prepared
  const isUnderWay = works.some((work) => work.busyUntilMs === Infinity && !work.isMakingRoom)
  const isCrowded = isUnderWay || now < getSettledMs(works)
  const [first] = works.filter(({ isMakingRoom }) => isMakingRoom)
  return prepared.filter((work) => !work.isMakingRoom || (!isCrowded && work === first))
}

/**
 * Returns the earliest cluster time at which the update can stop another old task to free
 * resources. The update waits for one second after any old task ends or is told to stop. That gives
 * the scheduler time to reuse the resources that are already free.
 */
export function getSettledMs(works: Works): number {
  const leftMs = works
    .filter(({ isMakingRoom }) => !isMakingRoom)
    .flatMap(({ slot, made }) => slot.tasks.filter((task) => !made.includes(task)))
    .filter((task) => !isWanted(task.desiredState))
    .map((task) => Math.max(task.desiredClusterMs, task.endedClusterMs))
  return Math.max(0, ...leftMs) + SECOND_MS
}

/**
 * Returns whether the update should take over a waiting task that another control loop created, and
 * use it as the slot's new task. This applies only while the slot's old task is still running.
 *
 * Returns false if the update's new tasks have failed too often in this slot. The update then keeps
 * the old task.
 */
function shouldAdopt({ kind, keep, made, isOldUp, busyUntilMs }: SlotWork, now: number): boolean {
  const isHeld = keep?.desiredState === 'ready' && !keep.madeByUpdate
  if (kind !== 'waiting' || !isHeld || !isOldUp || busyUntilMs > now) return false
  const failed = made.filter((task) => task.specVersion === keep.specVersion && hasFailed(task))
  return failed.length < TRIES_MAX && failed.length <= (getMaxAttempts(keep) || Infinity)
}

/**
 * Returns the slot's new task if the update should discard it before it starts, and keep the old
 * task. The update does so in any of these cases:
 * - The parallelism limit does not let the slot proceed now.
 * - Too many other slots have no running task.
 * - No node has room for the new task.
 */
export function listUnused(
  { kind, keep, isOldUp, hopeless, busyUntilMs }: SlotWork,
  { isBlocked, now }: { readonly isBlocked: boolean; readonly now: number },
): readonly Task[] {
  const isBeside = isOldUp && (kind === 'waiting' || kind === 'prepared')
  const isIdle = isBlocked || hopeless !== undefined || busyUntilMs <= now
  const isUnused = kind === 'due' || (isBeside && isIdle)
  return isUnused && keep?.desiredState === 'ready' ? [keep] : []
}

function take(works: Works, count: number): Works {
  return works.slice(0, Math.max(0, count))
}
