/**
 * The entry points of a Raft node: `step` handles a message, and `tick` advances time. They
 * dispatch on the message's term and type and the node's role, to functions in the other files of
 * this folder. The state is in `state.ts`, and `role.ts` changes the role.
 *
 * The behaviour follows the Raft thesis as implemented by etcd-io/raft. docs/contributing/raft.md
 * lists the differences.
 */
import { appliedTo, leaveJointIfDue } from './conf-change.ts'
import {
  forwardTransfer,
  handleTimeoutNow,
  handleTransferLeader,
  handleVoteRequest,
  handleVoteResponse,
  isIgnoredInLease,
  refuseVote,
  startCampaign,
} from './election.ts'
import { broadcastHeartbeat, handleHeartbeat } from './heartbeat.ts'
import { emptyMessage, type Message, NONE, type Snapshot } from './message.ts'
import type { Progress } from './progress.ts'
import { dropProposal, forwardProposal, type ProposalOutcome, propose } from './proposal.ts'
import { voteResult } from './quorum.ts'
import { forwardRead, handleReadRequest, handleReadResponse } from './read-index.ts'
import {
  handleAppend,
  handleAppendResponse,
  handleHeartbeatResponse,
  handleSnapshotStatus,
  handleUnreachable,
} from './replication.ts'
import { becomeFollower } from './role.ts'
import { entriesSize, payloadsSize } from './size.ts'
import { handleSnapshot } from './snapshot.ts'
import { type Config, followLeader, isPromotable, newState, type Raft, send } from './state.ts'

/** Creates a Raft node from its stored state. It starts as a follower. */
export function newRaft(config: Config): Raft {
  const raft = newState(config)
  const { log, term } = raft
  raft.trace?.({ kind: 'configuration-switched', confState: raft.confState })
  becomeFollower(raft, term, NONE)
  raft.trace?.({
    kind: 'started',
    voters: [...raft.progress].filter(([, { isLearner }]) => !isLearner).map(([id]) => id),
    term,
    commit: log.committed,
    applied: log.applied,
    last: log.last(),
  })
  return raft
}

/**
 * Processes a message according to the node's role. For a proposal, the result says whether it was
 * accepted. For any other message, the result is always 'ok'.
 */
export function step(raft: Raft, message: Message): ProposalOutcome {
  if (message.term > raft.term && !enterHigherTerm(raft, message)) return 'ok'
  if (message.term !== 0 && message.term < raft.term) {
    answerLowerTerm(raft, message)
    return 'ok'
  }
  switch (message.type) {
    case 'campaign':
      startCampaign(raft, raft.settings.preVote ? 'pre-election' : 'election')
      return 'ok'
    case 'vote':
    case 'pre-vote':
      handleVoteRequest(raft, message)
      return 'ok'
    case 'storage-append-response':
      if (message.index !== 0) {
        raft.log.unstable.stableTo({ term: message.logTerm, index: message.index })
      }
      appliedSnapshot(raft, message.snapshot)
      return 'ok'
    case 'storage-apply-response':
      appliedEntries(raft, message)
      return 'ok'
    default:
      return stepRole(raft, message)
  }
}

export function tick(raft: Raft): void {
  if (raft.role === 'leader') tickLeader(raft)
  else tickElection(raft)
}

function tickElection(raft: Raft): void {
  raft.electionElapsedTicks++
  if (raft.electionElapsedTicks < raft.randomizedElectionTicks || !isPromotable(raft)) return
  raft.electionElapsedTicks = 0
  step(raft, { ...emptyMessage, type: 'campaign', from: raft.id })
}

function tickLeader(raft: Raft): void {
  raft.heartbeatElapsedTicks++
  raft.electionElapsedTicks++
  if (raft.electionElapsedTicks >= raft.settings.electionTicks) {
    raft.electionElapsedTicks = 0
    if (raft.settings.checkQuorum) checkQuorum(raft)
    // The leadership transfer did not finish within an election timeout, so it is aborted.
    raft.leadTransferee = NONE
    leaveJointIfDue(raft)
  }
  if (raft.role !== 'leader') return
  if (raft.heartbeatElapsedTicks < raft.settings.heartbeatTicks) return
  raft.heartbeatElapsedTicks = 0
  broadcastHeartbeat(raft)
}

