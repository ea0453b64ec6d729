/**
 * A handler turns a request into changes. Handlers are pure functions that run on the leader, one
 * at a time. Each sees the changes of earlier handlers, even uncommitted ones. To reject a request,
 * a handler throws a SwarmError, and all of the handler's changes are discarded. Otherwise the
 * caller gets the reply and the log index once the changes are committed.
 */

import type { Random } from '../../lib/random.ts'
import type { Identity } from '../../proto/gen/access.ts'
import type { Caller, WriteReply } from '../../proto/gen/control.ts'
import type { Change } from './change.ts'
import type { View } from './view.ts'

export type HandlerContext = {
  /**
   * The cluster time, in milliseconds. It never decreases. The leader writes this time into each
   * log entry.
   */
  readonly now: number
  /** The wall-clock time, in milliseconds. Use it only for certificates and for display. */
  readonly wallMs: number
  readonly random: Random
  readonly caller: Caller
  /** The name of the token that sent the request, if any. */
  readonly author?: string | undefined
  /** Whose rights apply to the request. Absent for the local administrator and the managers. */
  readonly identity?: Identity | undefined
  /** The volumes whose loss the user has accepted. The user may change each of them. */
  readonly acceptedLosses?: readonly string[]
  /** Why a stack changes, if its history is to say so. */
  readonly reason?: string
  /** Set for the rollback with which the services of a stack follow its data. */
  readonly isOfRewind?: boolean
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
   * The reply to the caller. Its `index` field is filled in later, with the log index at which the
   * changes were committed.
   */
  readonly reply: Partial<Omit<WriteReply, 'index'>>
}

export type Handle<Request> = (view: View, request: Request, context: HandlerContext) => Handled
