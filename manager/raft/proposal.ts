/**
 * Handles proposals, which are requests to add entries to the log. A leader appends them, a
 * follower forwards them to the leader, and a candidate drops them.
 *
 * The leader checks whether a proposed membership change can be made now. For example, no other
 * change can be in progress. If the check fails, the leader appends an empty entry instead, which
 * has no effect. Passing the check does not guarantee that the change will be valid when its entry
 * is applied.
 */
import { assert } from '../../lib/assert.ts'
import { isJoint } from './configuration.ts'
import { type Entry, leaveJointChange, type Message, NO_BYTES, NONE } from './message.ts'
import { appendEntries, broadcastAppend } from './replication.ts'
import { type Raft, send } from './state.ts'
import type { ConfChangeRefusal, ProposalRefusal } from './trace.ts'

export type ProposalOutcome = 'ok' | 'proposal-dropped'

/**
 * On the leader, appends the proposal's entries to the log and sends them to the other members.
 * Either all entries are accepted or all are dropped.
 */
export function propose(raft: Raft, message: Message): ProposalOutcome {
  assert(message.entries.length > 0, 'a proposal has entries')
  if (!raft.progress.has(raft.id)) return drop(raft, { kind: 'not-a-member' })
  if (raft.leadTransferee !== NONE) {
    return drop(raft, { kind: 'transfer', target: raft.leadTransferee })
  }
  const first = raft.log.lastIndex() + 1
  const entries = message.entries.map((entry, i) => admitEntry(raft, entry, first + i))
  if (!appendEntries(raft, entries)) return drop(raft, { kind: 'uncommitted-limit' })
  broadcastAppend(raft)
  return 'ok'
}

/**
 * On a follower, forwards the proposal to the leader. The proposal is dropped if there is no leader
 * or if forwarding is disabled.
 */
export function forwardProposal(raft: Raft, message: Message): ProposalOutcome {
  const { leader } = raft
  if (leader === NONE) return drop(raft, { kind: 'no-leader' })
  if (raft.settings.disableProposalForwarding) {
    return drop(raft, { kind: 'forwarding-off', leader })
  }
  send(raft, { ...message, to: leader })
  return 'ok'
}

/**
 * Drops a proposal that was made while this node is a candidate, because there is no leader to
 * accept it.
 */
export function dropProposal(raft: Raft): ProposalOutcome {
  return drop(raft, { kind: 'no-leader' })
}

function drop(raft: Raft, refusal: ProposalRefusal): ProposalOutcome {
  raft.trace?.({ kind: 'proposal-dropped', refusal, term: raft.term })
  return 'proposal-dropped'
}

/**
 * Returns the entry to store at `index`. If `entry` contains a membership change that cannot be
 * made now, the result is an empty entry.
 */
function admitEntry(raft: Raft, entry: Entry, index: number): Entry {
  if (entry.type === 'normal') return entry
  const change = entry.confChange ?? leaveJointChange
  const refusal = findRefusal(raft, change.changes.length === 0)
  if (refusal === undefined || raft.settings.disableConfChangeValidation) {
    raft.pendingConfIndex = index
    return entry
  }
  const { confState } = raft
  raft.trace?.({ kind: 'conf-change-ignored', entryType: entry.type, change, confState, refusal })
  return { ...entry, type: 'normal', data: NO_BYTES, confChange: undefined }
}

/**
 * Returns whether this node is the leader and can accept a membership change now. Check this before
 * proposing one, or the leader might discard the change.
 */
export function canChangeMembers(raft: Raft): boolean {
  return raft.role === 'leader' && findRefusal(raft, false) === undefined
}

function findRefusal(raft: Raft, wantsToLeave: boolean): ConfChangeRefusal | undefined {
  const { pendingConfIndex: pendingIndex, confState } = raft
  const { applied } = raft.log
  if (pendingIndex > applied) return { kind: 'pending', pendingIndex, applied }
  if (isJoint(confState) && !wantsToLeave) return { kind: 'joint' }
  if (!isJoint(confState) && wantsToLeave) return { kind: 'not-joint' }
  return undefined
}
