/**
 * Raft elections, including pre-votes. This file decides when the node starts an election, how it
 * votes and who wins. With `checkQuorum`, a node ignores vote requests while its leader is active.
 * This file also handles leadership transfers, where the leader asks another node to start an
 * election.
 */
import { assert } from '../../lib/assert.ts'
import { listVoters } from './configuration.ts'
import { type Message, type MessageType, NO_BYTES, NONE } from './message.ts'
import type { Progress } from './progress.ts'
import { type VoteResult, voteResult } from './quorum.ts'
import { broadcastAppend, sendAppend } from './replication.ts'
import { becomeCandidate, becomeFollower, becomeLeader, becomePreCandidate } from './role.ts'
import { isPromotable, type Raft, send } from './state.ts'

/**
 * Marks a vote request as part of a leadership transfer. Voters normally ignore vote requests while
 * the leader is active, but they answer this one.
 */
const TRANSFER_CONTEXT: Uint8Array = new TextEncoder().encode('CampaignTransfer')

/**
 * How an election starts: with a round of pre-votes, directly with votes, or at the leader's
 * request during a leadership transfer.
 */
export type Campaign = 'pre-election' | 'election' | 'transfer'

/**
 * Starts an election if this node is eligible to become leader and has applied all committed
 * membership changes.
 */
export function startCampaign(raft: Raft, campaign: Campaign): void {
  const { term } = raft
  if (raft.role === 'leader') {
    raft.trace?.({ kind: 'campaign-ignored', reason: 'leader', term })
  } else if (!isPromotable(raft)) {
    raft.trace?.({ kind: 'campaign-ignored', reason: 'not-promotable', term })
  } else if (hasUnappliedConfChange(raft)) {
    raft.trace?.({ kind: 'campaign-ignored', reason: 'conf-change-unapplied', term })
  } else {
    raft.trace?.({ kind: 'election-started', term })
    requestVotes(raft, campaign)
  }
}

function requestVotes(raft: Raft, campaign: Campaign): void {
  const isPre = campaign === 'pre-election'
  if (isPre) becomePreCandidate(raft)
  else becomeCandidate(raft)
  // A pre-vote request carries the next term, in which the real election would take place. The node
  // has not incremented its own term yet.
  const term = isPre ? raft.term + 1 : raft.term
  const request = isPre ? 'pre-vote' : 'vote'
  const context = campaign === 'transfer' ? TRANSFER_CONTEXT : NO_BYTES
  const last = raft.log.last()
  for (const to of listVoters(raft.confState)) {
    if (to === raft.id) {
      // The node's own vote must not count until it is on disk. So the node sends the vote to
      // itself as a message, which `send` holds back until the disk write has finished.
      send(raft, { type: responseTo(request), to, term })
      continue
    }
    raft.trace?.({ kind: 'vote-requested', request, to, last, term: raft.term })
    send(raft, { type: request, to, term, index: last.index, logTerm: last.term, context })
  }
}

function hasUnappliedConfChange(raft: Raft): boolean {
  const { log } = raft
  let low = log.applied + 1
  while (low <= log.committed) {
    const entries = log.slice(low, log.committed + 1, raft.settings.messageBytesMax)
    assert(entries !== 'compacted', 'entries are applied before they are compacted', { low })
    if (entries.some((entry) => entry.type !== 'normal')) return true
    low += entries.length
  }
  return false
}

/**
 * Returns whether this node must ignore a vote request with a higher term because the current
 * leader is still active. This keeps a removed or partitioned node from disrupting the cluster
 * (Raft thesis, section 4.2.3).
 */
export function isIgnoredInLease(raft: Raft, message: Message): boolean {
  const { electionTicks, checkQuorum } = raft.settings
  if (!checkQuorum || raft.leader === NONE) return false
  if (raft.electionElapsedTicks >= electionTicks) return false
  if (isTransfer(message.context)) return false
  const remainingTicks = electionTicks - raft.electionElapsedTicks
  raft.trace?.({ kind: 'vote-ignored-in-lease', ...describeRequest(raft, message), remainingTicks })
  return true
}

/** Grants or rejects a vote or pre-vote. A rejection contains this node's term. */
export function handleVoteRequest(raft: Raft, message: Message): void {
  const { type, from: to, term } = message
  const isPre = type === 'pre-vote'
  // The node is free to vote for the candidate in any of these cases:
  // - It has already voted for this candidate.
  // - It has neither voted nor seen a leader in this term.
  // - The request is a pre-vote for a later term.
  const isFree =
    raft.vote === to || (raft.vote === NONE && raft.leader === NONE) || (isPre && term > raft.term)
  // Learners are not excluded from voting, because a learner may have been promoted to voter
  // without knowing it yet.
  if (!isFree || !raft.log.isUpToDate({ term: message.logTerm, index: message.index })) {
    refuseVote(raft, message)
    return
  }
  raft.trace?.({ kind: 'vote-cast', ...describeRequest(raft, message) })
  // Respond with the request's term rather than this node's, because a pre-candidate ignores
  // granted pre-votes that carry any other term.
  send(raft, { type: responseTo(type), to, term })
  if (isPre) return
  raft.electionElapsedTicks = 0
  raft.vote = to
}

