/**
 * The `Manager` class is the state machine on the main thread. It contains every part of a manager
 * except the Raft core. It applies committed log entries, answers linearizable reads, and manages
 * agent sessions. Once it is elected and has applied the first entry of its term, it acts as the
 * leader (`leadership.ts`). Otherwise it forwards writes to the leader.
 *
 * This file only routes inputs to the components in the other files of this folder.
 * `node/manager/manager-shell.ts` or the simulator carries out the outputs of `ready()`.
 */
import { assert } from '../lib/assert.ts'
import type { SwarmError } from '../lib/errors.ts'
import {
  type Caller,
  emptyCaller,
  type MemberJoin,
  type RelayRequest,
  type WriteReply,
  type WriteRequest,
} from '../proto/gen/control.ts'
import type { Member } from '../proto/gen/types.ts'
import { AgentCalls, type AgentEffect, type RoutingState } from './agent-calls.ts'
import type {
  CommittedEntry,
  ConsensusInput,
  MainEvent,
  MemberState,
} from './consensus/consensus-interface.ts'
import { type DigestEffect, type DigestSituation, DigestWatch } from './digest-watch.ts'
import { ForwardedWrites, type Origin } from './forwarded-writes.ts'
import { Leadership } from './leadership.ts'
import { LinearizableReads, type Reader, type ReadResult } from './linearizable-reads.ts'
import type {
  ManagerConfig,
  ManagerInput,
  ManagerNow,
  ManagerOutput,
  ManagerStatus,
} from './manager-interface.ts'
import { type CurrentGroup, MemberRequests } from './member-requests.ts'
import { Reachability } from './reachability.ts'
import {
  newDiskFull,
  newNoLeader,
  newNotLeader,
  newStopped,
  newStopping,
  newTooMany,
} from './refusals.ts'
import { Replica } from './replica.ts'
import type { Change } from './store/change.ts'
import type { View } from './store/view.ts'
import type { WatchFeed } from './store/watch.ts'
import type { WriterEffect } from './writer.ts'

export class Manager {
  readonly #config: ManagerConfig
  #now: ManagerNow
  readonly #replica: Replica = new Replica()
  readonly #agentCalls: AgentCalls
  readonly #writes: ForwardedWrites = new ForwardedWrites()
  readonly #reads: LinearizableReads = new LinearizableReads()
  readonly #memberRequests: MemberRequests = new MemberRequests()
  readonly #digestWatch: DigestWatch
  readonly #reachability: Reachability
  /**
   * Whether a quorum can connect to this manager's control port. Raft receives each change of this
   * value.
   */
  #isReachable = true
  #outputs: ManagerOutput[] = []

  #members: readonly MemberState[] = []
  #term = 0
  #leaderId = 0
  #isRaftLeader = false
  /**
   * Leader-only state, such as the write queue. Undefined if this manager is not the leader or has
   * not yet applied the first entry of its term.
   */
  #leadership: Leadership | undefined
  /** Whether the disk that holds the Raft log is full, so that no write can be stored. */
  #isDiskFull = false

