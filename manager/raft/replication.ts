/**
 * Replicates the Raft log. On the leader, this file decides what to send to each member, handles
 * the responses and commits entries. On a follower, it accepts or rejects entries. `progress.ts`
 * limits the number of append messages in flight.
 *
 * A follower's rejection includes the last index where the two logs may match. This lets the leader
 * skip a whole term of divergent entries per round trip, rather than a single entry.
 */

import type { Entry, Message } from './message.ts'
import {
  acknowledge,
  becomeProbe,
  becomeReplicate,
  canRaiseCommit,
  decrease,
  isPaused,
  type Progress,
  sentEntries,
  viewProgress,
} from './progress.ts'
import { committedIndex } from './quorum.ts'
import { acknowledgeReads, releasePostponedReads } from './read-index.ts'
import { payloadsSize } from './size.ts'
import { sendSnapshot } from './snapshot.ts'
import { type Raft, send } from './state.ts'

/**
 * Appends entries to the leader's log, and gives them the current term. The leader counts toward
 * their quorum only once they are on its disk. Returns false and appends nothing if the uncommitted
 * entries would exceed their size limit.
 */
export function appendEntries(raft: Raft, entries: readonly Entry[]): boolean {
  const bytes = payloadsSize(entries)
  // Refuse entries that would push the uncommitted data over its size limit, with two exceptions.
  // Empty entries, such as a new leader's first entry, are always accepted. Entries of any size are
  // accepted if no other data is waiting to be committed.
  const isOver = raft.uncommittedBytes + bytes > raft.settings.uncommittedBytesMax
  if (raft.uncommittedBytes > 0 && bytes > 0 && isOver) return false
  raft.uncommittedBytes += bytes
  const last = raft.log.lastIndex()
  const { term } = raft
  raft.log.append(entries.map((entry, i) => ({ ...entry, term, index: last + 1 + i })))
  send(raft, { type: 'append-response', to: raft.id, index: last + entries.length })
  return true
}

/**
 * On the leader, sends each member the entries that it is missing. A member that is up to date
 * still gets the commit index.
 */
export function broadcastAppend(raft: Raft): void {
  for (const [id, progress] of raft.progress) {
    if (id !== raft.id) sendAppend(raft, id, progress)
  }
}

/** On the leader, sends log entries to each member that does not have all of them yet. */
export function broadcastMissingEntries(raft: Raft): void {
  for (const [id, progress] of raft.progress) {
    if (id !== raft.id) sendMissingEntries(raft, id, progress)
  }
}

/**
 * On the leader, sends an append message to a member, even if the member already has all entries.
 * Nothing is sent while messages to this member are paused.
 */
export function sendAppend(raft: Raft, to: number, progress: Progress): void {
  trySend(raft, to, { progress, sendEmpty: true })
}

/**
 * On the leader, sends an append message to a member only if it lacks entries. Returns whether a
 * message was sent.
 */
function sendMissingEntries(raft: Raft, to: number, progress: Progress): boolean {
  return trySend(raft, to, { progress, sendEmpty: false })
}

function trySend(
  raft: Raft,
  to: number,
  { progress, sendEmpty }: { readonly progress: Progress; readonly sendEmpty: boolean },
): boolean {
  if (isPaused(progress)) return false
  const { log } = raft
  const index = progress.next - 1
  const logTerm = log.term(index)
  if (typeof logTerm !== 'number') return sendSnapshot(raft, to, progress)
  // At the limit on in-flight messages, send no entries, but still send an empty append. Its
  // response shows which entries arrived. Without it, replication would stall if all messages in
  // flight were lost.
  const isFull = progress.state === 'replicate' && progress.inflights.isFull()
  const entries = isFull ? [] : log.entries(progress.next, raft.settings.messageBytesMax)
  if (entries === 'compacted') return sendSnapshot(raft, to, progress)
  if (entries.length === 0 && !sendEmpty) return false
  const commit = log.committed
  send(raft, { type: 'append', to, index, logTerm, entries, commit })
  sentEntries(progress, entries.length, payloadsSize(entries))
  progress.sentCommit = commit
  return true
}

/**
 * On the leader, commits all entries that a quorum has on disk, provided that the last one is from
 * the current term (section 3.6.2). Returns whether the commit index changed.
 */
export function advanceCommit(raft: Raft): boolean {
  const index = committedIndex(raft.confState, (voter) => raft.progress.get(voter)?.match)
  return raft.log.commitIfMatches({ term: raft.term, index })
}

/**
 * On the leader, records which entries a member accepted or rejected in its append response, and
 * sends more entries. The leader uses the same message type to acknowledge its own entries once
 * they are on disk.
 */
export function handleAppendResponse(raft: Raft, message: Message, progress: Progress): void {
  progress.recentActive = true
  if (message.reject) handleRejection(raft, message, progress)
  else handleAcknowledgement(raft, message, progress)
}

function handleRejection(raft: Raft, message: Message, progress: Progress): void {
  const { from, index } = message
  const hint = { term: message.logTerm, index: message.rejectHint }
  raft.trace?.({ kind: 'rejection-received', from, index, hint })
  // A follower that rejects an append sends a hint: the term and index up to which the two logs
  // could agree. The leader's entries with a higher term cannot match, so the next probe skips
  // them.
  const nextProbe = hint.term > 0 ? raft.log.findMatchHint(hint).index : hint.index
  if (!decrease(progress, index, nextProbe)) return
  raft.trace?.({ kind: 'progress-decreased', to: from, progress: viewProgress(progress) })
  if (progress.state === 'replicate') becomeProbe(progress)
  sendAppend(raft, from, progress)
}

