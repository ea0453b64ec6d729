/**
 * Dispatcher is the state machine for the agent sessions on one manager
 * (docs/contributing/sessions.md). It runs on every manager, not just the leader.
 *
 * Before a session starts, the local store must catch up with the latest committed state, and the
 * leader must register the node. The dispatcher then keeps the agent informed of its tasks, its
 * node's settings and the managers' addresses. It also relays the agent's heartbeats to the leader
 * and returns the replies.
 *
 * The leader decides which nodes are alive (`node-status.ts`). It also validates and stores the
 * agents' registrations and task statuses (`handlers.ts`).
 */
import { type Code, SwarmError } from '../../lib/errors.ts'
import { LivedTime } from '../../lib/lived-time.ts'
import type { Log } from '../../lib/log.ts'
import { Outbox } from '../../lib/outbox.ts'
import { compareMarks, ZERO_MARK } from '../../proto/assignment-mark.ts'
import type { RelayReply, RelayRequest, WriteRequest } from '../../proto/gen/control.ts'
import type {
  AgentCommand,
  AgentMessage,
  Hello,
  SessionMessage,
  StatusBatch,
} from '../../proto/gen/dispatcher.ts'
import type { NodeDescription } from '../../proto/gen/objects.ts'
import { isHeldBack, isTooOld, newTooOldError } from '../model/cluster-version.ts'
import { heartbeatPeriodOf } from '../model/heartbeat.ts'
import type { Change } from '../store/change.ts'
import type { Runner } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { ApplyLag } from './apply-lag.ts'
import { findEpoch } from './assignments.ts'
import { STATUS_UPDATES_MAX } from './handlers.ts'
import { HeartbeatRelay } from './heartbeat-relay.ts'
import { NodeSessions } from './node-sessions.ts'
import { ReadIndexRequests } from './read-index-requests.ts'
import { newSession, type Session } from './session.ts'
import { SessionUpdates } from './session-updates.ts'
import { SessionWrites, type WriteOutcome } from './session-writes.ts'

/**
 * The maximum number of sessions. Further agents are refused with the code `resource-exhausted`.
 */
const SESSIONS_MAX = 20_000
/**
 * The timeout for each of a session's first two phases: waiting for the agent's `hello`, and
 * waiting for the local store to catch up with the latest committed state.
 */
const PHASE_TIMEOUT_MS = 10_000
/**
 * A session is closed if its agent has not sent anything, or has not read anything, for this many
 * heartbeat periods.
 */
const SILENT_PERIODS = 5
/**
 * After this long without a leader, a manager refuses new agent sessions. The value is the maximum
 * election timeout.
 */
const LEADERLESS_MS = 1_000
/**
 * If no leader responds for this long, this manager ends its sessions. The agents can then try to
 * reach the leader through another manager. The timeout is long enough to outlast an ordinary
 * election, because reconnecting all agents at once is expensive.
 */
const LEADER_SILENT_MS = 4_000
const EXPIRE_INTERVAL_MS = 1_000
/**
 * A manager that lags or cannot reach a leader disconnects its agents, so that they try other
 * managers. It disconnects at most this many per second, to keep them from all reconnecting at
 * once.
 */
const SHED_SESSIONS_MAX = 1_000

