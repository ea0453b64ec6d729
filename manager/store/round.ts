/**
 * A Round is the input to one run of a reconciler (a control loop on the leader), and an Outcome is
 * the result. The leader runs the reconcilers in a fixed order, and each sees the changes of the
 * earlier ones. Reconcilers must be idempotent: a second run right after the first must change
 * nothing.
 */
import type { Random } from '../../lib/random.ts'
import type { Change } from './change.ts'
import type { View } from './view.ts'

/** The tables whose changes wake the reconcilers. */
export type WatchedTableName =
  | 'clusters'
  | 'nodes'
  | 'services'
  | 'tasks'
  | 'secrets'
  | 'configs'
  | 'networks'
  | 'stacks'
  | 'volumes'

export type Round = {
  readonly view: View
  /**
   * The ids of objects that were created, changed or removed since this control loop last ran. This
   * includes the loop's own changes. A loop that tracks its own changes can exclude them by setting
   * `Loop.knowsOwn`. The sets may be shared with other loops and grow after this run, so a loop
   * must copy the ids that it wants to keep.
   */
  readonly changed: Changed
  /**
   * The cluster time, in milliseconds. It never decreases. The leader advances this time and stores
   * it in the log entries.
   */
  readonly now: number
  /** The wall-clock time, in milliseconds. Use it only for schedules and for display. */
  readonly wallMs: number
  readonly random: Random
}

export type Changed = {
  /**
   * Whether the control loop must check every object. True for the loop's first run on a new
   * leader.
   */
  readonly all: boolean
  readonly ids: { readonly [K in WatchedTableName]: ReadonlySet<string> }
}

export type Outcome = {
  readonly changes: readonly Change[]
  /**
   * The time at which this reconciler must run again even if nothing changes, as cluster time in
   * milliseconds.
   */
  readonly nextMs: number | undefined
  /**
   * The wall-clock time at which this reconciler must run again. It also runs if that clock goes
   * back. Unlike `nextMs`, this does not make the leader write the cluster time to the log.
   */
  readonly nextWallMs?: number | undefined
}

export type Reconcile = (round: Round) => Outcome