/** On the leader, steps down unless it has received messages from a quorum since the last check. */
function checkQuorum(raft: Raft): void {
  const active = new Map<number, boolean>()
  for (const [id, { isLearner, recentActive }] of raft.progress) {
    if (!isLearner) active.set(id, recentActive)
  }
  if (voteResult(raft.confState, active) !== 'won') {
    raft.trace?.({ kind: 'quorum-inactive' })
    becomeFollower(raft, raft.term, NONE)
  }
  for (const [id, progress] of raft.progress) {
    if (id !== raft.id) progress.recentActive = false
  }
}

/**
 * Adopts the message's term if it is higher than the node's own term. Returns false if the message
 * must be ignored.
 */
function enterHigherTerm(raft: Raft, message: Message): boolean {
  const { type, from, term: messageTerm } = message
  const isRequest = type === 'vote' || type === 'pre-vote'
  if (isRequest && isIgnoredInLease(raft, message)) return false
  // Do not adopt the term of a pre-vote request or a granted pre-vote. These messages carry the
  // next term, which has not started yet. A rejected pre-vote carries the sender's current term, so
  // that term is adopted.
  if (type === 'pre-vote' || (type === 'pre-vote-response' && !message.reject)) return true
  raft.trace?.({ kind: 'higher-term', term: raft.term, type, from, messageTerm })
  const isFromLeader = type === 'append' || type === 'heartbeat' || type === 'snapshot'
  becomeFollower(raft, messageTerm, isFromLeader ? from : NONE)
  return true
}

/**
 * Handles a message with a stale term, replying where necessary so that the sender learns the
 * current term. This node's state does not change.
 */
function answerLowerTerm(raft: Raft, message: Message): void {
  const { type, from } = message
  const { checkQuorum, preVote } = raft.settings
  if ((checkQuorum || preVote) && (type === 'heartbeat' || type === 'append')) {
    // The sender is a leader with a lower term, so this node cannot follow it. This node cannot win
    // an election either, because followers of an active leader ignore vote requests. To break the
    // stalemate, send this node's higher term to the leader, which then steps down.
    send(raft, { type: 'append-response', to: from })
  } else if (type === 'pre-vote') {
    // Reject the pre-vote instead of ignoring it, so that the sender learns the higher term.
    // Otherwise elections could deadlock when some nodes have a higher term and others have a
    // longer log. This can happen after pre-votes are enabled on a running cluster.
    refuseVote(raft, message)
  } else if (type === 'storage-append-response') {
    // This message confirms a disk write from an earlier term. Do not mark that write's entries as
    // stored, because a pending write might overwrite them (see `newStorageAppendResponse` in
    // `ready.ts`). A snapshot in the message is still accepted, because snapshots are valid in any
    // term.
    if (message.index !== 0) {
      raft.trace?.({ kind: 'stale-append-ignored', term: raft.term, messageTerm: message.term })
    }
    appliedSnapshot(raft, message.snapshot)
  } else {
    const messageTerm = message.term
    raft.trace?.({ kind: 'lower-term-ignored', term: raft.term, type, from, messageTerm })
  }
}

function appliedSnapshot(raft: Raft, snapshot: Snapshot | undefined): void {
  if (snapshot === undefined) return
  raft.log.unstable.stableSnapshotTo(snapshot.index)
  appliedTo(raft, snapshot.index, 0)
}

function appliedEntries(raft: Raft, { entries }: Message): void {
  const last = entries.at(-1)
  if (last === undefined) return
  appliedTo(raft, last.index, entriesSize(entries))
  raft.uncommittedBytes = Math.max(0, raft.uncommittedBytes - payloadsSize(entries))
}

