/**
 * Chooses which slots (replicas) a rolling update replaces next. At most `parallelism` tasks are
 * replaced at once. The service's limit on unavailable replicas and earlier failures can lower that
 * number (`disruption.ts`, `update-failures.ts`). This file also finds new tasks that the update
 * must discard because they cannot start for now.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { UpdateConfig } from '../../proto/gen/specs.ts'
import { isWanted } from '../../proto/task-state.ts'
import { getMaxAttempts } from './restart-policy.ts'
import type { SlotWork } from './slot-work.ts'
import { type FailureBudget, isOldServing } from './update-failures.ts'
import { hasFailed } from './update-slot.ts'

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
  // Update the replicas that are down first. For this choice, only replacements with no live old
  // task count against the parallelism limit.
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
 * Returns whether the spec changed again while the update was replacing this slot's task, and
 * nothing is running in the slot now.
 *
 * Such a slot gets a task with the latest spec at once, regardless of the update's parallelism.
 */
function isInterrupted({ kind, busyUntilMs, isServing }: SlotWork): boolean {
  return kind === 'due' && busyUntilMs === Infinity && !isServing
}

/**
 * Chooses the replicas in which to stop the old task now. All candidates have a replacement ready.
 * Old tasks that are still starting are stopped first.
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
 * Returns the slots in which the old task can be stopped now to let the new task start.
 *
 * A start-first update does this only if the two tasks cannot run side by side. If resources are
 * the obstacle, it handles one slot at a time and first lets other replacements finish, which might
 * free enough.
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
 * Returns the earliest time at which the update can stop another old task to make room. This is one
 * second after an old task last ended or was told to stop. The pause lets the scheduler use that
 * task's resources first.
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
 * Returns whether the update should replace a running old task with a task that already exists.
 * That task must be up to date, not yet started, and created outside the update, for example by a
 * restart.
 *
 * Returns false if the update's tasks have failed too often for this replica.
 */
function shouldAdopt({ kind, keep, made, isOldUp, busyUntilMs }: SlotWork, now: number): boolean {
  const isHeld = keep?.desiredState === 'ready' && !keep.madeByUpdate
  if (kind !== 'waiting' || !isHeld || !isOldUp || busyUntilMs > now) return false
  const failed = made.filter((task) => task.specVersion === keep.specVersion && hasFailed(task))
  return failed.length < TRIES_MAX && failed.length <= (getMaxAttempts(keep) || Infinity)
}

/**
 * Returns a replica's unstarted new task if the update must discard it and keep the old task. There
 * are three cases:
 * - The parallelism limit does not let the replica proceed now.
 * - Too many other replicas are down.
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
