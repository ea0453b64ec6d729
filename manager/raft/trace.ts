/**
 * The events that the Raft core emits to report its decisions. The core passes each event to the
 * `trace` callback in its settings. In production, a few of them are written to the daemon's log.
 * The conformance tests convert all of them into etcd's log lines.
 *
 * An event holds copies of the core's state, so it always describes the moment when it was emitted.
 */
import type { ConfChangeV2, ConfState, EntryType, MessageType } from './message.ts'

export type ConfChangeRefusal =
  | { readonly kind: 'pending'; readonly pendingIndex: number; readonly applied: number }
  | { readonly kind: 'joint' }
  | { readonly kind: 'not-joint' }

export type ProposalRefusal =
  | { readonly kind: 'no-leader' }
  | { readonly kind: 'forwarding-off'; readonly leader: number }
  | { readonly kind: 'transfer'; readonly target: number }
  | { readonly kind: 'uncommitted-limit' }
  | { readonly kind: 'not-a-member' }

/**
 * A copy of the leader's replication progress for one member. The entries between `match` and
 * `next` are in flight.
 */
export type ProgressView = {
  readonly state: 'probe' | 'replicate' | 'snapshot'
  readonly match: number
  readonly next: number
  readonly isLearner: boolean
  readonly isPaused: boolean
  readonly recentActive: boolean
  readonly pendingSnapshot: number
  readonly inflightCount: number
  readonly inflightFull: boolean
}

export type Position = { readonly term: number; readonly index: number }

type Vote = {
  readonly request: MessageType
  readonly from: number
  /** The term and index of the last entry in the candidate's log. */
  readonly candidate: Position
  /** The term and index of the last entry in this node's own log. */
  readonly last: Position
  readonly vote: number
  readonly term: number
}

export type TraceEvent =
  // Events about the node's startup and about membership changes.
  | {
      readonly kind: 'started'
      readonly voters: readonly number[]
      readonly term: number
      readonly commit: number
      readonly applied: number
      readonly last: Position
    }
  | { readonly kind: 'configuration-switched'; readonly confState: ConfState }
  | {
      readonly kind: 'conf-change-ignored'
      readonly entryType: EntryType
      readonly change: ConfChangeV2
      readonly confState: ConfState
      readonly refusal: ConfChangeRefusal
    }
  | { readonly kind: 'joint-leave-started'; readonly confState: ConfState }
  | { readonly kind: 'joint-leave-dropped'; readonly confState: ConfState }
  // Events about the node's role and term.
  | {
      readonly kind: 'became'
      readonly role: 'follower' | 'pre-candidate' | 'candidate' | 'leader'
      readonly term: number
    }
  | {
      readonly kind: 'higher-term'
      readonly term: number
      readonly type: MessageType
      readonly from: number
      readonly messageTerm: number
    }
  | {
      readonly kind: 'lower-term-ignored'
      readonly term: number
      readonly type: MessageType
      readonly from: number
      readonly messageTerm: number
    }
  | { readonly kind: 'stale-append-ignored'; readonly term: number; readonly messageTerm: number }
  | { readonly kind: 'quorum-inactive' }
  | { readonly kind: 'leader-forgotten'; readonly leader: number; readonly term: number }
  | { readonly kind: 'forget-leader-refused' }
  // Events about elections.
  | {
      readonly kind: 'campaign-ignored'
      readonly reason: 'leader' | 'not-promotable' | 'conf-change-unapplied'
      readonly term: number
    }
  | { readonly kind: 'election-started'; readonly term: number }
  | {
      readonly kind: 'vote-requested'
      readonly request: MessageType
      readonly to: number
      readonly last: Position
      readonly term: number
    }
  | {
      readonly kind: 'vote-received'
      readonly response: MessageType
      readonly from: number
      readonly granted: boolean
      readonly term: number
    }
  | {
      readonly kind: 'votes-counted'
      readonly response: MessageType
      readonly granted: number
      readonly rejected: number
    }
  | (Vote & { readonly kind: 'vote-cast' })
  | (Vote & { readonly kind: 'vote-rejected' })
  | (Vote & { readonly kind: 'vote-ignored-in-lease'; readonly remainingTicks: number })
  // Events about leadership transfers.
  | {
      readonly kind: 'transfer'
      readonly step:
        | 'started'
        | 'already-in-progress'
        | 'previous-aborted'
        | 'to-self-ignored'
        | 'to-learner-ignored'
        | 'timeout-now-sent-at-once'
        | 'timeout-now-sent'
        | 'no-leader'
      readonly target: number
      readonly term: number
    }
  | { readonly kind: 'timeout-now-received'; readonly from: number; readonly term: number }
  | {
      readonly kind: 'timeout-now-ignored'
      readonly from: number
      readonly term: number
      readonly role: 'pre-candidate' | 'candidate'
    }
  // Events about proposals and reads.
  | { readonly kind: 'proposal-dropped'; readonly refusal: ProposalRefusal; readonly term: number }
  | { readonly kind: 'read-dropped'; readonly term: number }
  // Events about replication, reported by a follower.
  | {
      readonly kind: 'append-rejected'
      /**
       * The term of this node's own entry at `previous.index`, the index just before the leader's
       * new entries. 0 if this node has no entry there.
       */
      readonly ownTerm: number
      readonly previous: Position
      readonly from: number
    }
  | {
      readonly kind: 'conflict-found'
      readonly index: number
      readonly ownTerm: number
      readonly term: number
    }
  | { readonly kind: 'unstable-replaced'; readonly index: number }
  | { readonly kind: 'unstable-truncated'; readonly index: number }
  | { readonly kind: 'stable-missing'; readonly index: number }
  | { readonly kind: 'stable-matched-snapshot'; readonly index: number }
  | { readonly kind: 'stable-mismatched'; readonly stable: Position; readonly ownTerm: number }
  // Events about replication, reported by the leader.
  | { readonly kind: 'peer-unknown'; readonly from: number }
  | {
      readonly kind: 'rejection-received'
      readonly from: number
      readonly index: number
      readonly hint: Position
    }
  | { readonly kind: 'progress-decreased'; readonly to: number; readonly progress: ProgressView }
  | { readonly kind: 'peer-unreachable'; readonly to: number; readonly progress: ProgressView }
  | {
      readonly kind: 'snapshot-sent'
      readonly to: number
      readonly firstIndex: number
      readonly commit: number
      readonly snapshot: Position
      readonly progress: ProgressView
    }
  | { readonly kind: 'replication-paused'; readonly to: number; readonly progress: ProgressView }
  | {
      readonly kind: 'snapshot-not-sent'
      readonly to: number
      readonly reason: 'inactive' | 'unavailable'
    }
  | {
      readonly kind: 'replication-resumed'
      readonly to: number
      readonly reason: 'caught-up' | 'snapshot-finished' | 'snapshot-failed'
      readonly progress: ProgressView
    }
  // Events about snapshots, reported by a follower.
  | {
      readonly kind: 'restore-started'
      readonly snapshot: Position
      readonly commit: number
      readonly applied: number
      readonly applying: number
      readonly unstableOffset: number
      readonly unstableOffsetInProgress: number
      readonly unstableCount: number
    }
  | {
      readonly kind: 'restored' | 'fast-forwarded'
      readonly snapshot: Position
      readonly commit: number
      readonly last: Position
    }
  | { readonly kind: 'restore-refused'; readonly confState: ConfState }
  | {
      readonly kind: 'snapshot-handled'
      readonly outcome: 'restored' | 'ignored'
      readonly snapshot: Position
      readonly commit: number
    }

export type Trace = (event: TraceEvent) => void