export type DispatcherInput =
  /**
   * A node opened a stream. `nodeId` comes from its certificate. `session` is a new ID that is
   * never reused.
   */
  | {
      readonly kind: 'opened'
      readonly session: number
      readonly nodeId: string
      /** The IP address of the node as seen by this manager. */
      readonly peerAddr: string
    }
  | { readonly kind: 'received'; readonly session: number; readonly message: AgentMessage }
  | { readonly kind: 'closed'; readonly session: number }
  /**
   * The session's send buffer is full. Assignments are paused until the `drained` input arrives.
   */
  | { readonly kind: 'blocked'; readonly session: number }
  | { readonly kind: 'drained'; readonly session: number }
  /**
   * Tells the dispatcher that the store has applied more log entries. `changes` lists the object
   * changes that these entries made.
   */
  | { readonly kind: 'applied'; readonly view: View; readonly changes: readonly Change[] }
  /**
   * The whole store was replaced, for example by a snapshot from the leader, so any object may have
   * changed.
   */
  | { readonly kind: 'reset'; readonly view: View }
  /**
   * Tells the dispatcher whether this manager knows the leader and its address. Sent at startup and
   * whenever that changes.
   */
  | { readonly kind: 'leader'; readonly term: number; readonly isKnown: boolean }
  | { readonly kind: 'write-done'; readonly id: number; readonly outcome: WriteOutcome }
  /** The leader's answer to a batch of heartbeats. `reply` is undefined if no leader answered. */
  | { readonly kind: 'relay-done'; readonly id: number; readonly reply: RelayReply | undefined }
  /**
   * Raft's answer to the dispatcher's ReadIndex request: the commit index, or undefined if the
   * request failed.
   */
  | { readonly kind: 'read-index-done'; readonly id: number; readonly index: number | undefined }
  /**
   * Asks the dispatcher to deliver a command to a node's agent. The dispatcher always reports the
   * result with `command-done`.
   */
  | {
      readonly kind: 'command'
      readonly id: number
      readonly nodeId: string
      readonly command: AgentCommand
    }

export type DispatcherOutput =
  | { readonly kind: 'send'; readonly session: number; readonly message: SessionMessage }
  /**
   * Asks the caller to close a session's stream. If `reason` is set, the agent receives it as the
   * stream's status. The dispatcher has already removed the session, so the caller need not report
   * the closing back.
   */
  | {
      readonly kind: 'close'
      readonly session: number
      readonly reason: SwarmError | undefined
    }
  /**
   * A write request for the leader to evaluate. Its result always arrives as a `write-done` input.
   */
  | { readonly kind: 'write'; readonly id: number; readonly request: WriteRequest }
  /**
   * An instruction to send the agents' heartbeats to the leader. A `relay-done` input must report
   * the result, even if no leader answers.
   */
  | { readonly kind: 'relay'; readonly id: number; readonly request: RelayRequest }
  /**
   * Asks the caller to get the latest commit index from Raft, confirmed by a quorum. The caller
   * must always report back with `read-index-done`.
   */
  | { readonly kind: 'read-index'; readonly id: number }
  | { readonly kind: 'command-done'; readonly id: number; readonly isDelivered: boolean }

export type DispatcherOptions = {
  readonly raftId: number
  readonly view: View
  /** The current monotonic time, in milliseconds. */
  readonly nowMs: number
  readonly log: Log
  readonly runner?: Runner | undefined
}

export type DispatcherStatus = {
  readonly sessions: number
  readonly runningSessions: number
  readonly registrationsWaiting: number
}

export class Dispatcher {
  readonly #log: Log
  readonly #outbox = new Outbox<DispatcherOutput>()
  readonly #reads = new ReadIndexRequests<Session>()
  readonly #relay: HeartbeatRelay
  readonly #lag: ApplyLag
  readonly #writes: SessionWrites
  readonly #updates: SessionUpdates
  readonly #time: LivedTime
  /**
   * The current time, in milliseconds. All times in this class come from LivedTime, a monotonic
   * clock that stops while this process is suspended.
   */
  #nowMs: number

  #sessions = new Map<number, Session>()
  /** The sessions whose agents have sent their opening message, `hello`, indexed by node. */
  #byNode = new NodeSessions()
  #catchingUp = new Set<Session>()

  /**
   * When this manager last lost track of the leader, in milliseconds. Undefined while a leader is
   * known.
   */
  #leaderlessMs: number | undefined
  /** The time of the last check for expired sessions, in milliseconds. */
  #expiredMs: number

