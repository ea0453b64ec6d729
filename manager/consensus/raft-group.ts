/**
 * RaftGroup tracks the current members of the Raft group and which of them are connected. It also
 * keeps past memberships, because a snapshot must record the membership as of its own log index
 * (Raft thesis, section 5.1). Other files decide who is added or removed.
 */
import { assert } from '../../lib/assert.ts'
import type { Member } from '../../proto/gen/types.ts'
import type { ConfState } from '../raft/message.ts'
import type { MemberState } from './consensus-interface.ts'

/** The members of the Raft group after the membership change in the log entry `index`. */
export type GroupState = {
  readonly index: number
  readonly confState: ConfState
  readonly members: readonly Member[]
}

export class RaftGroup {
  readonly #raftId: number
  #confState: ConfState
  #members = new Map<number, Member>()
  /**
   * The state of the group after each membership change, oldest first. The last one is always the
   * current state.
   */
  #history: GroupState[] = []
  #connected = new Set<number>()

  constructor(raftId: number, confState: ConfState) {
    this.#raftId = raftId
    this.#confState = confState
  }

  get confState(): ConfState {
    return this.#confState
  }

  has(raftId: number): boolean {
    return this.#members.has(raftId)
  }

  install(state: GroupState): void {
    this.#confState = state.confState
    this.#members = new Map(state.members.map((member) => [member.raftId, member]))
    this.#history = [state]
  }

  /** Applies a membership change. `added` contains the members that the change added or updated. */
  apply(index: number, confState: ConfState, added: readonly Member[]): void {
    this.#confState = confState
    for (const member of added) this.#members.set(member.raftId, member)
    const present = new Set(listIds(confState))
    for (const raftId of [...this.#members.keys()])
      if (!present.has(raftId)) this.#members.delete(raftId)
    this.#history.push({ index, confState, members: this.list() })
  }

  at(index: number): GroupState {
    const state = this.#history.findLast((change) => change.index <= index)
    assert(state !== undefined, 'a snapshot before the first configuration', { index })
    return state
  }

  forgetBefore(state: GroupState): void {
    this.#history = this.#history.filter((change) => change.index >= state.index)
  }

  /**
   * Records that the connection to a member opened or closed. Returns false if the state did not
   * change.
   */
  note(raftId: number, state: 'connected' | 'closed'): boolean {
    const isNews = this.#connected.has(raftId) !== (state === 'connected')
    if (state === 'connected') this.#connected.add(raftId)
    else this.#connected.delete(raftId)
    return isNews
  }

  isConnected(raftId: number): boolean {
    return this.#connected.has(raftId)
  }

  list(): readonly Member[] {
    return [...this.#members.values()].sort((a, b) => a.raftId - b.raftId)
  }

  listStates(): readonly MemberState[] {
    const voters = new Set([...this.#confState.voters, ...this.#confState.votersOutgoing])
    return this.list().map((member) => ({
      ...member,
      isVoter: voters.has(member.raftId),
      isConnected: member.raftId === this.#raftId || this.#connected.has(member.raftId),
    }))
  }
}

/**
 * Returns the Raft ids of all voters and learners in a configuration, including members that are
 * being removed.
 */
export function listIds(confState: ConfState): readonly number[] {
  const { voters, votersOutgoing, learners, learnersNext } = confState
  return [...voters, ...votersOutgoing, ...learners, ...learnersNext]
}
