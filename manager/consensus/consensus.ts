/**
 * The `Consensus` class runs in the consensus thread. It combines the Raft core, the Raft log and
 * the group's membership. It decides what to write to disk, what to send, and what to deliver to
 * the main thread. It also enforces these rules:
 *
 * - A proposal is valid for one term only.
 * - Reads are confirmed with Raft's ReadIndex, in batches.
 * - The main thread receives committed entries only as fast as it applies them.
 * - A leader whose main thread is stalled gives up leadership.
 *
 * `ready()` returns the effects to perform. `node/manager/consensus-thread.ts` or the simulator
 * performs them and reports the results through `step()`.
 */
import { assert } from '../../lib/assert.ts'
import type { Log } from '../../lib/log.ts'
import {
  decodeMembershipContext,
  decodeSnapshotPayload,
  emptyMembershipContext,
  encodeMembershipContext,
  encodeSnapshotPayload,
} from '../../proto/gen/consensus.ts'
import type { Member } from '../../proto/gen/types.ts'
import {
  type ConfChangeV2,
  type ConfState,
  type Entry,
  emptyConfState,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  leaveJointChange,
  type Message,
  NO_BYTES,
  type Snapshot,
} from '../raft/message.ts'
import type { RawNode } from '../raft/raw-node.ts'
import type { Role } from '../raft/state.ts'
import { MemoryStorage } from '../raft/storage.ts'
import { Compaction } from './compaction.ts'
import type {
  CommittedEntry,
  ConsensusConfig,
  ConsensusInput,
  ConsensusReady,
  ConsensusStatus,
  MainEvent,
  Persist,
} from './consensus-interface.ts'
import { LeaderStream } from './leader-stream.ts'
import { MainThreadWatchdog } from './main-thread-watchdog.ts'
import { MemberChanges, type MemberRefusal } from './member-changes.ts'
import { NewerMembers } from './newer-members.ts'
import { ELECTION_TICKS, newRawNode } from './raft-config.ts'
import { listIds, RaftGroup } from './raft-group.ts'
import { ReadRounds } from './read-rounds.ts'
import { refuseRestoredCopy } from './restored-copy.ts'
import { StorageQueue } from './storage-queue.ts'
import { findPromotable, findSuccessor, type LeaderState } from './succession.ts'

/**
 * If a follower's connection to the leader closes, the leader has probably failed. The follower
 * then starts an election after a random delay of at most this many ticks.
 */
const ELECTION_TICKS_AFTER_CLOSE = 3
/** A learner forgets its leader after this many ticks without a message from the leader. */
const LEARNER_TIMEOUT_TICKS = 5 * ELECTION_TICKS
/**
 * The number of ticks (5 s) without a leader after which a manager starts elections even if the
 * other managers cannot reach its control port (2377 by default).
 */
const LEADERLESS_TICKS = 100
/**
 * The number of ticks between rounds of leadership transfer attempts, 30 s in total. A leader makes
 * these attempts while other managers cannot reach its RPC port.
 */
const TRANSFER_RETRY_TICKS = 600
/** While unknown senders keep calling, this member asks for member lists every 500 ms. */
const MEMBER_LIST_TICKS = 10

export class Consensus {
  readonly raftId: number
  readonly #raft: RawNode
  readonly #storage: MemoryStorage = new MemoryStorage()
  readonly #log: Log
  readonly #group: RaftGroup
  readonly #changes: MemberChanges
  readonly #reads: ReadRounds
  readonly #compaction: Compaction
  readonly #queue: StorageQueue = new StorageQueue()
  readonly #leaderStream: LeaderStream = new LeaderStream()
  readonly #watchdog: MainThreadWatchdog = new MainThreadWatchdog()
  /** The current time, in ticks since this process started. */
  #now = 0
  /** The tick when each member's last message arrived, keyed by Raft ID. */
  #lastSeenTick = new Map<number, number>()

  /** The index of the last entry that the main thread has applied. */
  #appliedIndex: number