function handleAcknowledgement(raft: Raft, message: Message, progress: Progress): void {
  const { from, index } = message
  const isNews = acknowledge(progress, index)
  // An acknowledgement ends the `probe` state even if it confirms no new entries. It proves that
  // the member's log matches, so the leader can pipeline entries again.
  const endsProbe = progress.match === index && progress.state === 'probe'
  if (!isNews && !endsProbe) return
  resumeReplication(raft, message, progress)
  if (advanceCommit(raft)) {
    releasePostponedReads(raft)
    broadcastAppend(raft)
  } else if (from !== raft.id && canRaiseCommit(progress, raft.log.committed)) {
    sendAppend(raft, from, progress)
  }
  if (from === raft.id) return
  // The response may have freed several slots in the in-flight window, so send as many append
  // messages as fit.
  while (sendMissingEntries(raft, from, progress));
  if (from === raft.leadTransferee && progress.match === raft.log.lastIndex()) {
    raft.trace?.({ kind: 'transfer', step: 'timeout-now-sent', target: from, term: raft.term })
    send(raft, { type: 'timeout-now', to: from })
  }
}

function resumeReplication(raft: Raft, { from, index }: Message, progress: Progress): void {
  switch (progress.state) {
    case 'probe':
      becomeReplicate(progress)
      break
    case 'replicate':
      progress.inflights.freeTo(index)
      break
    case 'snapshot':
      // The member may have installed a different snapshot from the one that this leader sent. Any
      // snapshot will do, as long as the leader's log still contains all entries after it.
      if (progress.match + 1 < raft.log.firstIndex()) return
      raft.trace?.({
        kind: 'replication-resumed',
        to: from,
        reason: 'caught-up',
        progress: viewProgress(progress),
      })
      becomeProbe(progress)
      becomeReplicate(progress)
      break
    default:
      progress.state satisfies never
  }
}

/**
 * On the leader, handles a heartbeat response. Resends entries that may have been lost, and
 * confirms pending linearizable reads.
 */
export function handleHeartbeatResponse(raft: Raft, message: Message, progress: Progress): void {
  progress.recentActive = true
  progress.flowPaused = false
  // Send an append message if the member lacks entries. In the `probe` state, send one even if the
  // member is up to date, because only an append response can end that state.
  if (progress.match < raft.log.lastIndex() || progress.state === 'probe') {
    sendAppend(raft, message.from, progress)
  }
  acknowledgeReads(raft, message.from, message.context)
}

/** On the leader, resumes replication to a member after a snapshot transfer succeeds or fails. */
export function handleSnapshotStatus(raft: Raft, message: Message, progress: Progress): void {
  if (progress.state !== 'snapshot') return
  // If the transfer failed, forget the snapshot's index, so that replication resumes after the
  // member's last acknowledged entry rather than after the snapshot.
  if (message.reject) progress.pendingSnapshot = 0
  becomeProbe(progress)
  raft.trace?.({
    kind: 'replication-resumed',
    to: message.from,
    reason: message.reject ? 'snapshot-failed' : 'snapshot-finished',
    progress: viewProgress(progress),
  })
  // Pause append messages to this member until it responds. If the snapshot was delivered, the
  // leader waits for the member to acknowledge it. If not, the leader waits for the next heartbeat
  // response.
  progress.flowPaused = true
}

/**
 * On the leader, records that a member could not be reached. Append messages in flight to this
 * member have probably been lost.
 */
export function handleUnreachable(raft: Raft, message: Message, progress: Progress): void {
  if (progress.state === 'replicate') becomeProbe(progress)
  raft.trace?.({
    kind: 'peer-unreachable',
    to: message.from,
    progress: viewProgress(progress),
  })
}

/**
 * On a follower, appends the leader's entries to the log, or rejects them if the log lacks the
 * preceding entry. A rejection carries a hint: the last index where the two logs may match.
 */
export function handleAppend(raft: Raft, message: Message): void {
  const { log } = raft
  const { from: to } = message
  const previous = { term: message.logTerm, index: message.index }
  if (previous.index < log.committed) {
    send(raft, { type: 'append-response', to, index: log.committed })
    return
  }
  const last = log.appendAfter(previous, message.entries, message.commit)
  if (last !== undefined) {
    send(raft, { type: 'append-response', to, index: last })
    return
  }
  raft.trace?.({
    kind: 'append-rejected',
    ownTerm: log.termOrZero(previous.index),
    previous,
    from: to,
  })
  // Find the last entry that may match the leader's log. Terms in a log never decrease, so the
  // leader's entries up to `previous.index` have a term of at most `previous.term`. This node's
  // entries with a higher term cannot match and are skipped.
  const hint = log.findMatchHint({
    term: previous.term,
    index: Math.min(previous.index, log.lastIndex()),
  })
  send(raft, {
    type: 'append-response',
    to,
    index: previous.index,
    reject: true,
    rejectHint: hint.index,
    logTerm: hint.term,
  })
}
