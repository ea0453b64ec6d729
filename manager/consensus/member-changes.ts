/**
 * MemberChanges queues requests to add or remove Raft members. The changes are proposed one at a
 * time, because Raft allows only one pending change. Each request gets exactly one answer: applied,
 * refused, or outcome unknown if its deadline passes. `succession.ts` decides which changes are
 * safe, and `raft/configuration.ts` computes their result.
 */
import { emptyMembershipContext, encodeMembershipContext } from '../../proto/gen/consensus.ts'
import type { ConfChangeSingle, ConfChangeV2 } from '../raft/message.ts'
import type { MembershipChange } from './consensus-interface.ts'
import type { RaftGroup } from './raft-group.ts'
import { type LeaderState, refuseRemoval } from './succession.ts'

/**
 * The timeout for a membership change, in ticks (10 s). If the change is not applied by then, the
 * request is answered with "outcome unknown".
 */
const MEMBERSHIP_DEADLINE_TICKS = 200

type Pending = {
  readonly id: number
  readonly change: MembershipChange
  isProposed: boolean
  readonly deadlineTick: number
}

export type MemberRefusal = { readonly id: number; readonly reason: string }

/**
 * The Raft functions needed to propose membership changes. Raft accepts only one membership change
 * at a time, and none during a leadership transfer.
 */
export type ChangeProposer = {
  readonly sight: () => LeaderState
  readonly propose: (change: ConfChangeV2) => 'pending' | 'proposed'
}

export class MemberChanges {
  readonly #raftId: number
  #pending: Pending[] = []

  constructor(raftId: number) {
    this.#raftId = raftId
  }

  add(id: number, change: MembershipChange, now: number): void {
    const deadlineTick = now + MEMBERSHIP_DEADLINE_TICKS
    this.#pending.push({ id, change, isProposed: false, deadlineTick })
  }

  get isEmpty(): boolean {
    return this.#pending.length === 0
  }

  applied(id: number): void {
    this.#pending = this.#pending.filter((pending) => pending.id !== id)
  }

  refuseAll(reason: string): readonly MemberRefusal[] {
    const refused = this.#pending.map(({ id }) => ({ id, reason }))
    this.#pending = []
    return refused
  }

  /**
   * Proposes the oldest queued membership change, or refuses it if it is unsafe or has timed out.
   * Only the leader calls this method.
   */
  step(now: number, proposer: ChangeProposer): MemberRefusal | undefined {
    const first = this.#pending[0]
    if (first === undefined) return undefined
    if (first.deadlineTick <= now)
      return this.#refuseFirst('the membership change was not applied in time, outcome unknown')
    if (first.isProposed) return undefined
    const { change } = first
    const sight = proposer.sight()
    const reason = change.kind === 'remove' ? refuseRemoval(sight, change.raftId) : undefined
    if (reason !== undefined) return this.#refuseFirst(reason)
    first.isProposed = proposer.propose(this.#toConfChange(first, sight.group)) === 'proposed'
    return undefined
  }

  #refuseFirst(reason: string): MemberRefusal | undefined {
    const first = this.#pending.shift()
    return first === undefined ? undefined : { id: first.id, reason }
  }

  #toConfChange({ id, change }: Pending, group: RaftGroup): ConfChangeV2 {
    return {
      transition: 'auto',
      changes: listSteps(change, group),
      context: encodeMembershipContext({
        ...emptyMembershipContext,
        proposer: this.#raftId,
        request: id,
        added: change.kind === 'remove' ? [] : [change.member],
      }),
    }
  }
}

/**
 * Splits a membership change into Raft configuration changes. A node that joins again can still be
 * in the group under old Raft IDs, so adding a member also removes those IDs. They are looked up
 * here, because the caller might not know all of them.
 */
function listSteps(change: MembershipChange, group: RaftGroup): readonly ConfChangeSingle[] {
  switch (change.kind) {
    case 'add': {
      const { raftId, nodeId } = change.member
      const others = group.list().filter((known) => known.nodeId === nodeId)
      return [
        { type: 'add-learner', nodeId: raftId },
        ...others
          .filter((known) => known.raftId !== raftId)
          .map((known): ConfChangeSingle => ({ type: 'remove-node', nodeId: known.raftId })),
      ]
    }
    case 'update':
      return [{ type: 'update-node', nodeId: change.member.raftId }]
    case 'remove':
      return [{ type: 'remove-node', nodeId: change.raftId }]
    default:
      return change satisfies never
  }
}
