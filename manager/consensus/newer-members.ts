/**
 * NewerMembers holds the Raft members that other managers list, but that are missing from this
 * manager's log. A manager that was away needs them: the leader may have joined in the meantime,
 * and only the leader can bring the log up to date. `consensus.ts` refuses every other unknown ID.
 */
import type { Member } from '../../proto/gen/types.ts'

/** Another manager's list of members, as of the log entry `index`. */
export type MemberList = {
  readonly index: number
  readonly members: readonly Pick<Member, 'raftId' | 'nodeId'>[]
}

export class NewerMembers {
  /** The node of each listed Raft ID, and the index of the newest list that named it. */
  readonly #listed = new Map<number, { readonly nodeId: string; readonly index: number }>()
  /** The log index of this manager's own list of members. */
  #ownIndex = 0

  /** Adds the members of a list. An outdated list is ignored, because it may name removed members. */
  add({ index, members }: MemberList): void {
    for (const { raftId, nodeId } of members)
      if (index > Math.max(this.#ownIndex, this.#listed.get(raftId)?.index ?? 0))
        this.#listed.set(raftId, { nodeId, index })
  }

  /** Records that this manager's own list changed at `index`, and drops the lists up to there. */
  catchUp(index: number): void {
    this.#ownIndex = index
    for (const [raftId, listed] of this.#listed)
      if (listed.index <= index) this.#listed.delete(raftId)
  }

  /** Returns the node that has this Raft ID, or undefined if no newer list names the ID. */
  findNode(raftId: number): string | undefined {
    return this.#listed.get(raftId)?.nodeId
  }
}
