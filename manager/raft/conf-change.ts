/**
 * Applies membership changes (chapter 4 of the Raft thesis). In the thesis, a change takes effect
 * when its entry is appended. Here, as in etcd, it takes effect when the entry is *applied*. This
 * requires two extra rules:
 * - A node does not start an election while it has a committed but unapplied change.
 * - Only one change can be in progress at a time.
 *
 * `configuration.ts` computes the new configuration, and `proposal.ts` decides which proposals are
 * accepted.
 */
import { assert } from '../../lib/assert.ts'
import {
  changeSimply,
  enterJoint,
  leaveJoint,
  listVoters,
  type Membership,
  type MembershipRefusal,
} from './configuration.ts'
import {
  type ConfChangeV2,
  type ConfState,
  type Entry,
  emptyMessage,
  NO_BYTES,
  NONE,
} from './message.ts'
import { propose } from './proposal.ts'
import { advanceCommit, broadcastAppend, broadcastMissingEntries } from './replication.ts'
import { becomeFollower } from './role.ts'
import { adoptMembership, type Raft } from './state.ts'

/**
 * The log entry that the leader appends to leave a joint configuration automatically. It has no
 * data, so it can never exceed the size limit for proposals. Its term and index are set when it is
 * appended.
 */
const LEAVE_JOINT_ENTRY: Entry = {
  term: 0,
  index: 0,
  type: 'conf-change-v2',
  data: NO_BYTES,
  confChange: undefined,
}

/**
 * Applies the membership change of a committed entry and returns the new configuration. The change
 * must be valid, because changes are checked before they are added to the log. If this node is the
 * leader, it also sends entries to new members, and commits any entries that the new quorum has
 * already acknowledged.
 */
export function applyConfChange(raft: Raft, change: ConfChangeV2): ConfState {
  const membership = makeChange(raft, change)
  assert(typeof membership === 'object', 'a committed membership change is possible', {
    refusal: membership,
  })
  adoptMembership(raft, membership)
  if (raft.role === 'leader') leadNewConfiguration(raft)
  return membership.confState
}

function makeChange(raft: Raft, change: ConfChangeV2): Membership | MembershipRefusal {
  const membership: Membership = { confState: raft.confState, progress: raft.progress }
  const tracking = { lastIndex: raft.log.lastIndex(), window: raft.settings.window }
  const { transition, changes } = change
  if (transition === 'auto') {
    if (changes.length === 0) return leaveJoint(membership)
    if (changes.length === 1) return changeSimply(membership, changes, tracking)
  }
  const autoLeave = transition !== 'joint-explicit'
  return enterJoint(membership, changes, { autoLeave, tracking })
}

function leadNewConfiguration(raft: Raft): void {
  const own = raft.progress.get(raft.id)
  if (own === undefined || own.isLearner) {
    if (raft.settings.stepDownOnRemoval) becomeFollower(raft, raft.term, NONE)
    return
  }
  if (raft.confState.voters.length === 0) return
  if (advanceCommit(raft)) broadcastAppend(raft)
  else broadcastMissingEntries(raft)
  if (!listVoters(raft.confState).includes(raft.leadTransferee)) raft.leadTransferee = NONE
}

/**
 * Records that the log has been applied up to `index`. `bytes` is the total size of the newly
 * applied entries. On the leader, also proposes leaving a joint configuration if that is now
 * possible.
 */
export function appliedTo(raft: Raft, index: number, bytes: number): void {
  raft.log.appliedTo(Math.max(index, raft.log.applied), bytes)
  leaveJointIfDue(raft)
}

/**
 * If `autoLeave` is set, the leader proposes leaving the joint configuration as soon as that
 * configuration has been applied. During a leadership transfer, the proposal is dropped. It is
 * retried when the next entry is applied or, unlike in etcd, when the transfer is aborted.
 */
export function leaveJointIfDue(raft: Raft): void {
  const { confState } = raft
  if (!confState.autoLeave || raft.role !== 'leader') return
  if (raft.log.applied < raft.pendingConfIndex) return
  const outcome = propose(raft, { ...emptyMessage, type: 'propose', entries: [LEAVE_JOINT_ENTRY] })
  raft.trace?.({
    kind: outcome === 'ok' ? 'joint-leave-started' : 'joint-leave-dropped',
    confState,
  })
}