  #role: Role = 'follower'
  #term = 0
  #leader = 0
  /** The last term in which this member committed an entry as leader. */
  #committedTerm = 0

  /**
   * The queue of proposals from this term that Raft cannot accept yet. `#proposeQueued` proposes them
   * later.
   */
  #queuedProposals: Uint8Array[] = []
  /** Whether this leader has proposed a membership change that has not been applied yet. */
  #isChanging = false
  /**
   * Tracks the empty log entry that the leader proposes after each membership change
   * (`#announceChange` explains why). The value is one of these:
   * - The log index of the empty entry.
   * - The string 'due', if the entry has not been proposed yet.
   * - 0, if no entry is needed.
   */
  #announcement: number | 'due' = 0
  /**
   * The Raft IDs of members that joined after the current snapshot was taken. These members need a
   * newer snapshot.
   */
  #unsent: number[] = []
  #isDiskFull = false
  /** Whether a quorum of the members can connect to this manager's control port. */
  #isReachable = true
  /**
   * The members to which this leader has tried and failed to transfer leadership. A leader tries a
   * transfer when the other managers cannot reach its control port.
   */
  #triedSuccessors = new Set<number>()
  #leaderlessTicks = 0
  #fatal: string | undefined
  readonly #newer: NewerMembers = new NewerMembers()
  /** The Raft IDs of accepted senders that are missing from the local member list (see `admits`). */
  #admitted: readonly number[] = []
  #memberListTick = Number.NEGATIVE_INFINITY

  #out: Out = newOut()

  constructor(config: ConsensusConfig) {
    const { raftId, snapshot } = config
    this.raftId = raftId
    this.#log = config.log
    this.#reads = new ReadRounds(raftId, config.random.integer(2 ** 32))
    if (snapshot !== undefined) this.#storage.applySnapshot(snapshot)
    this.#storage.append(config.entries)
    this.#storage.setHardState(config.hardState)
    this.#appliedIndex = snapshot?.index ?? 0
    this.#group = new RaftGroup(raftId, snapshot?.confState ?? emptyConfState)
    this.#changes = new MemberChanges(raftId)
    this.#compaction = new Compaction(config.snapshotInterval, this.#appliedIndex)
    this.#raft = newRawNode(config, this.#storage)
    if (snapshot !== undefined) this.#installSnapshot(snapshot)
    this.#compaction.noteAppended(config.entries)
    this.#publishMembers()
    // A single voter needs no other votes, so it starts an election immediately.
    const { voters, votersOutgoing } = this.#group.confState
    if (voters.length === 1 && voters[0] === raftId && votersOutgoing.length === 0) {
      this.#raft.campaign()
      this.#pump()
    }
  }

  /** The voters and learners after the last applied membership change. */
  get confState(): ConfState {
    return this.#group.confState
  }