  constructor({ raftId, view, nowMs, log, runner }: DispatcherOptions) {
    this.#log = log
    this.#relay = new HeartbeatRelay(raftId)
    this.#lag = new ApplyLag(view.index)
    this.#writes = new SessionWrites(raftId)
    this.#nowMs = nowMs
    this.#updates = new SessionUpdates({
      view,
      runner,
      send: (session, body) => this.#send(session, body),
      close: (session, code, message) => this.#close(session, code, message),
    })
    this.#time = new LivedTime(nowMs)
    this.#leaderlessMs = nowMs
    this.#expiredMs = nowMs
  }

  /**
   * Processes an event, such as a message from an agent. Call `ready()` to get the resulting
   * actions.
   */
  step(input: DispatcherInput): void {
    switch (input.kind) {
      case 'opened':
        this.#open(input)
        break
      case 'received':
        this.#receive(input.session, input.message)
        break
      case 'closed':
        this.#forget(input.session)
        break
      case 'blocked':
        this.#block(input.session)
        break
      case 'drained':
        this.#drain(input.session)
        break
      case 'applied':
        this.#lag.applied(input.view.index)
        this.#updates.apply(input.view, input.changes, this.#nowMs)
        this.#catchUpAll()
        break
      case 'reset':
        this.#lag.applied(input.view.index)
        this.#updates.reset(input.view, this.#nowMs)
        this.#catchUpAll()
        break
      case 'leader':
        this.#relay.observeTerm(input.term, this.#nowMs)
        this.#updates.convergence.reported(0)
        this.#leaderlessMs = input.isKnown ? undefined : (this.#leaderlessMs ?? this.#nowMs)
        break
      case 'write-done':
        this.#finishWrite(input.id, input.outcome)
        break
      case 'relay-done':
        this.#finishRelay(input.id, input.reply)
        break
      case 'read-index-done':
        this.#finishRead(input.id, input.index)
        break
      case 'command':
        this.#command(input.id, input.nodeId, input.command)
        break
      default:
        input satisfies never
    }
    this.#sendRequests()
  }

  /**
   * Advances the clock, and expires sessions and requests that have timed out. `nowMs` is the
   * monotonic time. Call this method at the start of each main loop iteration, and about every 50
   * ms when the loop is idle.
   */
  tick(nowMs: number): void {
    this.#nowMs = this.#time.at(nowMs)
    this.#expire()
    this.#relayHeartbeats()
    this.#updates.tick(this.#nowMs)
    this.#sendRequests()
  }

  ready(): readonly DispatcherOutput[] | undefined {
    return this.#outbox.ready()
  }

  advance(outputs: readonly DispatcherOutput[]): void {
    this.#outbox.advance(outputs)
  }

  status(): DispatcherStatus {
    let runningSessions = 0
    for (const session of this.#sessions.values())
      if (session.phase === 'running') runningSessions += 1
    return {
      sessions: this.#sessions.size,
      runningSessions,
      registrationsWaiting: this.#writes.registrationsWaiting,
    }
  }

  // ── Life cycle of a session ────────────────────────────────────────────────────────────────

  #open(opened: Extract<DispatcherInput, { kind: 'opened' }>): void {
    this.#updates.sendManagers({ id: opened.session })
    const refusal = this.#openRefusal()
    if (refusal !== undefined)
      this.#outbox.push({ kind: 'close', session: opened.session, reason: refusal })
    else this.#sessions.set(opened.session, newSession(opened, this.#nowMs, this.#updates))
  }

  #openRefusal(): SwarmError | undefined {
    if (this.#isLeaderless()) return noLeader()
    if (this.#sessions.size < SESSIONS_MAX) return undefined
    return new SwarmError(
      'resource-exhausted',
      `this manager has reached its limit of ${SESSIONS_MAX} sessions: try another manager`,
      { retriable: true },
    )
  }

  #receive(id: number, message: AgentMessage): void {
    const session = this.#sessions.get(id)
    if (session === undefined || session.phase === 'leaving') return
    session.heardMs = this.#nowMs
    const body = message.body
    // Ignore unknown message types, which a newer agent may send.
    if (body === undefined) return
    if ((body.kind === 'hello') !== (session.phase === 'opened')) {
      this.#close(
        session,
        'invalid-argument',
        'a session must start with exactly one hello message',
      )
      return
    }
    switch (body.kind) {
      case 'hello':
        this.#hello(session, body.hello)
        break
      case 'heartbeat':
        this.#heartbeat(session, body.heartbeat.sequence)
        break
      case 'statuses':
        this.#report(session, body.statuses)
        break
      case 'description':
        this.#describe(session, body.description.description)
        break
      case 'networksHeld':
        this.#updates.convergence.noteApplied(session, body.networksHeld.mark?.index ?? 0)
        break
      case 'goodbye':
        session.phase = 'leaving'
        this.#withdraw(session)
        this.#writes.leave(session, body.goodbye.returnMs, this.#nowMs)
        break
      default:
        body satisfies never
    }
  }

  #hello(session: Session, hello: Hello): void {
    if (hello.instance === '' || hello.description === undefined) {
      this.#close(session, 'invalid-argument', 'hello must name an instance and describe the node')
      return
    }
    session.hello = hello
    session.description = hello.description
    this.#replace(this.#byNode.greet(session))
    session.phase = 'confirming'
    this.#reads.add(session)
    this.#log.debug(
      { node: session.nodeId, instance: hello.instance, tasks: hello.taskIds.length },
      'session opened',
    )
  }

  #finishRead(id: number, index: number | undefined): void {
    if (index === undefined) {
      this.#reads.fail(id, this.#nowMs)
      return
    }
    for (const session of this.#reads.finish(id)) {
      if (session.phase !== 'confirming') continue
      session.phase = 'catching-up'
      session.phaseMs = this.#nowMs
      session.catchUpIndex = index
      this.#catchingUp.add(session)
      this.#catchUp(session)
    }
  }

  #catchUpAll(): void {
    for (const session of this.#catchingUp) this.#catchUp(session)
  }

  /**
   * Registers the node once the local store has caught up, so that the agent is never sent an
   * outdated state. The store must have reached both of these log positions:
   * - the commit index at the start of the session
   * - the newest position that the agent has seen in earlier sessions
   */
  #catchUp(session: Session): void {
    const epoch = findEpoch(this.#updates.view)
    if (this.#updates.view.index < session.catchUpIndex || epoch === undefined) return
    const seen = session.hello?.seen ?? ZERO_MARK
    if (seen.epoch > epoch) {
      this.#close(
        session,
        'failed-precondition',
        `node ${session.nodeId} has seen epoch ${seen.epoch} of the cluster, this manager is in epoch ${epoch}: it must join the cluster again`,
      )
      return
    }
    if (compareMarks(seen, { epoch, index: this.#updates.view.index }) > 0) {
      session.catchUpIndex = seen.index
      return
    }
    if (this.#updates.view.nodes.get(session.nodeId) === undefined) {
      this.#close(session, 'not-found', `node ${session.nodeId} is not part of the swarm`)
      return
    }
    // A leader of the previous version would take the node for ready, and give it tasks.
    if (isTooOld(session.description) && isHeldBack(this.#updates.view, 'refused-nodes')) {
      this.#end(session, newTooOldError())
      return
    }
    this.#catchingUp.delete(session)
    session.phase = 'registering'
    this.#writes.register(session)
  }

  #begin(session: Session): void {
    this.#replace(this.#byNode.accept(session))
    session.phase = 'running'
    this.#updates.begin(session, this.#nowMs)
    this.#log.debug({ node: session.nodeId, session: session.id }, 'session running')
  }

  #replace(sessions: readonly Session[]): void {
    for (const session of sessions)
      this.#close(session, 'aborted', `node ${session.nodeId} opened a newer session here`)
  }

  #close(session: Session, code: Code, message: string): void {
    this.#end(session, new SwarmError(code, message, { retriable: code === 'unavailable' }))
  }

  #end(session: Session, reason: SwarmError | undefined): void {
    if (session.phase === 'closed') return
    this.#outbox.push({ kind: 'close', session: session.id, reason })
    if (reason !== undefined)
      this.#log.debug(
        { node: session.nodeId, session: session.id, reason: reason.message },
        'session closed',
      )
    this.#forget(session.id)
  }

  #forget(id: number): void {
    const session = this.#sessions.get(id)
    if (session === undefined) return
    this.#sessions.delete(id)
    session.phase = 'closed'
    this.#byNode.forget(session)
    this.#relay.end(session)
    this.#withdraw(session)
    this.#writes.forget(session)
  }

  /** Removes the session from all queues, so that nothing more is requested or sent for it. */
  #withdraw(session: Session): void {
    this.#reads.remove(session)
    this.#catchingUp.delete(session)
    this.#relay.forget(session)
    this.#updates.forget(session)
  }

  // ── Timeouts ───────────────────────────────────────────────────────────────────────────────

  #isLeaderless(): boolean {
    return this.#leaderlessMs !== undefined && this.#nowMs - this.#leaderlessMs >= LEADERLESS_MS
  }

  #expire(): void {
    if (this.#nowMs - this.#expiredMs < EXPIRE_INTERVAL_MS) return
    this.#expiredMs = this.#nowMs
    const silentMs = SILENT_PERIODS * heartbeatPeriodOf(this.#updates.view)
    for (const session of [...this.#sessions.values()]) {
      const reason = this.#expiry(session, silentMs)
      if (reason !== undefined) this.#close(session, 'unavailable', reason)
    }
    this.#shedIfLagging(silentMs)
    this.#endLeaderless()
    for (const session of this.#writes.giveUp(this.#nowMs)) this.#end(session, noLeader())
  }

  /**
   * Disconnects the agents from this manager if it lags behind the leader, because they would get
   * no new tasks here.
   *
   * An agent that can reach only lagging managers might return here. It then gets no tasks until
   * this manager catches up. Its heartbeats are still relayed to the leader, so its node is not
   * marked as down.
   */
  #shedIfLagging(limitMs: number): void {
    const missing = this.#lag.findMissing(limitMs, this.#nowMs)
    if (missing === undefined) return
    const { index } = this.#updates.view
    const running = [...this.#sessions.values()].filter(({ phase }) => phase === 'running')
    if (running.length > 0)
      this.#log.warn({ applied: index, missing, sessions: running.length }, 'manager is behind')
    const reason = `this manager is behind, it has applied index ${index} and the leader had ${missing} before: try another one`
    for (const session of running.slice(0, SHED_SESSIONS_MAX))
      this.#close(session, 'unavailable', reason)
  }

  #endLeaderless(): void {
    if (this.#relay.silentMs(this.#nowMs) < LEADER_SILENT_MS) return
    for (const session of [...this.#sessions.values()].slice(0, SHED_SESSIONS_MAX))
      this.#end(session, noLeader())
  }

  #expiry(session: Session, silentMs: number): string | undefined {
    const node = `node ${session.nodeId}`
    if (session.phase === 'opened')
      return this.#nowMs - session.phaseMs >= PHASE_TIMEOUT_MS ? `${node} sent no hello` : undefined
    if (session.phase === 'catching-up' && this.#nowMs - session.phaseMs >= PHASE_TIMEOUT_MS)
      return `this manager has applied index ${this.#updates.view.index}, ${node} needs ${session.catchUpIndex}: try another one`
    if (session.blockedMs !== undefined && this.#nowMs - session.blockedMs >= silentMs)
      return `${node} accepts no messages`
    if (session.phase !== 'leaving' && this.#nowMs - session.heardMs >= silentMs)
      return `${node} has been silent for ${silentMs} ms`
    return undefined
  }

  // ── Heartbeats ─────────────────────────────────────────────────────────────────────────────

  #heartbeat(session: Session, sequence: number): void {
    // Forward the heartbeat even while this session is still being set up. Otherwise a slow setup
    // would make the leader mark the node as down.
    this.#relay.note(session, sequence, this.#nowMs)
    if (this.#needsRegistration(session)) this.#writes.register(session)
  }

  /**
   * Returns whether the node must register again. That is the case if the leader has wrongly set
   * its state to `down` or `disconnected`. This check runs only when a heartbeat arrives, which
   * proves that the agent is alive.
   */
  #needsRegistration(session: Session): boolean {
    if (session.phase !== 'running' || this.#updates.view.index < session.registeredIndex)
      return false
    const node = this.#updates.view.nodes.get(session.nodeId)
    return node !== undefined && node.status?.state !== 'ready'
  }

  #relayHeartbeats(): void {
    for (const [session, sequence] of this.#relay.takeOverdue(this.#nowMs))
      this.#send(session, { kind: 'heartbeatHeld', heartbeatHeld: { sequence } })
    if (this.#leaderlessMs !== undefined) return
    const { convergence, view } = this.#updates
    const isUrgent = convergence.isUrgent(view.index)
    const settledIndex = convergence.findSettled(view.index)
    const batch = this.#relay.take(this.#nowMs, { isUrgent, settledIndex })
    if (batch === undefined) return
    convergence.reported(settledIndex)
    this.#outbox.push({ kind: 'relay', ...batch })
  }

  #finishRelay(id: number, reply: RelayReply | undefined): void {
    this.#lag.noteLeaderIndex(reply?.appliedIndex ?? 0, this.#nowMs)
    if (reply === undefined) this.#updates.convergence.reported(0)
    const settledIndex = reply?.settledIndex ?? 0
    for (const session of this.#updates.convergence.takeSettled(settledIndex))
      this.#send(session, { kind: 'networksSettled', networksSettled: { index: settledIndex } })
    for (const { session, sequence, refusal, isReady } of this.#relay.finish(
      id,
      reply,
      this.#nowMs,
    )) {
      if (session.phase === 'leaving' || session.phase === 'closed') continue
      if (refusal !== undefined) this.#close(session, 'permission-denied', refusal)
      else
        this.#send(session, {
          kind: 'heartbeatAck',
          heartbeatAck: { sequence, mark: session.assignments.mark, ready: isReady },
        })
    }
  }

  // ── Writes ─────────────────────────────────────────────────────────────────────────────────

  #describe(session: Session, description: NodeDescription | undefined): void {
    if (description === undefined) return
    session.description = description
    if (session.phase === 'running') this.#writes.register(session)
  }

  #report(session: Session, batch: StatusBatch): void {
    const count = Math.max(batch.updates.length, batch.volumeReports.length)
    if (count > STATUS_UPDATES_MAX)
      this.#close(
        session,
        'invalid-argument',
        `a batch of ${count} statuses is more than ${STATUS_UPDATES_MAX}`,
      )
    else if (session.phase === 'running') this.#writes.report(session, batch)
  }

  #sendRequests(): void {
    const read = this.#reads.take(this.#nowMs)
    if (read !== undefined) this.#outbox.push({ kind: 'read-index', id: read })
    for (;;) {
      const write = this.#writes.take(this.#nowMs)
      if (write === undefined) return
      this.#outbox.push({ kind: 'write', ...write })
    }
  }

  #finishWrite(id: number, outcome: WriteOutcome): void {
    const finished = this.#writes.finish(id, outcome, this.#nowMs)
    if (finished === undefined) return
    const { session } = finished
    switch (finished.kind) {
      case 'registered':
        session.registeredIndex = finished.index
        if (isTooOld(session.description)) this.#end(session, newTooOldError())
        else if (session.phase === 'registering') this.#begin(session)
        break
      case 'reported':
        this.#send(session, { kind: 'statusAck', statusAck: { sequence: finished.sequence } })
        break
      case 'left':
        this.#end(session, undefined)
        break
      case 'refused':
        this.#end(session, finished.error)
        break
      default:
        finished satisfies never
    }
  }

  // ── Streams ────────────────────────────────────────────────────────────────────────────────

  #command(id: number, nodeId: string, command: AgentCommand): void {
    const session = this.#byNode.findRunning(nodeId)
    const isDelivered = session !== undefined && session.blockedMs === undefined
    if (isDelivered) this.#send(session, { kind: 'command', command })
    this.#outbox.push({ kind: 'command-done', id, isDelivered })
  }

  #block(id: number): void {
    const session = this.#sessions.get(id)
    if (session !== undefined) session.blockedMs ??= this.#nowMs
  }

  #drain(id: number): void {
    const session = this.#sessions.get(id)
    if (session === undefined) return
    session.blockedMs = undefined
    this.#updates.sendAssignments(session, this.#nowMs)
  }

  #send(session: Pick<Session, 'id'>, body: SessionMessage['body']): void {
    this.#outbox.push({ kind: 'send', session: session.id, message: { body } })
  }
}

function noLeader(): SwarmError {
  return new SwarmError('unavailable', 'this manager reaches no leader: try another one', {
    retriable: true,
  })
}
