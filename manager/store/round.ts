/**
 * A Round is the input for one run of a reconciler, which is a control loop of the leader. An
 * Outcome is the result of the run. The leader runs the reconcilers in a fixed order, and each of
 * them sees the changes of the earlier ones. If a reconciler runs again after its own changes, it
 * must find nothing more to change.
 */
import type { Random } from '../../lib/random.ts'
import type { Change } from './change.ts'
import type { AccessTableName, TableName, View } from './view.ts'

export type Round = {
  readonly view: View
  /**
   * The ids of objects that were created, changed or removed since this control loop last ran. They
   * include objects that the loop itself has changed, unless it keeps track of its own changes
   * (`Loop.knowsOwn`).
   */
  readonly changed: Changed
  /**
   * The cluster time, in milliseconds. The leader advances this time and stores it in the log
   * entries, and it never goes back.
   */
  readonly now: number
  /** The wall-clock time, in milliseconds. It may only be used for times that are displayed. */
  readonly wallMs: number
  readonly random: Random
}

export type Changed = {
  /**
   * Whether the control loop must check every object. This is the case when it runs for the first
   * time on a new leader.
   */
  readonly all: boolean
  readonly ids: { readonly [K in Exclude<TableName, AccessTableName>]: ReadonlySet<string> }
}

export type Outcome = {
  readonly changes: readonly Change[]
  /**
   * The cluster time, in milliseconds, at which this reconciler must run again even if nothing
   * changes.
   */
  readonly nextMs: number | undefined
  /**
   * Objects that were skipped because the reconciler failed with an exception while it handled
   * them.
   */
  readonly problems?: readonly Problem[]
}

export type Problem = {
  readonly table: TableName
  readonly id: string
  readonly reason: string
}

export type Reconcile = (round: Round) => Outcome