  /**
   * Whether all membership changes are complete: no change is pending, and a quorum has recorded on
   * disk that the last change is committed. From then on, the other members can reliably elect a
   * new leader if the current one fails.
   */
  get isMembershipSettled(): boolean {
    if (this.#role !== 'leader' || !this.#changes.isEmpty || this.#isNewLeader()) return false
    const { commit } = this.#raft.basicStatus()
    const isKnown = this.#announcement !== 'due' && commit >= this.#announcement
    return isKnown && this.#raft.canChangeMembers()
  }

  get isMainStalled(): boolean {
    return this.#watchdog.isStalled
  }

  tick(): void {
    this.#now++
    for (const raftId of this.#unsent.splice(0)) this.#raft.reportSnapshot(raftId, 'failed')
    this.#countLeaderless()
    if (this.#role === 'leader' || this.#canLead()) this.#raft.tick()
    if (this.#isDiskFull && this.#now % ELECTION_TICKS === 0) this.#transfer()
    if (this.#now % TRANSFER_RETRY_TICKS === 0) this.#triedSuccessors.clear()
    if (this.#now % (2 * ELECTION_TICKS) === 0) this.#transferIfUnreachable()
    this.#watchLeaderStream()
    this.#watchSilentLeader()
    this.#expireReads()
    this.#stepChanges()
    this.#promoteLearners()
    this.#pump()
  }

  /**
   * Returns whether this manager is fit to lead. It is unfit in these cases:
   * - Its main thread is stalled.
   * - Its disk is full.
   * - The other managers cannot forward writes and heartbeats to its control port.
   *
   * The last case is ignored after a long time without a leader. By then, probably no manager has a
   * reachable control port. Raft has its own port, so it can still elect a leader.
   */
  #canLead(): boolean {
    const isNeeded = this.#leaderlessTicks >= LEADERLESS_TICKS
    return !this.#watchdog.isStalled && !this.#isDiskFull && (this.#isReachable || isNeeded)
  }

  #countLeaderless(): void {
    const heardTick = this.#lastSeenTick.get(this.#leader) ?? Number.NEGATIVE_INFINITY
    const isLed = this.#role === 'leader' || this.#now - heardTick <= ELECTION_TICKS
    this.#leaderlessTicks = isLed ? 0 : this.#leaderlessTicks + 1
  }

  step(input: ConsensusInput): void {
    switch (input.kind) {
      case 'message':
        this.#receive(input.message)
        break
      case 'persisted':
        this.#persisted(input.sequence)
        break
      case 'propose':
        this.#propose(input)
        break
      case 'read-index':
        this.#reads.add(input.id, this.#now)
        this.#askForReads(this.#reads.begin(this.#now))
        break
      case 'applied':
        this.#applied(input.index)
        break
      case 'snapshot':
        this.#compact(input.index, input.store)
        break
      case 'change-members':
        this.#changes.add(input.id, input.change, this.#now)
        this.#stepChanges()
        break
      case 'transfer':
        this.#transfer()
        break
      case 'main-progress':
        this.#watchMain(input.counter)
        break
      case 'reached':
        this.#isReachable = input.isReached
        this.#triedSuccessors.clear()
        this.#transferIfUnreachable()
        break
      case 'disk':
        this.#isDiskFull = input.isFull
        this.#out.events.push({ kind: 'disk', isFull: input.isFull })
        if (input.isFull) this.#transfer()
        break
      case 'peer':
        this.#peer(input.raftId, input.state)
        break
      case 'snapshot-sent':
        this.#raft.reportSnapshot(input.raftId, input.outcome)
        break
      case 'unreachable':
        this.#raft.reportUnreachable(input.raftId)
        break
      case 'member-list':
        this.#newer.add(input.list)
        break
      case 'settings':
        this.#compaction.adjust(input.snapshotEntries, input.keepEntries, input.keepOldSnapshots)
        this.#askForSnapshot()
        break
      default:
        input satisfies never
    }
    this.#pump()
  }

  /**
   * Returns whether this member accepts messages with this Raft ID from the authenticated node
   * `nodeId`. The ID must be in this member's log, or in a newer list from another manager.
   */
  admits(raftId: number, nodeId: string): boolean {
    const listedNode = this.#newer.findNode(raftId)
    if (listedNode !== undefined && listedNode !== nodeId) return false
    if (this.#knows(raftId)) return true
    const isAdmitted = listedNode !== undefined
    if (isAdmitted) this.#admit([...this.#admitted, raftId])
    else this.#askForMemberLists()
    return isAdmitted
  }

  /** Unlike the Raft core, this check also refuses strangers while the log is still empty. */
  #knows(raftId: number): boolean {
    const isLeader = raftId !== 0 && raftId === this.#leader
    return this.#group.has(raftId) || isLeader || this.#admitted.includes(raftId)
  }

  #askForMemberLists(): void {
    if (this.#now - this.#memberListTick < MEMBER_LIST_TICKS) return
    this.#memberListTick = this.#now
    this.#out.events.push({ kind: 'member-list-wanted' })
  }

  /** Records that the local member list changed at `index`. It replaces older lists of others. */
  #membersChanged(index: number): void {
    this.#newer.catchUp(index)
    this.#admit([])
    this.#publishMembers()
  }

  #admit(raftIds: readonly number[]): void {
    this.#admitted = raftIds
    this.#raft.admit(raftIds)
  }

  /**
   * Returns the actions that the caller must carry out now, such as disk writes and messages to
   * send. Returns undefined if there are none. Each action is returned once.
   */
  ready(): ConsensusReady | undefined {
    const { persist, send, events } = this.#out
    if (persist.length + send.length + events.length === 0 && this.#fatal === undefined)
      return undefined
    this.#out = newOut()
    return { persist, send, events, fatal: this.#fatal }
  }

  listMembers(): readonly Member[] {
    return this.#group.list()
  }

  status(): ConsensusStatus {
    const { commit } = this.#raft.basicStatus()
    return {
      role: this.#role,
      term: this.#term,
      leader: this.#leader,
      commit,
      applied: this.#appliedIndex,
    }
  }

  /** Drains the pending output of the Raft core and converts it into actions for the caller. */
  #pump(): void {
    this.#proposeQueued()
    this.#announceChange()
    for (let ready = this.#raft.ready(); ready !== undefined; ready = this.#raft.ready()) {
      for (const message of ready.messages) {
        if (message.to === LOCAL_APPEND_THREAD)
          this.#out.persist.push(this.#queue.addPersist(message, ready.mustSync))
        else if (message.to === LOCAL_APPLY_THREAD) this.#apply(message)
        else if (isStaleSnapshot(message)) this.#unsent.push(message.to)
        else this.#out.send.push(message)
      }
      for (const state of ready.readStates) this.#readStateArrived(state.context, state.index)
      this.#publishRole()
      this.#announceChange()
    }
  }

  #publishRole(): void {
    const { role, term, leader } = this.#raft.basicStatus()
    if (role === this.#role && term === this.#term && leader === this.#leader) return
    if (leader !== this.#leader) this.#leaderStream.reset()
    const isNews = role !== this.#role && (role === 'leader' || this.#role === 'leader')
    if (role !== 'leader' || term !== this.#term) {
      this.#queuedProposals = []
      this.#isChanging = false
      this.#announcement = 0
    }
    this.#role = role
    this.#term = term
    this.#leader = leader
    if (isNews) {
      this.#log.info({ role, term }, role === 'leader' ? 'became leader' : 'lost leadership')
      if (role !== 'leader')
        this.#refuseChanges(this.#changes.refuseAll('this manager lost the leadership'))
    }
    this.#out.events.push({ kind: 'role', role, term, leader })
    if (leader !== 0) {
      this.#admit([])
      this.#askForReads(this.#reads.restart(this.#now))
    }
  }

  #receive(message: Message): void {
    assert(message.to === this.raftId, 'a message of another member arrived', {
      to: message.to,
      raftId: this.raftId,
    })
    if (!this.#knows(message.from)) return
    this.#lastSeenTick.set(message.from, this.#now)
    // `timeout-now` asks this manager to take over as leader. Ignore it if this manager is unfit to
    // lead, for example because its disk is full. The current leader then abandons the transfer
    // after an election timeout and keeps leading.
    if (message.type === 'timeout-now' && !this.#canLead()) return
    refuseRestoredCopy(message, { term: this.#term, lastIndex: this.#storage.lastIndex() })
    this.#raft.step(message)
  }

  #persisted(sequence: number): void {
    for (;;) {
      const pending = this.#queue.takePersisted(sequence)
      if (pending === undefined) break
      const { persist, responses } = pending
      if (persist.hardState !== undefined) this.#storage.setHardState(persist.hardState)
      if (persist.snapshot !== undefined && this.#storage.applySnapshot(persist.snapshot))
        this.#installSnapshot(persist.snapshot)
      this.#storage.append(persist.entries)
      this.#compaction.noteAppended(persist.entries)
      for (const response of responses) {
        if (response.to === this.raftId) this.#raft.step(response)
        else this.#out.send.push(response)
      }
    }
    this.#askForSnapshot()
  }

  #installSnapshot(snapshot: Snapshot): void {
    const { members, store } = decodeSnapshotPayload(snapshot.data)
    const confState = snapshot.confState ?? emptyConfState
    this.#group.install({ index: snapshot.index, confState, members })
    this.#compaction.saved(snapshot.index)
    this.#compaction.answered()
    // Drop the queued entries that this snapshot covers, because the main thread installs the
    // snapshot instead of applying them.
    this.#queue.dropApplying(snapshot.index)
    const { index, term } = snapshot
    this.#out.events.push({ kind: 'install', index, term, store })
    this.#membersChanged(index)
  }

  #apply(message: Message): void {
    const committed: CommittedEntry[] = []
    let index = 0
    for (const entry of message.entries) {
      index = entry.index
      if (entry.type !== 'normal') this.#applyConfChange(entry)
      committed.push({
        index: entry.index,
        term: entry.term,
        data: entry.type === 'normal' ? entry.data : NO_BYTES,
      })
    }
    this.#queue.addApply(index, message.responses)
    // A new leader cannot confirm reads until it has committed an entry from its own term. As soon
    // as it has, retry the waiting reads.
    const isOwn = this.#role === 'leader' && message.entries.at(-1)?.term === this.#term
    if (isOwn && this.#committedTerm < this.#term) {
      this.#committedTerm = this.#term
      this.#askForReads(this.#reads.restart(this.#now))
    }
    this.#out.events.push({ kind: 'committed', entries: committed })
  }

  #applyConfChange(entry: Entry): void {
    const change = entry.confChange ?? leaveJointChange
    const confState = this.#raft.applyConfChange(change, entry.index)
    this.#isChanging = false
    const { added, proposer, request } =
      change.context.length === 0 ? emptyMembershipContext : decodeMembershipContext(change.context)
    // Request a new snapshot, because a new member rejects snapshots taken before it joined.
    if (added.some((member) => !this.#group.has(member.raftId))) this.#compaction.need(entry.index)
    this.#group.apply(entry.index, confState, added)
    if (proposer === this.raftId && request !== 0) {
      this.#changes.applied(request)
      this.#out.events.push({ kind: 'members-changed', id: request })
    }
    // Schedule an empty entry, so that the members save the commit index of this membership change.
    // `#announceChange` explains why they must.
    if (this.#role === 'leader' && confState.votersOutgoing.length === 0) this.#announcement = 'due'
    this.#membersChanged(entry.index)
  }

  /**
   * Proposes an empty entry after a membership change. Members save the commit index only with a
   * new entry. The empty entry thus makes them record on disk that the change is committed.
   *
   * Without that record, a crash of all managers could leave some with the old membership and
   * others with the new one. They might then be unable to elect a leader.
   */
  #announceChange(): void {
    if (this.#announcement !== 'due' || this.#role !== 'leader') return
    if (this.#raft.propose(NO_BYTES) === 'ok') this.#announcement = this.#raft.lastIndex()
  }

  #publishMembers(): void {
    const members = this.#group.listStates()
    this.#out.events.push({ kind: 'members', term: this.#term, members })
  }

  #applied(index: number): void {
    this.#appliedIndex = Math.max(this.#appliedIndex, index)
    for (;;) {
      const responses = this.#queue.takeApplied(this.#appliedIndex)
      if (responses === undefined) break
      for (const response of responses) this.#raft.step(response)
    }
    this.#askForSnapshot()
  }

  /**
   * Proposes a log entry that the main thread built during the term `input.term`. If that term has
   * ended, the entry is dropped. The main thread learns of the new term through a separate event.
   *
   * If Raft cannot accept the entry yet, the entry is queued. It must not be lost, because the main
   * thread builds later entries on top of it.
   */
  #propose(input: { readonly term: number; readonly data: Uint8Array }): void {
    if (this.#role !== 'leader' || this.#term !== input.term) return
    this.#queuedProposals.push(input.data)
    this.#proposeQueued()
  }

  /**
   * Proposes the queued entries in order, except during a membership change or a leadership
   * transfer.
   *
   * An entry proposed during a membership change could block elections. Suppose that only a
   * departing member receives the entry, and then the managers crash. An election might still need
   * that member's vote, because its removal is unfinished. It would refuse, because its log is the
   * longest.
   */
  #proposeQueued(): void {
    if (this.#isChanging || this.#group.confState.votersOutgoing.length > 0) return
    while (
      this.#queuedProposals[0] !== undefined &&
      this.#raft.propose(this.#queuedProposals[0]) === 'ok'
    )
      this.#queuedProposals.shift()
  }

  #proposeChange(change: ConfChangeV2): 'proposed' | 'pending' {
    if (!this.#raft.canChangeMembers() || this.#raft.proposeConfChange(change) !== 'ok')
      return 'pending'
    this.#isChanging = true
    return 'proposed'
  }

  // ── Reads ──────────────────────────────────────────────────────────────────────────────────

  #askForReads(context: Uint8Array | undefined): void {
    if (context === undefined || this.#watchdog.isStalled || this.#isNewLeader()) return
    this.#raft.readIndex(context)
  }

  /**
   * Returns whether this node is a leader that has not yet committed an entry in its term. Such a
   * leader cannot confirm reads. Until it can, read requests are not passed to Raft, because Raft
   * would buffer each request and each retry.
   */
  #isNewLeader(): boolean {
    if (this.#role !== 'leader') return false
    return this.#storage.term(this.#raft.basicStatus().commit) !== this.#term
  }

  #readStateArrived(context: Uint8Array, index: number): void {
    if (this.#watchdog.isStalled) return
    const ids = this.#reads.take(context)
    if (ids === undefined) return
    for (const id of ids) this.#out.events.push({ kind: 'read-ready', id, index })
    this.#askForReads(this.#reads.begin(this.#now))
  }

  #expireReads(): void {
    const refused = this.#reads.takeExpired(this.#now)
    for (const id of refused) this.#out.events.push({ kind: 'read-refused', id })
    if (refused.length > 0 || this.#reads.isOverdue(this.#now))
      this.#askForReads(this.#reads.restart(this.#now))
  }

  // ── Members ────────────────────────────────────────────────────────────────────────────────

  #leaderState(): LeaderState {
    const isHeard = (raftId: number): boolean =>
      this.#now - (this.#lastSeenTick.get(raftId) ?? Number.NEGATIVE_INFINITY) <= ELECTION_TICKS
    return { status: this.#raft.status(), group: this.#group, isHeard }
  }

  #stepChanges(): void {
    if (this.#role !== 'leader') {
      this.#refuseChanges(this.#changes.refuseAll('this manager is not the leader'))
      return
    }
    const refusal = this.#changes.step(this.#now, {
      sight: () => this.#leaderState(),
      propose: (change) => this.#proposeChange(change),
    })
    if (refusal !== undefined) this.#refuseChanges([refusal])
  }

  #refuseChanges(refusals: readonly MemberRefusal[]): void {
    for (const { id, reason } of refusals)
      this.#out.events.push({ kind: 'members-refused', id, reason })
  }

  #promoteLearners(): void {
    if (this.#role !== 'leader' || this.#group.confState.learners.length === 0) return
    const nodeId = this.#raft.canChangeMembers() ? findPromotable(this.#leaderState()) : undefined
    if (nodeId === undefined) return
    this.#proposeChange({
      transition: 'auto',
      changes: [{ type: 'add-voter', nodeId }],
      context: encodeMembershipContext({ ...emptyMembershipContext, proposer: this.raftId }),
    })
  }

