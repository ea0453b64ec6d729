/**
 * Checks the Raft group's invariants, with full knowledge of every member's disk.
 *
 * - S4: an entry that a leader commits is on a quorum of disks. It is from the leader's own term or
 *   precedes an entry that is.
 * - S9: entries are removed from a log only if its snapshot covers them.
 * - S12: a membership change starts only after the previous one is applied. All members agree on
 *   the configuration at each index. A candidate has applied all membership changes that it knows
 *   to be committed. No Raft id is reused with a new data directory.
 * - S13: a leader that cannot reach a quorum for several seconds steps down.
 */
import type { Persist } from '../../../manager/consensus/consensus-interface.ts'
import type { ConfState } from '../../../manager/raft/message.ts'
import type { Role } from '../../../manager/raft/state.ts'
import type { SimNode } from '../sim-node.ts'
import type { World } from '../world.ts'

/**
 * How long a leader may keep leading without a quorum. The limit is several election timeouts,
 * because a leader checks its quorum only once per timeout and its clock may be slow.
 */
const ALONE_MAX_MS = 5_000

type Position = { readonly term: number; readonly index: number }
/** The term, commit index and configuration of a leader when it was last observed. */
type Leading = { readonly term: number; readonly commit: number; readonly confState: ConfState }

export class GroupChecker {
  readonly #world: World
  /** The position of the last durable log entry on each member, by Raft id. */
  readonly #durable = new Map<number, Position>()
  /** Maps each leader to its term and its commit index at the time of its election. */
  readonly #elected = new Map<string, Position>()
  /**
   * Maps each node that considers itself the leader to its most recently observed term, commit
   * index and configuration.
   */
  readonly #leading = new Map<string, Leading>()
  /** Maps each node to the indexes of the membership changes in its log, in ascending order. */
  readonly #changes = new Map<string, readonly number[]>()
  /**
   * Maps each membership change to the resulting configuration. The key is `epoch/log index`. The
   * epoch increases with each `--force-new-cluster`.
   */
  readonly #confAt = new Map<string, string>()
  readonly #raftIds = new Set<number>()
  /**
   * Maps each leader that is cut off from its quorum to the time at which the checker first noticed
   * this.
   */
  readonly #aloneMs = new Map<string, number>()

  constructor(world: World) {
    this.#world = world
  }

  /** Records the last entry that this member has on its disk. */
  durable(raftId: number, end: Position): void {
    this.#durable.set(raftId, end)
  }

