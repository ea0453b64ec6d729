/**
 * The settings of the Raft core and the initial state of a new cluster. PreVote, CheckQuorum and
 * ReadIndex are enabled. A leader sends a heartbeat every 100 ms. If a follower receives no
 * heartbeat for 500 ms to 1 s, it starts an election.
 *
 * Proposal forwarding is disabled. Each proposal is computed from one leader's state, so the
 * proposal must not be passed on to a different leader.
 */
import { encodeSnapshotPayload } from '../../proto/gen/consensus.ts'
import type { Member } from '../../proto/gen/types.ts'
import { emptyConfState, NO_BYTES, type Snapshot } from '../raft/message.ts'
import { RawNode } from '../raft/raw-node.ts'
import { INFLIGHT_MESSAGES_MAX } from '../raft/state.ts'
import type { Storage } from '../raft/storage.ts'
import type { ConsensusConfig } from './consensus-interface.ts'

/**
 * The length of one tick, in milliseconds. All constants with `TICKS` in their names use this unit.
 */
export const TICK_MS = 50
const HEARTBEAT_TICKS = 2
export const ELECTION_TICKS = 10

const MESSAGE_BYTES_MAX = 1024 * 1024
/**
 * The maximum total size of committed entries waiting for the main thread to apply them, in bytes.
 */
const COMMITTED_BYTES_MAX = 8 * 1024 * 1024
const UNCOMMITTED_BYTES_MAX = 64 * 1024 * 1024

export function newRawNode(
  { raftId, random, snapshot, messageBytesMax, committedBytesMax }: ConsensusConfig,
  storage: Storage,
): RawNode {
  return new RawNode({
    id: raftId,
    electionTicks: ELECTION_TICKS,
    heartbeatTicks: HEARTBEAT_TICKS,
    storage,
    random,
    appliedIndex: snapshot?.index ?? 0,
    asyncStorageWrites: true,
    preVote: true,
    checkQuorum: true,
    readOnly: 'safe',
    disableProposalForwarding: true,
    stepDownOnRemoval: true,
    messageBytesMax: messageBytesMax ?? MESSAGE_BYTES_MAX,
    committedBytesMax: committedBytesMax ?? COMMITTED_BYTES_MAX,
    uncommittedBytesMax: UNCOMMITTED_BYTES_MAX,
    inflightMessagesMax: INFLIGHT_MESSAGES_MAX,
  })
}

/**
 * Returns the first snapshot of a new cluster. It contains one voter and an empty store, at index 1
 * of term 1.
 */
export function newBootstrapSnapshot(member: Member): Snapshot {
  return {
    index: 1,
    term: 1,
    confState: { ...emptyConfState, voters: [member.raftId] },
    data: encodeSnapshotPayload({ members: [member], store: NO_BYTES }),
  }
}