  #transfer(): void {
    if (this.#role !== 'leader') return
    const successor = findSuccessor(this.#leaderState())
    if (successor !== undefined) this.#raft.transferLeader(successor)
  }

  #transferIfUnreachable(): void {
    if (this.#role !== 'leader' || this.#isReachable) return
    const successor = findSuccessor(this.#leaderState(), this.#triedSuccessors)
    if (successor === undefined) return
    this.#triedSuccessors.add(successor)
    this.#raft.transferLeader(successor)
  }

  #peer(raftId: number, state: 'connected' | 'closed'): void {
    const isNews = this.#group.note(raftId, state)
    if (raftId === this.#leader) this.#leaderStream.note(state, this.#now)
    if (isNews) this.#publishMembers()
  }

  #watchLeaderStream(): void {
    if (this.#role !== 'follower' || !this.#leaderStream.takeLoss(this.#now)) return
    this.#log.debug({ leader: this.#leader }, 'leader forgotten after its stream closed')
    this.#raft.forgetLeader({ electionTicks: ELECTION_TICKS_AFTER_CLOSE })
  }

  /**
   * Forgets the leader if this member is a learner and the leader has been silent for too long. A
   * voter would start an election, but a learner cannot. Without this check, a removed or replaced
   * learner would wait for its old leader forever.
   */
  #watchSilentLeader(): void {
    const { voters, votersOutgoing } = this.confState
    if (this.#role !== 'follower' || this.#leader === 0) return
    if (voters.includes(this.raftId) || votersOutgoing.includes(this.raftId)) return
    const heardTick = this.#lastSeenTick.get(this.#leader) ?? 0
    if (this.#now - heardTick <= LEARNER_TIMEOUT_TICKS) return
    this.#log.debug({ leader: this.#leader }, 'leader forgotten after a long silence')
    this.#raft.forgetLeader()
  }

  // ── Main thread ────────────────────────────────────────────────────────────────────────────

  #watchMain(counter: number): void {
    this.#watchdog.observe(counter)
    if (this.#watchdog.isDead) this.#fatal = 'the main thread made no progress for 30 s'
    if (!this.#watchdog.isHandOverDue || this.#role !== 'leader') return
    const { stalledTicks } = this.#watchdog
    this.#log.warn({ stalledTicks }, 'main thread stalled, leadership handed over')
    this.#transfer()
  }

  #askForSnapshot(): void {
    if (this.#compaction.tryRequest(this.#appliedIndex))
      this.#out.events.push({ kind: 'snapshot-wanted' })
  }

  #compact(index: number, store: Uint8Array): void {
    this.#compaction.answered()
    // Discard this locally built snapshot if a newer one already exists, or if a snapshot from the
    // leader is about to replace the whole log.
    if (index <= this.#compaction.snapshotIndex || this.#queue.isReplacing) return
    const term = this.#storage.term(index)
    assert(typeof term === 'number', 'a snapshot at an index that is not in the log', { index })
    const state = this.#group.at(index)
    const data = encodeSnapshotPayload({ members: state.members, store })
    const snapshot: Snapshot = { index, term, confState: state.confState, data }
    const compactIndex = this.#compaction.cutIndex(index)
    this.#storage.setSnapshot(snapshot)
    this.#storage.compact(compactIndex)
    this.#group.forgetBefore(state)
    this.#compaction.saved(index)
    const { oldSnapshots } = this.#compaction
    this.#out.persist.push(this.#queue.addCompaction({ snapshot, compactIndex, oldSnapshots }))
  }
}

/**
 * Returns whether the message carries a snapshot that was taken before the receiver joined. The
 * receiver would reject such a snapshot. Every join triggers a new snapshot, which is sent instead.
 */
function isStaleSnapshot({ snapshot, to }: Message): boolean {
  if (snapshot === undefined) return false
  return !listIds(snapshot.confState ?? emptyConfState).includes(to)
}

type Out = { persist: Persist[]; send: Message[]; events: MainEvent[] }

function newOut(): Out {
  return { persist: [], send: [], events: [] }
}
