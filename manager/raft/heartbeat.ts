/**
 * Sends and answers heartbeats, which tell followers that the leader is alive. A heartbeat carries
 * the commit index and the sequence number of the latest pending linearizable read. A follower
 * echoes the number, which proves that its answer is more recent than that read. `replication.ts`
 * and `read-index.ts` handle the responses.
 */
import type { Message } from './message.ts'
import type { Progress } from './progress.ts'
import { type Raft, send } from './state.ts'

/**
 * Sends a heartbeat to every peer. The responses confirm leadership for all pending linearizable
 * reads.
 */
export function broadcastHeartbeat(raft: Raft): void {
  const context = raft.reads.context()
  for (const [id, progress] of raft.progress) {
    if (id !== raft.id) sendHeartbeat(raft, id, { progress, context })
  }
}

function sendHeartbeat(
  raft: Raft,
  to: number,
  { progress, context }: { readonly progress: Progress; readonly context: Uint8Array },
): void {
  // The commit index in a heartbeat must not be higher than the last entry that the follower is
  // known to have. The follower's later entries may differ from the leader's.
  const commit = Math.min(progress.match, raft.log.committed)
  send(raft, { type: 'heartbeat', to, commit, context })
  progress.sentCommit = commit
}

/** On a follower, adopts the leader's commit index and answers the heartbeat. */
export function handleHeartbeat(raft: Raft, message: Message): void {
  raft.log.commitTo(message.commit)
  send(raft, { type: 'heartbeat-response', to: message.from, context: message.context })
}
