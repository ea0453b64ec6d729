/**
 * A handler turns a request into changes. Handlers run on the leader, one after another. Each
 * handler sees the changes of earlier ones, even if they are not committed yet. Handlers are pure
 * functions. To reject a request, they throw a SwarmError, and all changes of the request are
 * discarded. When the changes are committed, the caller gets the reply and the log index.
 */
import type { Random } from '../../lib/random.ts'
import type { Caller, WriteReply } from '../../proto/gen/control.ts'
import type { Change } from './change.ts'
import type { View } from './view.ts'

export type HandlerContext = {
  /**
   * The cluster time, in milliseconds. The leader writes this time into each log entry, and it
   * never decreases.
   */
  readonly now: number
  /**
   * The wall-clock time, in milliseconds. It may only be used for certificates and for times that
   * are displayed.
   */
  readonly wallMs: number
  readonly random: Random
  readonly caller: Caller
  /** The members of the Raft group, and whether this manager can reach each of them. */
  readonly managers: readonly ManagerReach[]
}

export type ManagerReach = {
  readonly nodeId: string
  readonly isVoter: boolean
  readonly isReachable: boolean
}

export type Handled = {
  readonly changes: readonly Change[]
  /**
   * The reply to the caller. When the changes are committed, the log index is added to it as
   * `index`.
   */
  readonly reply: Partial<Omit<WriteReply, 'index'>>
}

export type Handle<Request> = (view: View, request: Request, context: HandlerContext) => Handled