  /**
   * Checks that a node that joins with an empty data directory gets a Raft id that was never used
   * before.
   */
  *joined(node: SimNode, raftId: number): Iterable<string> {
    if (this.#raftIds.has(raftId))
      yield `S12: ${node.id} has an empty directory and was given the Raft id ${raftId} of an earlier one`
    this.#raftIds.add(raftId)
  }

  /** Records that the node's data directory was replaced. */
  replaced(node: SimNode): void {
    this.#changes.delete(node.id)
    this.#leading.delete(node.id)
  }

  elected(node: SimNode, term: number): void {
    this.#elected.set(node.id, { term, index: node.consensus?.status().commit ?? 0 })
  }

  /**
   * Checks that every entry that a leader has committed is stored on a quorum. Call it after each
   * event that the leader processes, because the next event may change the membership and thus the
   * quorum.
   */
  *stepped(node: SimNode): Iterable<string> {
    const { consensus } = node
    if (consensus === undefined) return
    const { confState } = consensus
    const { role, term, commit } = consensus.status()
    const before = this.#leading.get(node.id)
    if (role === 'leader') this.#leading.set(node.id, { term, commit, confState })
    else this.#leading.delete(node.id)
    if (role !== 'leader' || before?.term !== term || commit <= before.commit) return
    // The newly committed entries might include a membership change. The checker cannot tell which
    // entries were committed before the change took effect. So it accepts a quorum of either the
    // old or the new configuration.
    const end = { term, index: commit }
    if (!this.#isOnQuorum(before.confState, end) && !this.#isOnQuorum(confState, end))
      yield `S4: ${node.id} commits index ${commit}, which is not on the disks of a quorum`
  }

  /**
   * Checks the member list with which a node starts an election. The list must reflect the newest
   * membership change that the node knows is committed.
   */
  *campaigns(
    { id, epoch, consensus }: SimNode,
    began: { readonly role: Role; readonly term: number },
  ): Iterable<string> {
    if (consensus === undefined) return
    const { role, term, commit } = consensus.status()
    // Skip the check if the node's role or term has changed since the election began. Its Raft
    // configuration may then differ from the one that it campaigned with.
    if (role !== began.role || term !== began.term) return
    const change = this.#changes.get(id)?.findLast((at) => at <= commit)
    const known = change === undefined ? undefined : this.#confAt.get(`${epoch}/${change}`)
    const text = JSON.stringify(consensus.confState)
    if (known !== undefined && known !== text)
      yield `S12: ${id} campaigns in the configuration ${text}, and knows that index ${change} is committed, after which it is ${known}`
  }

  /** Checks log entries, votes and snapshots that the node is about to write. */
  *appending(node: SimNode, effects: readonly Persist[]): Iterable<string> {
    const status = node.consensus?.status()
    if (status === undefined) return
    for (const { entries, snapshot, compaction } of effects) {
      if (compaction !== undefined && compaction.compactIndex > compaction.snapshot.index)
        yield `S9: ${node.id} cuts its log at ${compaction.compactIndex}, its snapshot ends at ${compaction.snapshot.index}`
      const from = entries[0]?.index ?? Number.POSITIVE_INFINITY
      let changes = (snapshot === undefined ? (this.#changes.get(node.id) ?? []) : []).filter(
        (index) => index < from,
      )
      for (const { index, term, type } of entries) {
        if (type === 'normal') continue
        const before = changes.at(-1) ?? 0
        if (status.role === 'leader' && term === status.term && before > status.applied)
          yield `S12: ${node.id} begins the membership change at ${index} before it has applied the one at ${before}`
        changes = [...changes, index]
      }
      this.#changes.set(node.id, changes)
    }
  }

  /** Checks newly committed entries, which must be passed in log order. */
  *committed(node: SimNode, entries: readonly Position[]): Iterable<string> {
    const { consensus } = node
    const last = entries.at(-1)
    if (consensus === undefined || last === undefined) return
    const { confState } = consensus
    const { role, term, commit } = consensus.status()
    if (role === 'leader') {
      const own = this.#elected.get(node.id)
      const isOlder = last.term < term && last.index === commit
      if (isOlder && own?.term === term && commit > own.index)
        yield `S4: ${node.id} leads term ${term} and commits index ${commit} of term ${last.term} by counting`
    }
    // The checker receives committed entries in batches, so it can lag behind the node. Check the
    // node's Raft configuration only once the checker has caught up.
    if (last.index === commit) yield* this.#checkConfState(node, commit, confState)
  }

  /** Checks that no leader is cut off from its quorum for too long. Call it about once a second. */
  *inspect(): Iterable<string> {
    const { nowMs } = this.#world.schedule
    for (const node of this.#world.nodes.values()) {
      const isLeading = node.consensus?.status().role === 'leader'
      if (!isLeading || node.isPaused || this.#reachesQuorum(node)) {
        this.#aloneMs.delete(node.id)
        continue
      }
      const sinceMs = this.#aloneMs.get(node.id) ?? nowMs
      this.#aloneMs.set(node.id, sinceMs)
      if (nowMs - sinceMs > ALONE_MAX_MS)
        yield `S13: ${node.id} leads, but has reached no quorum for ${Math.round(nowMs - sinceMs)} ms`
    }
  }

  #reachesQuorum(node: SimNode): boolean {
    const { network } = this.#world
    const confState = node.consensus?.confState
    if (confState === undefined) return false
    return isQuorum(confState, (raftId) => {
      const peer = this.#world.findByRaftId(raftId)
      if (peer === undefined || !peer.isUp) return false
      return peer === node || (!network.isCut(node.id, peer.id) && !network.isCut(peer.id, node.id))
    })
  }

  #isOnQuorum(confState: ConfState, { term, index }: Position): boolean {
    return isQuorum(confState, (raftId) => {
      const end = this.#durable.get(raftId)
      return end !== undefined && end.term >= term && end.index >= index
    })
  }

  *#checkConfState(node: SimNode, index: number, confState: ConfState): Iterable<string> {
    const change = this.#changes.get(node.id)?.findLast((at) => at <= index)
    if (change === undefined) return
    const text = JSON.stringify(confState)
    const at = `${node.epoch}/${change}`
    const known = this.#confAt.get(at)
    if (known !== undefined && known !== text)
      yield `S12: ${node.id} has the configuration ${text} after index ${change}, another node ${known}`
    this.#confAt.set(at, known ?? text)
  }
}

/**
 * Whether the predicate `isSo` holds for a majority of the current voters and, during a membership
 * change, for a majority of the previous voters too.
 */
function isQuorum(
  { voters, votersOutgoing }: ConfState,
  isSo: (raftId: number) => boolean,
): boolean {
  return [voters, votersOutgoing].every(
    (half) => half.length === 0 || half.filter(isSo).length > half.length / 2,
  )
}
