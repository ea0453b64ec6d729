/**
 * Defines a Raft node's state and settings. The state is one plain object, changed only by the
 * functions in this folder. All outgoing messages pass through the function `send`, which is also
 * defined here. `send` holds back votes and acknowledgements until the node's state is on disk, and
 * releases other messages at once.
 */
import { assert } from '../../lib/assert.ts'
import type { Random } from '../../lib/random.ts'
import { type Membership, restoreMembership } from './configuration.ts'
import { Log } from './log.ts'
import { type ConfState, emptyMessage, LOCAL_APPLY_THREAD, type Message, NONE } from './message.ts'
import type { Progress, Window } from './progress.ts'
import { ReadQueue } from './read-queue.ts'
import type { Storage } from './storage.ts'
import type { Trace } from './trace.ts'

export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader'

export type Config = {
  /**
   * The id of this node, which is never reused. The two highest ids are reserved: messages sent to
   * them go to the local threads that write and apply the log.
   */
  readonly id: number
  /**
   * The minimum election timeout, in ticks. A follower that receives nothing from a leader starts
   * an election after a random time between this value and just under twice this value.
   */
  readonly electionTicks: number
  /**
   * The leader's heartbeat interval, in ticks. It must be less than `electionTicks`, ideally a
   * tenth of it.
   */
  readonly heartbeatTicks: number
  readonly storage: Storage
  readonly random: Random
  /**
   * The index of the last entry that the application had applied before a restart. The default is
   * the index of the snapshot.
   */
  readonly appliedIndex?: number
  /**
   * If true, the node sends requests to two local threads: one writes the log, and one applies
   * entries. If false, the application does this work itself and then calls `advance`.
   */
  readonly asyncStorageWrites?: boolean
  /**
   * If true, a node first asks the other nodes whether it could win an election (a pre-vote). It
   * starts a new term only if it could.
   */
  readonly preVote?: boolean
  /**
   * If true, a leader steps down if no quorum has been active for `electionTicks`. Followers then
   * also ignore vote requests while the leader is active.
   */
  readonly checkQuorum?: boolean
  /**
   * How the leader confirms that it may serve reads: by sending heartbeats to a quorum, or by
   * relying on its lease (which requires `checkQuorum`).
   */
  readonly readOnly?: 'safe' | 'lease-based'
  readonly disableProposalForwarding?: boolean
  /**
   * If true, proposed membership changes are not validated, because the caller has already done
   * that.
   */
  readonly disableConfChangeValidation?: boolean
  /** If true, a leader steps down when it is removed from the group or becomes a learner. */
  readonly stepDownOnRemoval?: boolean
  /**
   * The maximum total size of the entries in one append message, in bytes. A single larger entry is
   * still sent. By default there is no limit.
   */
  readonly messageBytesMax?: number
  /**
   * The maximum total size of committed entries that the application has received but not applied
   * yet, in bytes. The default is `messageBytesMax`.
   */
  readonly committedBytesMax?: number
  /**
   * The maximum total size of proposals that are waiting to be committed, in bytes. Further
   * proposals are dropped. By default there is no limit.
   */
  readonly uncommittedBytesMax?: number
  /** The maximum number of append messages in flight to one member. The default is 256. */
  readonly inflightMessagesMax?: number
  /**
   * The maximum total size of append messages in flight to one member, in bytes. It must be at
   * least `messageBytesMax`. By default there is no limit.
   */
  readonly inflightBytesMax?: number
  readonly trace?: Trace
}

export const INFLIGHT_MESSAGES_MAX = 256

export type Settings = {
  readonly electionTicks: number
  readonly heartbeatTicks: number
  readonly preVote: boolean
  readonly checkQuorum: boolean
  readonly readOnly: 'safe' | 'lease-based'
  readonly disableProposalForwarding: boolean
  readonly disableConfChangeValidation: boolean
  readonly stepDownOnRemoval: boolean
  readonly messageBytesMax: number
  readonly uncommittedBytesMax: number
  readonly window: Window
}

/**
 * A linearizable read that the leader has confirmed. The application may serve it once the log has
 * been applied up to `index`.
 */
export type ReadState = { readonly index: number; readonly context: Uint8Array }