/** Rejects a vote or pre-vote request. The response carries this node's term. */
export function refuseVote(raft: Raft, message: Message): void {
  const { type, from: to } = message
  raft.trace?.({ kind: 'vote-rejected', ...describeRequest(raft, message) })
  send(raft, { type: responseTo(type), to, term: raft.term, reject: true })
}

/** Counts a vote for or against this node in the current election. */
export function handleVoteResponse(raft: Raft, message: Message): void {
  const { type: response, from } = message
  const granted = !message.reject
  raft.trace?.({ kind: 'vote-received', response, from, granted, term: raft.term })
  if (!raft.votes.has(from)) raft.votes.set(from, granted)
  const counts = countVotes(raft)
  raft.trace?.({ kind: 'votes-counted', response, ...counts })
  concludeCampaign(raft, voteResult(raft.confState, raft.votes))
}

function concludeCampaign(raft: Raft, result: VoteResult): void {
  switch (result) {
    case 'won':
      if (raft.role === 'pre-candidate') {
        requestVotes(raft, 'election')
      } else {
        becomeLeader(raft)
        broadcastAppend(raft)
      }
      break
    case 'lost':
      becomeFollower(raft, raft.term, NONE)
      break
    case 'pending':
      break
    default:
      result satisfies never
  }
}

function countVotes(raft: Raft): { readonly granted: number; readonly rejected: number } {
  let granted = 0
  let rejected = 0
  for (const [id, { isLearner }] of raft.progress) {
    const vote = isLearner ? undefined : raft.votes.get(id)
    if (vote === true) granted++
    if (vote === false) rejected++
  }
  return { granted, rejected }
}

/**
 * On the leader, starts transferring leadership to the node `message.from`, which takes over as
 * soon as its log has caught up.
 */
export function handleTransferLeader(raft: Raft, message: Message, progress: Progress): void {
  const target = message.from
  const { term, leadTransferee: previous } = raft
  if (progress.isLearner) {
    raft.trace?.({ kind: 'transfer', step: 'to-learner-ignored', target, term })
    return
  }
  if (previous === target) {
    raft.trace?.({ kind: 'transfer', step: 'already-in-progress', target, term })
    return
  }
  if (previous !== NONE) {
    raft.leadTransferee = NONE
    raft.trace?.({ kind: 'transfer', step: 'previous-aborted', target: previous, term })
  }
  if (target === raft.id) {
    raft.trace?.({ kind: 'transfer', step: 'to-self-ignored', target, term })
    return
  }
  raft.trace?.({ kind: 'transfer', step: 'started', target, term })
  // A leadership transfer must finish within one election timeout. After that, the leader aborts it
  // and accepts proposals again.
  raft.electionElapsedTicks = 0
  raft.leadTransferee = target
  if (progress.match === raft.log.lastIndex()) {
    send(raft, { type: 'timeout-now', to: target })
    raft.trace?.({ kind: 'transfer', step: 'timeout-now-sent-at-once', target, term })
  } else {
    sendAppend(raft, target, progress)
  }
}

/** On a follower, forwards a leadership transfer request to the leader. */
export function forwardTransfer(raft: Raft, message: Message): void {
  if (raft.leader === NONE) {
    const target = message.from
    raft.trace?.({ kind: 'transfer', step: 'no-leader', target, term: raft.term })
    return
  }
  send(raft, { ...message, term: 0, to: raft.leader })
}

/**
 * On a follower, starts an election at the leader's request. The pre-vote is skipped: it is needed
 * only for nodes that may have been partitioned, and this node is in contact with the leader.
 */
export function handleTimeoutNow(raft: Raft, message: Message): void {
  raft.trace?.({ kind: 'timeout-now-received', from: message.from, term: raft.term })
  startCampaign(raft, 'transfer')
}

function describeRequest(raft: Raft, message: Message) {
  return {
    request: message.type,
    from: message.from,
    candidate: { term: message.logTerm, index: message.index },
    last: raft.log.last(),
    vote: raft.vote,
    term: raft.term,
  }
}

function responseTo(request: MessageType): 'vote-response' | 'pre-vote-response' {
  return request === 'pre-vote' ? 'pre-vote-response' : 'vote-response'
}

function isTransfer(context: Uint8Array): boolean {
  return (
    context.length === TRANSFER_CONTEXT.length &&
    context.every((byte, i) => byte === TRANSFER_CONTEXT[i])
  )
}