  constructor(config: ManagerConfig) {
    this.#config = config
    this.#now = config.now
    this.#digestWatch = new DigestWatch(config.log, (index) =>
      this.#replica.store.findDigest(index),
    )
    this.#agentCalls = new AgentCalls(config, this.#replica.view())
    this.#reachability = new Reachability(config.raftId, config.now.monotonicMs)
  }

  /**
   * Returns the replicated state that this manager has applied, which may be stale. For up-to-date
   * state, first send a `read` input and wait for its answer.
   */
  view(): View {
    return this.#replica.view()
  }

  /** Returns the state that the control loops see. On the leader, it has the pending changes too. */
  latestView(): View {
    return this.#leadership?.writer.view() ?? this.view()
  }

  get feed(): WatchFeed {
    return this.#replica.store.feed
  }

  get isLeading(): boolean {
    return this.#leadership !== undefined
  }

  status(): ManagerStatus {
    return {
      term: this.#term,
      leaderId: this.#leaderId,
      isLeading: this.isLeading,
      members: this.#members,
      sessions: this.#agentCalls.sessions,
    }
  }

  digest(): Uint8Array {
    return this.#replica.store.digest()
  }

  /**
   * Called with the current time at the start of each main loop iteration. Times out expired
   * requests and does any work that is due.
   */
  tick(now: ManagerNow): void {
    this.#now = now
    this.#config.runner?.review()
    this.#agentCalls.tick(now.monotonicMs)
    this.#watchReachability()
    this.#leadership?.tick(now.monotonicMs, this.#isReachable)
    for (const { origin } of this.#writes.takeExpired(now.monotonicMs))
      this.#answer(origin, newNoLeader())
    this.#forwardWrites()
    this.#emitIfAny(this.#replica.saveSnapshot(now.isOver))
    const reason = this.#digestWatch.takeExitReason(now.monotonicMs)
    if (reason !== undefined) this.#emit({ kind: 'fatal', reason })
  }

  step(input: ManagerInput): void {
    switch (input.kind) {
      case 'event':
        this.#event(input.event)
        break
      case 'write':
        this.#write({ from: 'shell', id: input.id }, input.request, input.isForwarded)
        break
      case 'read':
        this.#read({ from: 'shell', id: input.id })
        break
      case 'relay':
        this.#relay(input.id, input.request)
        break
      case 'forward-done': {
        const write = this.#writes.finish(input.id, input.outcome, this.#now.monotonicMs)
        if (write !== undefined) this.#answer(write.origin, input.outcome)
        break
      }
      case 'relay-done':
        this.#agentCalls.relayDone(input.id, input.reply, this.#term)
        break
      case 'session':
        this.#agentCalls.step(input.input)
        break
      case 'command':
        this.#agentCalls.command(input)
        break
      case 'pass-done':
        this.#emitIfAny(this.#agentCalls.commandDone(input.id, input.isDelivered))
        break
      case 'digest-asked':
        this.#digestEffects(
          this.#digestWatch.handleRequest(input.id, input.index, this.#routingState()),
        )
        break
      case 'digest-done':
        this.#digestEffects(this.#digestWatch.answer(input, input.digest, this.#routingState()))
        break
      case 'probed':
        this.#reachability.note(input.raftId)
        break
      case 'stop':
        this.#toConsensus({ kind: 'transfer' })
        break
      case 'close':
        this.#close()
        break
      default:
        input satisfies never
    }
  }

  /**
   * Returns the outputs to carry out now, or undefined if there are none.
   *
   * The write queue and the dispatcher run here, once per main loop iteration. This batches all of
   * the iteration's inputs into one Raft proposal. Batching matters because each proposal costs a
   * message between threads and a disk sync.
   */
  ready(): readonly ManagerOutput[] | undefined {
    this.#pump()
    if (this.#outputs.length === 0) return undefined
    const outputs = this.#outputs
    this.#outputs = []
    return outputs
  }

  /**
   * Runs the leader's components (if this manager is the leader) and the dispatcher in turn, until
   * neither has work left.
   */
  #pump(): void {
    do this.#runLeadership()
    while (this.#agentCalls.run(this.#routingState(), (effect) => this.#agentEffect(effect)))
  }

  #emit(output: ManagerOutput): void {
    this.#outputs.push(output)
  }

  #emitIfAny(output: ManagerOutput | undefined): void {
    if (output !== undefined) this.#emit(output)
  }

  #toConsensus(input: ConsensusInput): void {
    this.#emit({ kind: 'consensus', input })
  }

  // ── Raft events ────────────────────────────────────────────────────────────────────────────

  #event(event: MainEvent): void {
    switch (event.kind) {
      case 'role':
        this.#role(event)
        break
      case 'committed':
        this.#committed(event.entries)
        break
      case 'install':
        this.#install(event.index, event.store)
        break
      case 'read-ready':
        this.#readResult(this.#reads.ready(event.id, event.index))
        this.#answerReads()
        break
      case 'read-refused':
        this.#readResult(this.#reads.refused(event.id))
        break
      case 'members':
        this.#members = event.members
        this.#leadership?.noteMembers()
        this.#notifyLeaderChange()
        break
      case 'members-changed':
        this.#memberJoined(event.id)
        break
      case 'members-refused':
        this.#memberRefused(event.id, event.reason)
        break
      case 'snapshot-wanted':
        this.#replica.beginSnapshot()
        break
      case 'member-list-wanted':
        this.#emit({ kind: 'ask-members' })
        break
      case 'disk':
        this.#isDiskFull = event.isFull
        break
      default:
        event satisfies never
    }
  }

  #role(event: Extract<MainEvent, { readonly kind: 'role' }>): void {
    const isStillLeading = event.role === 'leader' && event.term === this.#term
    if (!isStillLeading) this.#stopLeading()
    this.#term = event.term
    this.#leaderId = event.leader
    this.#isRaftLeader = event.role === 'leader'
    this.#notifyLeaderChange()
    this.#forwardWrites()
  }

  /**
   * Tells the dispatcher whether heartbeats can be forwarded to the leader. Forwarding requires the
   * leader's address. If the leader or this manager has only just joined, the address can be
   * unknown even though the leader's Raft id is known.
   */
  #notifyLeaderChange(): void {
    const isKnown = this.#isRaftLeader || this.#findLeader() !== undefined
    this.#agentCalls.step({ kind: 'leader', term: this.#term, isKnown })
  }

  #committed(entries: readonly CommittedEntry[]): void {
    const changes: Change[] = []
    for (const entry of entries) {
      const applied = this.#replica.apply(entry)
      changes.push(...applied.changes)
      if (applied.differsAt !== undefined)
        this.#digestEffects(this.#digestWatch.suspect(applied.differsAt, this.#routingState()))
      if (entry.data.length > 0) this.#leadership?.writer.committed(entry.index)
      const isOwn = this.#isRaftLeader && entry.term === this.#term
      if (isOwn && this.#leadership === undefined) this.#startLeading()
    }
    this.#appliedChanges(changes, false)
  }

  #appliedChanges(changes: readonly Change[], isReset: boolean): void {
    const view = this.#replica.view()
    if (isReset || changes.some((change) => change.table === 'clusters'))
      this.#emitIfAny(this.#replica.settings())
    if (isReset) this.#config.runner?.noteStart()
    if (changes.length > 0) this.#config.runner?.noteChange()
    if (isReset) this.#agentCalls.step({ kind: 'reset', view })
    else this.#agentCalls.step({ kind: 'applied', view, changes })
    this.#toConsensus({ kind: 'applied', index: view.index })
    if (changes.length > 0 || isReset) this.#emit({ kind: 'applied', changes, isReset })
    this.#answerReads()
  }

  #install(index: number, bytes: Uint8Array): void {
    this.#stopLeading()
    this.#replica.install(index, bytes)
    this.#appliedChanges([], true)
  }

  // ── Leadership ─────────────────────────────────────────────────────────────────────────────

  #startLeading(): void {
    assert(this.#leadership === undefined, 'a manager leads once a term')
    const { random, log, handle, loops, runner, budget } = this.#config
    runner?.noteStart()
    this.#leadership = new Leadership({
      random,
      log,
      handle,
      loops,
      runner,
      budget,
      store: this.#replica.store,
      term: this.#term,
      electedMs: this.#now.monotonicMs,
      members: () => this.#members,
    })
    this.#forwardWrites()
  }

  #stopLeading(): void {
    const writer = this.#leadership?.writer
    if (writer === undefined) return
    this.#leadership = undefined
    const waiting = writer.stop()
    for (const effect of writer.takeEffects()) this.#writerEffect(effect)
    for (const { origin, request } of waiting) this.#queueWrite(origin, request)
    for (const { origin, outcome } of this.#memberRequests.stopLeading())
      this.#answer(origin, outcome)
    for (const result of this.#reads.stopLeading()) this.#readResult(result)
  }

  #runLeadership(): void {
    const leadership = this.#leadership
    if (leadership === undefined) return
    for (const effect of leadership.run(this.#now)) this.#writerEffect(effect)
    this.#askToLeave(leadership.leavingIds)
  }

  #writerEffect(effect: WriterEffect): void {
    switch (effect.kind) {
      case 'propose':
        this.#toConsensus(effect)
        break
      case 'read-index':
        this.#askForRead({ kind: 'writer', id: effect.id })
        break
      case 'answer':
        this.#answer(effect.origin, effect.outcome)
        break
      default:
        effect satisfies never
    }
  }

  // ── Writes ─────────────────────────────────────────────────────────────────────────────────

  #write(origin: Origin, request: WriteRequest, isForwarded: boolean): void {
    if (this.#leadership === undefined && isForwarded) {
      this.#answer(origin, newNotLeader())
    } else if (this.#leadership === undefined) {
      this.#queueWrite(origin, request)
      this.#forwardWrites()
    } else if (this.#isDiskFull && origin.from === 'shell') {
      this.#answer(origin, newDiskFull())
    } else {
      this.#submit(this.#leadership, origin, request)
    }
  }

  #submit(leadership: Leadership, origin: Origin, request: WriteRequest): void {
    const { body, caller } = request
    if (body?.kind === 'memberJoin')
      this.#memberJoin(origin, body.memberJoin, caller ?? emptyCaller)
    else leadership.writer.submit(origin, request)
  }

  #close(): void {
    this.#stopLeading()
    const { waiting, forwarded } = this.#writes.takeAll()
    for (const { origin } of waiting) this.#answer(origin, newStopping())
    for (const { origin } of forwarded) this.#answer(origin, newStopped())
  }

  #queueWrite(origin: Origin, request: WriteRequest): void {
    if (!this.#writes.add(origin, request, this.#now.monotonicMs))
      this.#answer(origin, newTooMany('requests'))
  }

  #forwardWrites(): void {
    if (this.#writes.isEmpty) return
    const leader = this.#findLeader()
    if (this.#leadership === undefined && leader === undefined) return
    for (const write of this.#writes.takeDue(this.#now.monotonicMs)) {
      if (this.#leadership !== undefined) {
        this.#submit(this.#leadership, write.origin, write.request)
      } else if (leader !== undefined) {
        const id = this.#writes.forward(write)
        this.#emit({ kind: 'forward', id, to: leader, request: write.request })
      }
    }
  }

  #findLeader(): Member | undefined {
    if (this.#isRaftLeader) return undefined
    return this.#members.find((member) => member.raftId === this.#leaderId)
  }

  #answer(origin: Origin, outcome: WriteReply | SwarmError): void {
    if (origin.from === 'shell') this.#emit({ kind: 'answer', id: origin.id, outcome })
    else this.#agentCalls.writeDone(origin.id, outcome)
  }

  /**
   * Checks whether the other managers can connect to this one. If they cannot, this manager must
   * not mark any node as down, and must transfer leadership if it is the leader.
   */
  #watchReachability(): void {
    if (this.#reachability.tick(this.#now.monotonicMs))
      for (const member of this.#members)
        if (member.raftId !== this.#config.raftId) this.#emit({ kind: 'probe', to: member })
    const isReached = this.#reachability.isReachable(this.#members)
    if (isReached === this.#isReachable) return
    this.#isReachable = isReached
    this.#toConsensus({ kind: 'reached', isReached })
    if (isReached) this.#config.log.info({}, 'the other managers can reach this manager again')
    else
      this.#config.log.warn(
        {},
        'the other managers cannot reach this manager, so it will not become the leader: compare the clocks and open its control port',
      )
  }

  // ── Members ────────────────────────────────────────────────────────────────────────────────

  #memberJoin(origin: Origin, body: MemberJoin, caller: Caller): void {
    const { random } = this.#config
    const situation = { ...this.#groupState(), view: this.#replica.view(), caller, random }
    const effect = this.#memberRequests.join(origin, body, situation)
    if (effect.kind === 'change-members') this.#toConsensus(effect)
    else this.#askForRead(effect)
  }

  #groupState(): CurrentGroup {
    return { index: this.#replica.view().index, members: this.#members }
  }

  #memberJoined(id: number): void {
    const answer = this.#memberRequests.joined(id, this.#groupState())
    if (answer !== undefined) this.#answer(answer.origin, answer.outcome)
  }

  #memberRefused(id: number, reason: string): void {
    const answer = this.#memberRequests.refused(id, reason)
    if (answer === undefined) this.#config.log.warn({ reason }, 'membership change refused')
    else this.#answer(answer.origin, answer.outcome)
  }

  /**
   * Requests the removal of Raft members whose nodes are being demoted to workers. If this manager
   * is one of them, it transfers leadership first.
   */
  #askToLeave(raftIds: readonly number[]): void {
    for (const raftId of this.#memberRequests.leave(raftIds, this.#now.monotonicMs)) {
      if (raftId === this.#config.raftId) this.#toConsensus({ kind: 'transfer' })
      else this.#toConsensus(this.#memberRequests.remove(raftId))
    }
  }

  // ── Reads ──────────────────────────────────────────────────────────────────────────────────

  #read(origin: Origin): void {
    if (!this.#askForRead({ kind: 'caller', origin })) this.#answerRead(origin, newTooMany('reads'))
  }

  /**
   * Asks a quorum to confirm the current leader, as a linearizable read requires. Returns false if
   * too many reads are waiting.
   */
  #askForRead(reader: Reader): boolean {
    const id = this.#reads.add(reader)
    if (id !== undefined) this.#toConsensus({ kind: 'read-index', id })
    return id !== undefined
  }

  #answerReads(): void {
    for (const result of this.#reads.takeReached(this.#replica.view().index))
      this.#readResult(result)
  }

  #readResult(result: ReadResult | undefined): void {
    switch (result?.kind) {
      case undefined:
        break
      case 'read':
        this.#answerRead(result.origin, result.outcome)
        break
      case 'outcome':
        this.#answer(result.origin, result.outcome)
        break
      case 'writer':
        this.#leadership?.writer.readDone(result.id, result.index)
        break
      default:
        result satisfies never
    }
  }

  #answerRead(origin: Origin, outcome: number | SwarmError): void {
    if (origin.from === 'shell') this.#emit({ kind: 'read-answer', id: origin.id, outcome })
    else this.#agentCalls.readDone(origin.id, outcome)
  }

  // ── Sessions ───────────────────────────────────────────────────────────────────────────────

  #routingState(): RoutingState & DigestSituation {
    return {
      raftId: this.#config.raftId,
      nowMs: this.#now.monotonicMs,
      isRaftLeader: this.#isRaftLeader,
      members: this.#members,
      leader: this.#findLeader(),
      leadership: this.#leadership,
      view: this.#replica.view(),
    }
  }

  #agentEffect(effect: AgentEffect): void {
    switch (effect.kind) {
      case 'write':
        this.#write({ from: 'dispatcher', id: effect.id }, effect.request, false)
        break
      case 'read-index':
        this.#read({ from: 'dispatcher', id: effect.id })
        break
      default:
        this.#emit(effect)
    }
  }

  #relay(id: number, request: RelayRequest): void {
    const outcome = this.#leadership?.relay(this.#replica.view(), request) ?? newNotLeader()
    this.#emit({ kind: 'relay-answer', id, outcome })
  }

  // ── Digests ────────────────────────────────────────────────────────────────────────────────

  #digestEffects(effects: readonly DigestEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === 'hand-over') this.#toConsensus({ kind: 'transfer' })
      else this.#emit(effect)
    }
  }
}

/**
 * The identity of clients on the local API socket. Anyone with access to the socket has full
 * rights.
 */
export const localCaller: Caller = { ...emptyCaller, role: 'manager' }