function stepRole(raft: Raft, message: Message): ProposalOutcome {
  const { role } = raft
  switch (role) {
    case 'leader':
      return stepLeader(raft, message)
    case 'candidate':
    case 'pre-candidate':
      return stepCandidate(raft, message, role)
    case 'follower':
      return stepFollower(raft, message)
    default:
      return role satisfies never
  }
}

function stepLeader(raft: Raft, message: Message): ProposalOutcome {
  switch (message.type) {
    case 'beat':
      broadcastHeartbeat(raft)
      return 'ok'
    case 'check-quorum':
      checkQuorum(raft)
      return 'ok'
    case 'propose':
      return propose(raft, message)
    case 'read-index':
      handleReadRequest(raft, message)
      return 'ok'
    case 'forget-leader':
      return 'ok'
    default: {
      const progress = raft.progress.get(message.from)
      if (progress === undefined) raft.trace?.({ kind: 'peer-unknown', from: message.from })
      else stepPeer(raft, message, progress)
      return 'ok'
    }
  }
}

/** On the leader, processes a message from another member. */
function stepPeer(raft: Raft, message: Message, progress: Progress): void {
  switch (message.type) {
    case 'append-response':
      handleAppendResponse(raft, message, progress)
      break
    case 'heartbeat-response':
      handleHeartbeatResponse(raft, message, progress)
      break
    case 'snapshot-status':
      handleSnapshotStatus(raft, message, progress)
      break
    case 'unreachable':
      handleUnreachable(raft, message, progress)
      break
    case 'transfer-leader':
      handleTransferLeader(raft, message, progress)
      break
    default:
    // A leader ignores all other message types.
  }
}

function stepCandidate(
  raft: Raft,
  message: Message,
  role: 'candidate' | 'pre-candidate',
): ProposalOutcome {
  const { type, from, term } = message
  switch (type) {
    case 'propose':
      return dropProposal(raft)
    case 'append':
    case 'heartbeat':
    case 'snapshot':
      // Only a term's leader sends this type of message, so the candidate has lost the election and
      // becomes the sender's follower.
      becomeFollower(raft, term, from)
      return stepFollower(raft, message)
    case 'vote-response':
    case 'pre-vote-response':
      // Count only responses that match the current phase of the election. For example, a candidate
      // may still receive late responses to its pre-vote requests.
      if ((type === 'vote-response') === (role === 'candidate')) handleVoteResponse(raft, message)
      return 'ok'
    case 'timeout-now':
      raft.trace?.({ kind: 'timeout-now-ignored', from, term: raft.term, role })
      return 'ok'
    default:
      return 'ok'
  }
}

function stepFollower(raft: Raft, message: Message): ProposalOutcome {
  switch (message.type) {
    case 'propose':
      return forwardProposal(raft, message)
    case 'append':
      followLeader(raft, message.from)
      handleAppend(raft, message)
      break
    case 'heartbeat':
      followLeader(raft, message.from)
      handleHeartbeat(raft, message)
      break
    case 'snapshot':
      followLeader(raft, message.from)
      handleSnapshot(raft, message)
      break
    case 'read-index':
      forwardRead(raft, message)
      break
    case 'read-index-response':
      handleReadResponse(raft, message)
      break
    case 'transfer-leader':
      forwardTransfer(raft, message)
      break
    case 'timeout-now':
      handleTimeoutNow(raft, message)
      break
    case 'forget-leader':
      forgetLeader(raft)
      break
    default:
    // A follower ignores all other message types.
  }
  return 'ok'
}

/**
 * On a follower, forgets the leader so that the node can vote for another candidate immediately.
 * Does nothing if reads are lease-based. Such reads are safe only if followers do not vote while
 * the leader's lease is valid.
 */
function forgetLeader(raft: Raft): void {
  const { leader, term } = raft
  if (raft.settings.readOnly === 'lease-based') {
    raft.trace?.({ kind: 'forget-leader-refused' })
  } else if (leader !== NONE) {
    raft.trace?.({ kind: 'leader-forgotten', leader, term })
    raft.leader = NONE
  }
}
