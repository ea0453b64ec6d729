/**
 * The inputs and outputs of the consensus state machine. Inputs come from other members, the disk
 * and the main thread. Outputs are data to write to disk, messages to send and events for the main
 * thread. `consensus.ts` turns inputs into outputs. `node/manager/consensus-thread.ts` or the
 * simulator performs the requested I/O.
 */
import type { Log } from '../../lib/log.ts'
import type { Random } from '../../lib/random.ts'
import type { Member } from '../../proto/gen/types.ts'
import type { Entry, HardState, Message, Snapshot } from '../raft/message.ts'
import type { Role } from '../raft/state.ts'
import type { MemberList } from './newer-members.ts'

export type MembershipChange =
  /**
   * Adds a Raft member as a learner. The leader promotes the learner to a voter once the learner
   * has caught up. A node can have only one Raft ID. If the node is already in the group under an
   * older Raft ID, the same change removes that older member.
   */
  | { readonly kind: 'add'; readonly member: Member }
  | { readonly kind: 'update'; readonly member: Member }
  | { readonly kind: 'remove'; readonly raftId: number }

export type ConsensusInput =
  | { readonly kind: 'message'; readonly message: Message }
  /** Reports that the data of all `Persist` requests up to this sequence number is on disk. */
  | { readonly kind: 'persisted'; readonly sequence: number }
  | {
      readonly kind: 'propose'
      readonly id: number
      readonly term: number
      readonly data: Uint8Array
    }
  | { readonly kind: 'read-index'; readonly id: number }
  | { readonly kind: 'applied'; readonly index: number }
  /**
   * The main thread's answer to a snapshot request. It contains the state as of `index`, which
   * allows the log to be truncated.
   */
  | { readonly kind: 'snapshot'; readonly index: number; readonly store: Uint8Array }
  | { readonly kind: 'change-members'; readonly id: number; readonly change: MembershipChange }
  /**
   * Requests a leadership transfer to the voter with the longest log, if another voter is
   * available.
   */
  | { readonly kind: 'transfer' }
  /** Reports whether a quorum of the members can connect to this manager's control port. */
  | { readonly kind: 'reached'; readonly isReached: boolean }
  /**
   * Reports the main thread's progress counter, once per tick. If the counter stops changing, the
   * main thread is stalled.
   */
  | { readonly kind: 'main-progress'; readonly counter: number }
  /**
   * Tells the consensus code that the disk with the Raft log has filled up, or has space again.
   * Nothing can be written to the log while the disk is full.
   */
  | { readonly kind: 'disk'; readonly isFull: boolean }
  | { readonly kind: 'peer'; readonly raftId: number; readonly state: 'connected' | 'closed' }
  | {
      readonly kind: 'snapshot-sent'
      readonly raftId: number
      readonly outcome: 'finished' | 'failed'
    }
  | { readonly kind: 'unreachable'; readonly raftId: number }
  /** Another manager's list of members, which may name members that this manager does not know. */
  | { readonly kind: 'member-list'; readonly list: MemberList }
  /** The log and snapshot settings, which the main thread reads from the cluster spec. */
  | {
      readonly kind: 'settings'
      readonly snapshotEntries: number
      readonly keepEntries: number
      readonly keepOldSnapshots: number
    }

/**
 * Data to write to disk, in `sequence` order. Once it is durable, the caller reports this with the
 * `persisted` input.
 */
export type Persist = {
  readonly sequence: number
  readonly hardState: HardState | undefined
  readonly entries: readonly Entry[]
  /** A snapshot from the leader, which replaces the whole log. */
  readonly snapshot: Snapshot | undefined
  /**
   * A snapshot of this member's own state. Once it is written, the log can be truncated up to
   * `compactIndex`. `oldSnapshots` is the number of earlier snapshots to keep.
   */
  readonly compaction:
    | {
        readonly snapshot: Snapshot
        readonly compactIndex: number
        readonly oldSnapshots: number
      }
    | undefined
  readonly mustSync: boolean
}

export type CommittedEntry = {
  readonly index: number
  readonly term: number
  /**
   * The data of the entry. It is empty for membership changes and for the first entry of a new
   * leader.
   */
  readonly data: Uint8Array
}

export type MainEvent =
  | {
      readonly kind: 'role'
      readonly role: Role
      readonly term: number
      /** The Raft id of the leader, or 0 if the group has no leader. */
      readonly leader: number
    }
  | { readonly kind: 'committed'; readonly entries: readonly CommittedEntry[] }
  /** Tells the main thread to replace its store with the contents of this snapshot. */
  | {
      readonly kind: 'install'
      readonly index: number
      readonly term: number
      readonly store: Uint8Array
    }
  | { readonly kind: 'read-ready'; readonly id: number; readonly index: number }
  | { readonly kind: 'read-refused'; readonly id: number }
  | { readonly kind: 'members'; readonly members: readonly MemberState[]; readonly term: number }
  | { readonly kind: 'members-changed'; readonly id: number }
  | { readonly kind: 'members-refused'; readonly id: number; readonly reason: string }
  /**
   * Tells the main thread whether the disk is full. If it is, the main thread rejects writes, which
   * would otherwise block until space is freed.
   */
  | { readonly kind: 'disk'; readonly isFull: boolean }
  /**
   * Requests a snapshot of the replicated state from the main thread, so that old log entries can
   * be removed. The main thread answers with a message of kind `snapshot`.
   */
  | { readonly kind: 'snapshot-wanted' }
  /**
   * Reports that a sender with an unknown Raft ID was refused. The main thread asks the other
   * managers for their members, and passes each answer on as a `member-list`.
   */
  | { readonly kind: 'member-list-wanted' }

export type MemberState = Member & {
  readonly isVoter: boolean
  /** Whether this member is currently connected. Always true for the local node. */
  readonly isConnected: boolean
}

export type ConsensusReady = {
  readonly persist: readonly Persist[]
  /** Messages that can be sent immediately, before the data in `persist` is durable. */
  readonly send: readonly Message[]
  readonly events: readonly MainEvent[]
  /** The reason that the process must exit, or undefined if it can continue. */
  readonly fatal: string | undefined
}

export type ConsensusConfig = {
  readonly raftId: number
  readonly random: Random
  readonly log: Log
  /**
   * The contents of the log on disk. `snapshot` is undefined only in tests, because a new cluster
   * starts with a snapshot.
   */
  readonly hardState: HardState
  readonly entries: readonly Entry[]
  readonly snapshot: Snapshot | undefined
  readonly snapshotInterval: {
    readonly entries: number
    readonly bytes: number
    readonly keepEntries: number
  }
  /**
   * The maximum total size of the entries in one message. A single larger entry is still sent. The
   * default is 1 MiB. Tests use a small value to split the log into many messages that can be lost
   * separately.
   */
  readonly messageBytesMax?: number
  /**
   * The maximum total size of committed entries waiting for the main thread to apply them. A single
   * larger entry is still delivered. The default is 8 MiB. Tests use a small value so that a slow
   * main thread quickly hits the limit.
   */
  readonly committedBytesMax?: number
}

export type ConsensusStatus = {
  readonly role: Role
  readonly term: number
  /** The Raft id of the leader, or 0 if the group has no leader. */
  readonly leader: number
  readonly commit: number
  /** The index of the last entry that the main thread has applied. */
  readonly applied: number
}
