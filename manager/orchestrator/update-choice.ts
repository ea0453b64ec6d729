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
import { isOldServing, type Room } from './update-failures.ts'
import type { SlotWork } from './update-slot.ts'

type Works = readonly SlotWork[]

type Limits = {
  readonly config: UpdateConfig
  readonly now: number
  /** The number of slots that may lose their running task under the service's disruption budget. */
  readonly budget: number
  readonly room: Room
}

/**
 * Returns the slots whose replacement can start or continue now, in this order:
 * 1. Slots without a running task, because replacing them interrupts nothing.
 * 2. Slots whose new task is prepared and whose old task may be stopped.
 * 3. Slots that still need a new task to be prepared.
 */
export function chooseSlots(works: Works, { config, now, budget, room }: Limits): Works {
  const workers = config.parallelism === 0 ? Infinity : config.parallelism
  const going = works.filter(isGoing)
  const due = works.filter((work) => work.kind === 'due' && !isGoing(work))
  const occupied = works.filter((work) => work.busyUntilMs > now && !due.includes(work))
  const beside = occupied.filter(isOldServing).length
  // Slots that are down get priority for repair. Their parallelism limit therefore counts only the
  // replacements in progress whose old task is no longer running.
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
 * Returns whether the slot's replacement may proceed regardless of the update's parallelism. This
 * applies if the spec changed again during the replacement and the slot has no running task.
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
 * Returns the slots whose new task is prepared and whose old task may be stopped now.
 *
 * A start-first update stops an old task early only if no node has room for both tasks. It does
 * this for one slot at a time. It also waits for all other replacements in progress, because they
 * may free enough room.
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
 * Returns the cluster time from which the resources of stopped old tasks count as free. This is one
 * second after the last old task ended or was told to stop. Until then, pending tasks may still
 * claim those resources.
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
 * Returns whether the update should adopt the slot's new task. This applies if another control loop
 * created that task and the old task is still running. An adopted task does not start until the
 * update's parallelism allows another replacement.
 */
function isToAdopt({ kind, keep, isOldUp, busyUntilMs }: SlotWork, now: number): boolean {
  const isHeld = keep?.desiredState === 'ready' && !keep.madeByUpdate
  return kind === 'waiting' && isHeld && isOldUp && busyUntilMs <= now
}

/**
 * Returns the slot's new task if the update should discard it before it starts and keep the old
 * task instead. This happens in any of these cases:
 * - The slot must wait for its turn again.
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
