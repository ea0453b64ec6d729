/**
 * Linearizable reads without a log entry (thesis section 6.4). The leader records its commit index,
 * confirms with a quorum that it is still the leader, and sends the index to the reader. The reader
 * waits until it has applied the log up to that index. A new leader must first commit an entry in
 * its own term, because until then it does not know the current commit index.
 *
 * With lease-based reads, the leader needs no confirmation while its lease is valid. These reads
 * are correct only if the nodes' clocks are accurate enough.
 */
import { assert, defined } from '../../lib/assert.ts'
import { broadcastHeartbeat } from './heartbeat.ts'
import { type Message, NONE } from './message.ts'
import { type Raft, send } from './state.ts'

/**
 * On the leader, accepts a read request from this node or a follower. If the leader has not
 * committed an entry in its term yet, the request has to wait.
 */
export function handleReadRequest(raft: Raft, request: Message): void {
  if (hasCommittedInTerm(raft)) admit(raft, request)
  else raft.postponedReads.push(request)
}

/** On the leader, accepts the read requests that were waiting for the first commit of this term. */
export function releasePostponedReads(raft: Raft): void {
  if (raft.postponedReads.length === 0) return
  assert(hasCommittedInTerm(raft), 'reads go on after the first commit of the term')
  const requests = raft.postponedReads
  raft.postponedReads = []
  for (const request of requests) admit(raft, request)
}

/**
 * On the leader, records a heartbeat response from node `from`, which confirms leadership for the
 * reads identified by `context`. Answers the reads that a quorum has now confirmed.
 */
export function acknowledgeReads(raft: Raft, from: number, context: Uint8Array): void {
  if (raft.settings.readOnly !== 'safe' || context.length === 0) return
  raft.reads.acknowledge(from, context)
  for (const { request, index } of raft.reads.takeConfirmed(raft.confState)) {
    answer(raft, request, index)
  }
}

/**
 * On a follower, receives the leader's answer to a read request, and passes it on to the
 * application.
 */
export function handleReadResponse(raft: Raft, message: Message): void {
  const context = message.entries[0]?.data
  if (context === undefined) return
  raft.readStates.push({ index: message.index, context })
}

/**
 * On a follower, forwards a read request to the leader. If there is no leader, the request is
 * dropped, and the caller must retry.
 */
export function forwardRead(raft: Raft, request: Message): void {
  if (raft.leader === NONE) {
    raft.trace?.({ kind: 'read-dropped', term: raft.term })
    return
  }
  send(raft, { ...request, to: raft.leader, from: request.from === NONE ? raft.id : request.from })
}

function admit(raft: Raft, request: Message): void {
  if (isSingleton(raft) || raft.settings.readOnly === 'lease-based') {
    answer(raft, request, raft.log.committed)
    return
  }
  raft.reads.add({ request, index: raft.log.committed })
  raft.reads.acknowledge(raft.id, raft.reads.context())
  broadcastHeartbeat(raft)
}

function answer(raft: Raft, request: Message, index: number): void {
  if (request.from === NONE || request.from === raft.id) {
    const { data } = defined(request.entries[0], 'a read request has a context')
    raft.readStates.push({ index, context: data })
  } else {
    send(raft, { type: 'read-index-response', to: request.from, index, entries: request.entries })
  }
}

function isSingleton({ confState }: Raft): boolean {
  return confState.voters.length === 1 && confState.votersOutgoing.length === 0
}

function hasCommittedInTerm(raft: Raft): boolean {
  return raft.log.termOrZero(raft.log.committed) === raft.term
}
