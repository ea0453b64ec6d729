/**
 * Changes the role of a node and resets the state that belongs to the old role.
 *
 *                       timeout                 quorum of pre-votes
 *            ┌───────────────────> pre-candidate ──────────────> candidate ─┐ quorum
 *   start ─> follower <─────────────── a leader is active ────────── │      │ of votes
 *            ^  ^                                                    v      v
 *            │  └──────────────── a higher term is seen ─────────────── leader
 *            └─ pre-votes or votes lost; a leader without a quorum ─────────┘
 *
 * Without pre-votes, and after a leadership transfer, a follower becomes a candidate directly.
 */
import { assert } from '../../lib/assert.ts'
import { type Entry, NO_BYTES, NONE } from './message.ts'
import { becomeReplicate, newProgress } from './progress.ts'
import { ReadQueue } from './read-queue.ts'
import { appendEntries } from './replication.ts'
import { drawElectionTimeout, type Raft } from './state.ts'

/** The empty entry that each new leader appends. The term and index are filled in later. */
const EMPTY_ENTRY: Entry = {
  term: 0,
  index: 0,
  type: 'normal',
  data: NO_BYTES,
  confChange: undefined,
}

export function becomeFollower(raft: Raft, term: number, leader: number): void {
  reset(raft, term)
  raft.leader = leader
  raft.role = 'follower'
  raft.trace?.({ kind: 'became', role: 'follower', term })
}

/**
 * Makes the node a pre-candidate, which asks the other nodes for pre-votes. Its term and its vote
 * do not change, so it can still vote for another node.
 */
export function becomePreCandidate(raft: Raft): void {
  assert(raft.role !== 'leader', 'a leader does not campaign', { term: raft.term })
  raft.votes = new Map()
  raft.leader = NONE
  raft.role = 'pre-candidate'
  raft.trace?.({ kind: 'became', role: 'pre-candidate', term: raft.term })
}

/** Makes the node a candidate in the next term. It votes for itself. */
export function becomeCandidate(raft: Raft): void {
  assert(raft.role !== 'leader', 'a leader does not campaign', { term: raft.term })
  reset(raft, raft.term + 1)
  raft.vote = raft.id
  raft.role = 'candidate'
  raft.trace?.({ kind: 'became', role: 'candidate', term: raft.term })
}

/**
 * Makes the candidate a leader and appends an empty entry of the new term. When this entry is
 * committed, all earlier entries are committed too (section 3.6.2).
 */
export function becomeLeader(raft: Raft): void {
  assert(raft.role === 'candidate', 'only a candidate becomes leader', { role: raft.role })
  reset(raft, raft.term)
  raft.leader = raft.id
  raft.role = 'leader'
  const own = raft.progress.get(raft.id)
  assert(own !== undefined, 'a leader is a member', { id: raft.id })
  becomeReplicate(own)
  own.recentActive = true
  // A new leader's log might contain an unapplied membership change. Rather than search for one,
  // block new changes until the existing entries are applied.
  raft.pendingConfIndex = raft.log.lastIndex()
  assert(appendEntries(raft, [EMPTY_ENTRY]), 'an empty entry is always taken')
  raft.trace?.({ kind: 'became', role: 'leader', term: raft.term })
}

/** Starts the given term if it is new, and clears all state that belongs to the old role. */
function reset(raft: Raft, term: number): void {
  assert(term >= raft.term, 'terms do not go back', { term, current: raft.term })
  if (term !== raft.term) {
    raft.term = term
    raft.vote = NONE
  }
  raft.leader = NONE
  raft.electionElapsedTicks = 0
  raft.heartbeatElapsedTicks = 0
  raft.hastyElectionTicks = 0
  drawElectionTimeout(raft)
  raft.leadTransferee = NONE
  raft.votes = new Map()
  const last = raft.log.lastIndex()
  const progress = new Map(raft.progress)
  for (const [id, { isLearner }] of progress) {
    const fresh = newProgress(last + 1, isLearner, raft.settings.window)
    if (id === raft.id) fresh.match = last
    progress.set(id, fresh)
  }
  raft.progress = progress
  raft.pendingConfIndex = 0
  raft.uncommittedBytes = 0
  raft.reads = new ReadQueue()
  raft.postponedReads = []
}
