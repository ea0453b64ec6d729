/**
 * MemberRequests tracks requests to add or remove Raft members. It runs on the leader's main
 * thread. A joining node gets its answer once the membership change is applied. When a node is
 * demoted to worker, its removal from the Raft group is retried until the removal succeeds.
 * `member-join.ts` decides which change is needed, and `consensus.ts` carries it out.
 */
import { SwarmError } from '../lib/errors.ts'
import type { Random } from '../lib/random.ts'
import {
  type Caller,
  emptyWriteReply,
  type MemberJoin,
  type WriteReply,
} from '../proto/gen/control.ts'
import type { Member } from '../proto/gen/types.ts'
import type { MembershipChange } from './consensus/consensus-interface.ts'
import type { Origin } from './forwarded-writes.ts'
import { type JoinedMember, planMemberJoin } from './member-join.ts'
import { newLeaderChanged } from './refusals.ts'
import type { View } from './store/view.ts'

export const LEAVING_RETRY_MS = 5_000

type Joining = { readonly origin: Origin; readonly member: Member }

export type MemberChange = {
  readonly kind: 'change-members'
  readonly id: number
  readonly change: MembershipChange
}

/** The answer to a node's request to join the Raft group. `origin` identifies that request. */
export type MemberAnswer = {
  readonly origin: Origin
  readonly outcome: WriteReply | SwarmError
}

export type CurrentGroup = { readonly index: number; readonly members: readonly JoinedMember[] }

export type JoinContext = CurrentGroup & {
  readonly view: View
  readonly caller: Caller
  readonly random: Random
}

export class MemberRequests {
  /** Pending join requests, by the id of their membership change. */
  #joining = new Map<number, Joining>()
  /** The Raft ids of the members whose removal the leader last requested. */
  #askedIds: readonly number[] = []
  /**
   * When the leader last requested the removal of members from the Raft group, as monotonic time in
   * milliseconds.
   */
  #askedMs = 0
  /**
   * The id of the last membership change. Ids are never reused, so a late result for an earlier
   * change cannot be mistaken for that of a newer one.
   */
  #lastId = 0

  /**
   * Handles a node's request to join the Raft group. Returns the membership change that is needed.
   * If the request is refused or needs no change, returns the answer for the node instead. The
   * caller must hold that answer until a quorum confirms that this manager is still the leader.
   */
  join(
    origin: Origin,
    request: MemberJoin,
    situation: JoinContext,
  ): MemberChange | ({ readonly kind: 'outcome' } & MemberAnswer) {
    try {
      // A node can have only one pending join request. Two concurrent requests could add it to the
      // group twice, under different Raft ids.
      for (const { member } of this.#joining.values())
        if (member.nodeId === request.nodeId) throw newJoinUnderWay(request.nodeId)
      const { member, change } = planMemberJoin(situation.view, request, situation)
      if (change === undefined)
        return { kind: 'outcome', origin, outcome: newJoinReply(member, situation) }
      const id = ++this.#lastId
      this.#joining.set(id, { origin, member })
      return { kind: 'change-members', id, change }
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
      return { kind: 'outcome', origin, outcome: error }
    }
  }

  /**
   * Called when a membership change is applied. Returns the answer for the joining node, or
   * undefined if the change was not for a join.
   */
  joined(id: number, group: CurrentGroup): MemberAnswer | undefined {
    const joining = this.#take(id)
    return joining && { origin: joining.origin, outcome: newJoinReply(joining.member, group) }
  }

  /**
   * Handles a membership change that was refused or whose outcome is unknown. If the change came
   * from a join request, returns the error reply to that request. Otherwise returns undefined.
   */
  refused(id: number, reason: string): MemberAnswer | undefined {
    const joining = this.#take(id)
    const outcome = new SwarmError('unavailable', reason, { retriable: true })
    return joining && { origin: joining.origin, outcome }
  }

  /**
   * Answers all pending join requests with "outcome unknown" when this manager loses leadership.
   */
  stopLeading(): readonly MemberAnswer[] {
    const joining = [...this.#joining.values()]
    this.#joining = new Map()
    return joining.map(({ origin }) => ({ origin, outcome: newLeaderChanged() }))
  }

  /**
   * Limits how often the leader retries the removal of Raft members. Returns an empty list if the
   * removal of all `raftIds` was requested a moment ago. Otherwise returns `raftIds`.
   */
  leave(raftIds: readonly number[], nowMs: number): readonly number[] {
    if (raftIds.length === 0) return []
    const isNew = raftIds.some((raftId) => !this.#askedIds.includes(raftId))
    if (!isNew && nowMs - this.#askedMs < LEAVING_RETRY_MS) return []
    this.#askedIds = raftIds
    this.#askedMs = nowMs
    return raftIds
  }

  remove(raftId: number): MemberChange {
    return { kind: 'change-members', id: ++this.#lastId, change: { kind: 'remove', raftId } }
  }

  #take(id: number): Joining | undefined {
    const joining = this.#joining.get(id)
    this.#joining.delete(id)
    return joining
  }
}

function newJoinUnderWay(nodeId: string): SwarmError {
  const message = `node ${nodeId} is already being promoted: try again in a few seconds`
  return new SwarmError('unavailable', message, { retriable: true })
}

/**
 * Returns the reply to a join request. The caller passes undefined as `member` if the node tried to
 * rejoin with a Raft id that has been removed from the group.
 */
function newJoinReply(member: Member | undefined, { index, members }: CurrentGroup): WriteReply {
  if (member === undefined) return { ...emptyWriteReply, index, members }
  const others = members.filter((known) => known.raftId !== member.raftId)
  return { ...emptyWriteReply, index, member, members: [...others, member] }
}