export type Raft = {
  readonly id: number
  readonly settings: Settings
  readonly random: Random
  readonly trace: Trace | undefined
  readonly log: Log

  /**
   * The highest term that this node has seen. It never decreases, and is persisted before the node
   * sends a message that depends on it.
   */
  term: number
  /**
   * The candidate that this node voted for in the current term, or NONE. It is set at most once per
   * term.
   */
  vote: number
  role: Role
  /** The leader of the current term, or NONE if it is not known. */
  leader: number

  /** The members of the cluster after the last applied membership change. */
  confState: ConfState
  /**
   * Maps the id of each member to its replication progress, in order of id. This node is included
   * if it is a member. Only a leader keeps the progress up to date. Other nodes use only the ids
   * and `isLearner`.
   */
  progress: ReadonlyMap<number, Progress>
  /** Whether this node is a learner, which is a member without a vote. */
  isLearner: boolean
  /**
   * On the leader, the log index of the latest membership change. Only one change may be in
   * progress, so the leader refuses another until it has applied this index. A new leader sets this
   * to its last index, because any of its entries might be a membership change.
   */
  pendingConfIndex: number

  /**
   * On a candidate or pre-candidate, the votes received in the current election, including its own.
   */
  votes: Map<number, boolean>
  /**
   * On the leader, the target of a leadership transfer (section 3.10), or NONE. Proposals are
   * refused during the transfer.
   */
  leadTransferee: number

  /**
   * On the leader, the ticks since the last quorum check. In other roles, the ticks since the
   * election timer was reset. The timer is reset when the node hears from the leader, grants a
   * vote, or starts an election.
   */
  electionElapsedTicks: number
  heartbeatElapsedTicks: number
  /**
   * The current election timeout, in ticks. It is normally a random value in [`electionTicks`, 2 ·
   * `electionTicks`). If `hastyElectionTicks` is set, the range is 1 to `hastyElectionTicks`
   * instead.
   */
  randomizedElectionTicks: number
  /**
   * A shortened maximum election timeout, in ticks, or 0 for the normal timeout. `forgetLeader`
   * sets the value when the leader is suspected to have failed. An active leader or a new term
   * resets it to 0.
   */
  hastyElectionTicks: number

  /** On the leader, the estimated total size of proposals that have not been applied yet. */
  uncommittedBytes: number

  /** On the leader, reads that are waiting for a quorum to answer a heartbeat. */
  reads: ReadQueue
  /** On the leader, reads that are waiting for the first commit in the leader's term. */
  postponedReads: Message[]
  /**
   * This node's read requests that a quorum has confirmed. The application gets them in the next
   * `Ready`, the list of work that the Raft core returns.
   */
  readStates: ReadState[]

  /** Messages that can be sent immediately. None of them is addressed to this node itself. */
  messages: Message[]
  /**
   * Messages that must wait until the in-memory entries and snapshot are on disk. They are then
   * sent to other members, or handled locally if addressed to this node.
   */
  messagesAfterAppend: Message[]
}

/**
 * Creates the state of a Raft node from its storage. `newRaft` in `raft.ts` then starts the node as
 * a follower.
 */
export function newState(config: Config): Raft {
  const settings = newSettings(config)
  const { hardState, confState } = config.storage.initialState()
  const log = new Log(
    config.storage,
    config.committedBytesMax ?? settings.messageBytesMax,
    config.trace,
  )
  const tracking = { lastIndex: log.lastIndex(), window: settings.window }
  const membership = restoreMembership(confState, tracking)
  const applied = Math.max(config.appliedIndex ?? 0, log.applied)
  // The commit index on disk can lag behind. Raise it to cover the applied entries and the
  // snapshot, which must be committed.
  log.commitTo(Math.max(hardState.commit, applied))
  log.appliedTo(applied, 0)
  return {
    id: config.id,
    settings,
    random: config.random,
    trace: config.trace,
    log,
    term: hardState.term,
    vote: hardState.vote,
    role: 'follower',
    leader: NONE,
    confState: membership.confState,
    progress: membership.progress,
    isLearner: membership.progress.get(config.id)?.isLearner ?? false,
    pendingConfIndex: 0,
    votes: new Map(),
    leadTransferee: NONE,
    electionElapsedTicks: 0,
    heartbeatElapsedTicks: 0,
    randomizedElectionTicks: settings.electionTicks,
    hastyElectionTicks: 0,
    uncommittedBytes: 0,
    reads: new ReadQueue(),
    postponedReads: [],
    readStates: [],
    messages: [],
    messagesAfterAppend: [],
  }
}

