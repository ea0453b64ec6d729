/**
 * The data types of the Raft core: entries, snapshots, stored state, configurations and messages.
 * They have the same fields as etcd's `raftpb`.
 *
 * `proto/raft.proto` describes the same types, so these values can be encoded for disk and network
 * without conversion. The core imports nothing from `proto`. One detail differs from etcd: an entry
 * holds its membership change as an object rather than as bytes.
 */

/**
 * The placeholder id for "no node". It is used when no leader is known, a node has not voted, or a
 * message has not been addressed yet.
 */
export const NONE = 0

/**
 * The ids of the two local storage threads, which write the log and apply entries when
 * `asyncStorageWrites` is on. They are higher than any node id, and their messages never leave the
 * node.
 */
export const LOCAL_APPEND_THREAD: number = Number.MAX_SAFE_INTEGER
export const LOCAL_APPLY_THREAD: number = Number.MAX_SAFE_INTEGER - 1

export const NO_BYTES: Uint8Array = new Uint8Array(0)

export type EntryType = 'normal' | 'conf-change' | 'conf-change-v2'

export type Entry = {
  /**
   * The term of the leader that created the entry. It does not change when a later leader sends the
   * entry.
   */
  readonly term: number
  /** The position of the entry in the log. The first entry has index 1. */
  readonly index: number
  readonly type: EntryType
  /**
   * The proposed data, which Raft does not interpret. Empty for a membership change and for a new
   * leader's first entry.
   */
  readonly data: Uint8Array
  /**
   * The membership change in this entry. Undefined in `normal` entries, and in the entry that Raft
   * itself appends to end a joint configuration.
   */
  readonly confChange: ConfChangeV2 | undefined
}

/**
 * The state, other than log entries, that a node must persist before it sends a vote or an
 * acknowledgement.
 */
export type HardState = {
  readonly term: number
  /** The candidate that this node voted for in `term`, or NONE. */
  readonly vote: number
  /**
   * The index of the last entry known to be committed. Losing the latest value in a crash is
   * harmless.
   */
  readonly commit: number
}

/**
 * The members of the cluster after a membership change. `votersOutgoing` contains the old voters
 * during a joint configuration, and is empty otherwise.
 */
export type ConfState = {
  readonly voters: readonly number[]
  readonly learners: readonly number[]
  readonly votersOutgoing: readonly number[]
  /** Old voters that become learners when the joint configuration ends. */
  readonly learnersNext: readonly number[]
  /** Whether the leader ends the joint configuration automatically. */
  readonly autoLeave: boolean
}

export type Snapshot = {
  /**
   * The index of the last log entry that the snapshot covers. 0 means that there is no snapshot.
   */
  readonly index: number
  readonly term: number
  /**
   * The members of the cluster at the snapshot's index. Undefined means that there are no members.
   */
  readonly confState: ConfState | undefined
  /** The application's state at the snapshot's index. It is opaque to Raft. */
  readonly data: Uint8Array
}

export type ConfChangeType = 'add-voter' | 'remove-node' | 'update-node' | 'add-learner'

export type ConfChangeSingle = {
  readonly type: ConfChangeType
  readonly nodeId: number
}

/**
 * How a change that affects several members is carried out:
 * - `auto`: in one step if that is safe, and otherwise through a joint configuration that ends
 *   automatically.
 * - `joint-implicit`: always through a joint configuration that ends automatically.
 * - `joint-explicit`: through a joint configuration that lasts until the application proposes an
 *   empty change.
 */
export type ConfChangeTransition = 'auto' | 'joint-implicit' | 'joint-explicit'

/** A membership change. An empty list of changes ends the joint configuration. */
export type ConfChangeV2 = {
  readonly transition: ConfChangeTransition
  readonly changes: readonly ConfChangeSingle[]
  /** Extra data from the application that proposed the change. It is opaque to Raft. */
  readonly context: Uint8Array
}

/**
 * The message types. The types before `propose` never leave the node. Among them, the `storage-`
 * types pass between the Raft core and the threads that store and apply log entries.
 */
export type MessageType =
  | 'campaign'
  | 'beat'
  | 'check-quorum'
  | 'unreachable'
  | 'snapshot-status'
  | 'storage-append'
  | 'storage-append-response'
  | 'storage-apply'
  | 'storage-apply-response'
  | 'propose'
  | 'append'
  | 'append-response'
  | 'vote'
  | 'vote-response'
  | 'pre-vote'
  | 'pre-vote-response'
  | 'snapshot'
  | 'heartbeat'
  | 'heartbeat-response'
  | 'read-index'
  | 'read-index-response'
  | 'transfer-leader'
  | 'timeout-now'
  | 'forget-leader'

/**
 * All message types share the same fields, as in etcd. Fields that a type does not use are zero or
 * empty.
 */
export type Message = {
  readonly type: MessageType
  readonly to: number
  readonly from: number
  /** The sender's term. It is 0 in local messages, proposals and read requests. */
  readonly term: number
  /**
   * The term of a log entry. The message type determines which entry is meant:
   * - append: the entry at `index`
   * - vote request: the candidate's last entry
   * - rejection of an append: the entry at `rejectHint`
   */
  readonly logTerm: number
  /**
   * A log index, whose meaning varies by message type:
   * - append: the entry before the new ones
   * - vote request: the candidate's last entry
   * - response: the entry that is acknowledged or rejected
   */
  readonly index: number
  readonly entries: readonly Entry[]
  /**
   * In append messages and heartbeats: the sender's commit index. In `storage-append`: the commit
   * index to write to disk.
   */
  readonly commit: number
  /** The vote to write to disk. It is only set in messages of type `storage-append`. */
  readonly vote: number
  /**
   * A snapshot, set only in these message types:
   * - `snapshot`: the snapshot that the leader sends to a follower
   * - `storage-append`: the snapshot to write to disk
   * - `storage-append-response`: the snapshot that has been written
   */
  readonly snapshot: Snapshot | undefined
  readonly reject: boolean
  /** In a rejected append: the highest index where the follower's log may match the leader's. */
  readonly rejectHint: number
  /**
   * Extra data that depends on the message type:
   * - heartbeat: the number of the latest pending linearizable read
   * - heartbeat response: the same number, echoed
   * - vote request: a marker if the election is part of a leadership transfer
   */
  readonly context: Uint8Array
  /**
   * In a request to write or apply log entries: messages that must wait until the work is done. The
   * application then sends each message to its `to` node.
   */
  readonly responses: readonly Message[]
}

export const emptyMessage: Message = {
  type: 'campaign',
  to: NONE,
  from: NONE,
  term: 0,
  logTerm: 0,
  index: 0,
  entries: [],
  commit: 0,
  vote: NONE,
  snapshot: undefined,
  reject: false,
  rejectHint: 0,
  context: NO_BYTES,
  responses: [],
}

export const emptyHardState: HardState = { term: 0, vote: NONE, commit: 0 }

export const emptyConfState: ConfState = {
  voters: [],
  learners: [],
  votersOutgoing: [],
  learnersNext: [],
  autoLeave: false,
}

export const emptySnapshot: Snapshot = {
  index: 0,
  term: 0,
  confState: undefined,
  data: NO_BYTES,
}

export const leaveJointChange: ConfChangeV2 = {
  transition: 'auto',
  changes: [],
  context: NO_BYTES,
}
