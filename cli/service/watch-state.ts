/**
 * Describes what the CLI keeps and shows while it waits for a service. `progress.ts` computes it
 * after each poll.
 */
import type { Attempts } from './attempts.ts'

export type Progress = {
  readonly watch: WatchState
  /**
   * The lines to show, in display order. Each line has a key, so that a changed line replaces its
   * earlier version.
   */
  readonly lines: ReadonlyMap<string, string>
  readonly end:
    | { readonly kind: 'converged' }
    /** A canary serves, and the user must promote it or roll it back. */
    | { readonly kind: 'canary' }
    | { readonly kind: 'failed'; readonly message: string }
    | undefined
}

/** The state that the command keeps between two polls of the service. */
export type WatchState = {
  /**
   * The time at which the CLI saw all of the service's tasks running. Undefined while any task is
   * not running.
   */
  readonly convergedAtMs: number | undefined
  /**
   * The display position of each slot or node. Positions are assigned in order of first appearance.
   */
  readonly places: ReadonlyMap<string, number>
  /**
   * True if the CLI is waiting for a rollback that the user requested. If false, any rollback is an
   * automatic one, which means that the update failed.
   */
  readonly wantsRollback: boolean
  /**
   * True if the status belongs to an update that ended before the wait. Its tasks may have been
   * restarted since, so only the tasks themselves show whether the service runs.
   */
  readonly hasOldStatus: boolean
  readonly attempts: Attempts
}