function newSettings(config: Config): Settings {
  const unlimited = Number.POSITIVE_INFINITY
  const messageBytesMax = config.messageBytesMax ?? unlimited
  const window: Window = {
    messagesMax: config.inflightMessagesMax ?? INFLIGHT_MESSAGES_MAX,
    bytesMax: config.inflightBytesMax ?? unlimited,
  }
  const settings: Settings = {
    electionTicks: config.electionTicks,
    heartbeatTicks: config.heartbeatTicks,
    preVote: config.preVote ?? false,
    checkQuorum: config.checkQuorum ?? false,
    readOnly: config.readOnly ?? 'safe',
    disableProposalForwarding: config.disableProposalForwarding ?? false,
    disableConfChangeValidation: config.disableConfChangeValidation ?? false,
    stepDownOnRemoval: config.stepDownOnRemoval ?? false,
    messageBytesMax,
    uncommittedBytesMax: config.uncommittedBytesMax ?? unlimited,
    window,
  }
  const { id } = config
  assert(id > NONE && id < LOCAL_APPLY_THREAD, 'a node id in range', { id })
  assert(settings.heartbeatTicks > 0, 'heartbeats are at least a tick apart')
  assert(settings.electionTicks > settings.heartbeatTicks, 'elections are rarer than heartbeats')
  assert(window.messagesMax > 0, 'at least one append may be in flight')
  assert(
    window.bytesMax === unlimited || window.bytesMax >= messageBytesMax,
    'a full append fits into the window',
  )
  assert(settings.readOnly === 'safe' || settings.checkQuorum, 'lease reads need checkQuorum')
  return settings
}

/**
 * A message to send. Only its type and recipient are required. `send` adds the sender and, for most
 * types, the term. Other omitted fields are empty.
 */
export type Outgoing = Partial<Message> & Pick<Message, 'type' | 'to'>

/**
 * Queues a message for the application to send. Votes and acknowledgements are delayed until the
 * state that they confirm is on disk.
 *
 * Most messages get the node's current term. Election messages keep the term that the caller set,
 * and proposals and read requests have no term.
 */
export function send(raft: Raft, outgoing: Outgoing): void {
  const message = { ...emptyMessage, from: raft.id, ...outgoing }
  switch (message.type) {
    case 'vote':
    case 'vote-response':
    case 'pre-vote':
    case 'pre-vote-response':
      assert(message.term > 0, 'an election message states its term', { type: message.type })
      break
    case 'propose':
    case 'read-index':
      assert(message.term === 0, 'the message belongs to no term', { type: message.type })
      break
    default:
      assert(message.term === 0, 'the term is set by send', { type: message.type })
      message.term = raft.term
  }
  if (waitsForDisk(message)) {
    raft.messagesAfterAppend.push(message)
  } else {
    assert(message.to !== raft.id, 'no message to oneself', { type: message.type })
    raft.messages.push(message)
  }
}

function waitsForDisk(message: Message): boolean {
  switch (message.type) {
    case 'append-response':
    case 'vote-response':
    case 'pre-vote-response':
      return true
    default:
      return false
  }
}

export function adoptMembership(raft: Raft, membership: Membership): void {
  raft.confState = membership.confState
  raft.progress = membership.progress
  raft.isLearner = membership.progress.get(raft.id)?.isLearner ?? false
  raft.trace?.({ kind: 'configuration-switched', confState: membership.confState })
}

/**
 * Returns whether this node is allowed to start an election. The node must be a voter, and must not
 * have a snapshot that is waiting to be written.
 */
export function isPromotable(raft: Raft): boolean {
  const own = raft.progress.get(raft.id)
  return own !== undefined && !own.isLearner && raft.log.unstable.snapshot === undefined
}

/** Records that the leader of this term is active, and restarts the election timer. */
export function followLeader(raft: Raft, leader: number): void {
  raft.electionElapsedTicks = 0
  raft.leader = leader
  if (raft.hastyElectionTicks > 0) {
    raft.hastyElectionTicks = 0
    drawElectionTimeout(raft)
  }
}

/**
 * Picks a random election timeout, so that nodes do not start elections at the same time and split
 * the vote (section 3.4).
 */
export function drawElectionTimeout(raft: Raft): void {
  const { electionTicks } = raft.settings
  raft.randomizedElectionTicks =
    raft.hastyElectionTicks > 0
      ? 1 + raft.random.integer(raft.hastyElectionTicks)
      : electionTicks + raft.random.integer(electionTicks)
}
