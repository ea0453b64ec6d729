/**
 * Chooses the slots that a rolling update replaces next, and determines which new tasks the update
 * no longer needs. At most `parallelism` slots are replaced at once. The disruption budget and
 * earlier failures also limit how many running tasks may be stopped (`disruption.ts`,
 * `update-failures.ts`).
 */
import { SECOND_MS } from '../../lib/clock.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { UpdateConfig } from '../../proto/gen/specs.ts'
import { isWanted } from '../../proto/task-state.ts'
import { getMaxAttempts } from './restart-policy.ts'
import { isOldServing, type Room } from './update-failures.ts'
import { hasFailed, type SlotWork } from './update-slot.ts'

/** How many new tasks an update tries in a slot while the slot's old task keeps running. */
const TRIES_MAX = 3

type Works = readonly SlotWork[]

type Limits = {
  readonly config: UpdateConfig
  readonly now: number
  /** The number of running tasks that the service's disruption budget allows the update to stop. */
  readonly budget: number
  readonly room: Room
}

/**
 * Returns the slots whose replacement can start or continue now, in this order:
 * 1. Slots without a running task, because replacing them interrupts nothing.
 * 2. Slots whose new task is ready to start and whose old task can be stopped now.
 * 3. Slots that do not have a new task ready yet.
 */
export function chooseSlots(works: Works, { config, now, budget, room }: Limits): Works {
  const workers = config.parallelism === 0 ? Infinity : config.parallelism
  const going = works.filter(isGoing)
  const due = works.filter((work) => work.kind === 'due' && !isGoing(work))
  const occupied = works.filter((work) => work.busyUntilMs > now && !due.includes(work))
  const beside = occupied.filter(isOldServing).length
  // Slots without a running task are replaced first. For these slots, a replacement in progress
  // counts against the parallelism limit only if its old task has already stopped.
  const down = occupied.filter(({ isOldUp }) => !isOldUp).length
  const idle = take(
    due.filter(({ isServing, isOldUp }) => !isServing && !isOldUp),
    workers - down,
  )
  const ended = endForPrepared(listPrepared(works, { config, now }), {
    free: workers - down - idle.length,
    serving: Math.min(budget, room.left),
  })
  const starting = due.filter(({ isServing, isOldUp }) => !isServing && isOldUp)
  const serving = works.filter(
    (work) => (due.includes(work) && work.isServing) || isToAdopt(work, now),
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
 * Returns whether the slot has no running task and its replacement was interrupted by another spec
 * change. Such a slot is replaced again at once, regardless of the update's parallelism.
 */
function isGoing({ kind, busyUntilMs, isServing }: SlotWork): boolean {
  return kind === 'due' && busyUntilMs === Infinity && !isServing
}

/**
 * Returns the slots whose old task can be stopped now that the new task is prepared. Slots without
 * a running task come first.
 */
function endForPrepared(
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
 * Returns the slots whose new task is ready to start and whose old task can be stopped now.
 *
 * A start-first update normally starts the new task first. The update stops the old task first only
 * if no node has room for both, and only in one slot at a time. Before doing so, it waits for all
 * other replacements in progress, because they might free enough resources.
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
 * Returns the cluster time at which the update may treat the resources of stopped old tasks as
 * free. This is one second after the last old task ended or was told to stop. The delay gives
 * pending tasks time to claim those resources.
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
 * Returns whether the update should take control of a new task that another control loop created.
 * This applies only while the slot's old task is still running. The new task then has to wait until
 * the update's parallelism limit lets it start. After `TRIES_MAX` failures in the slot, or once the
 * restart attempts are used up, the update gives up and keeps the old task.
 */
function isToAdopt({ kind, keep, made, isOldUp, busyUntilMs }: SlotWork, now: number): boolean {
  const isHeld = keep?.desiredState === 'ready' && !keep.madeByUpdate
  if (kind !== 'waiting' || !isHeld || !isOldUp || busyUntilMs > now) return false
  const failed = made.filter((task) => task.specVersion === keep.specVersion && hasFailed(task))
  return failed.length < TRIES_MAX && failed.length <= (getMaxAttempts(keep) || Infinity)
}

/**
 * Returns the slot's new task if the update should discard it unstarted and keep the old task. This
 * happens in any of these cases:
 * - The slot is queued again behind the update's parallelism limit.
 * - Too many other slots are down.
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
