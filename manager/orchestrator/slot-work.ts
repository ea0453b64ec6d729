/**
 * Describes the work that a rolling update has to do in one slot. `update-slot.ts` computes it.
 */
import type { Task } from '../../proto/gen/objects.ts'
import type { Slot } from './slots.ts'

export type SlotWork = SlotTasks & {
  readonly kind: Kind
  /** Redundant tasks that the update must stop at once, regardless of its parallelism. */
  readonly surplus: readonly Task[]
  /**
   * Until this cluster time, in milliseconds, the slot counts as being replaced and uses up part of
   * the update's parallelism. Infinity if the slot's new task has not started yet.
   */
  readonly busyUntilMs: number
  /** Whether the slot has a running task. */
  readonly isServing: boolean
  /**
   * The new task, if its scheduling or preparation timed out while the old task kept running. The
   * update counts it as failed.
   */
  readonly hopeless: Task | undefined
}

/**
 * The state of a slot in an update:
 * - `current`: the slot is up to date. The update must stop any remaining old tasks.
 * - `due`: the slot's task must be replaced, as soon as the update's parallelism allows it.
 * - `waiting`: the old task keeps running until the new one is ready to start (or running, with
 *   start-first).
 * - `prepared`: the new task is waiting only for the old task to stop.
 * - `postponed`: the old task's node is temporarily unreachable, so the old task cannot be stopped.
 * - `left`: the new task cannot run, so the old task is left running.
 */
export type Kind = 'current' | 'due' | 'waiting' | 'prepared' | 'postponed' | 'left'

/** A slot's tasks, grouped by their role in an update. */
export type SlotTasks = {
  readonly slot: Slot
  /**
   * The task that matches the service's current spec, if there is one. If several tasks match, this
   * is the one that the update keeps.
   */
  readonly keep: Task | undefined
  /** Outdated tasks that have not been told to stop yet. */
  readonly old: readonly Task[]
  /** The tasks that match the current spec and were created by this update or an earlier one. */
  readonly made: readonly Task[]
  /** True while an old task is up (starting or running) and no new task runs yet. */
  readonly isOldUp: boolean
  /**
   * Whether the old task must stop first to free resources for the new one, because no node has
   * room for both.
   */
  readonly isMakingRoom: boolean
  /** Whether the new task is allowed to run alongside the old one. Resources are ignored. */
  readonly mayOverlap: boolean
}
