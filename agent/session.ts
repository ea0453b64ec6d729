/**
 * Session: the agent's connection to one manager at a time. It decides which manager to connect to
 * and when, sends the first message (hello) and heartbeats, and leaves a manager that does not
 * answer. It logs an error if it finds no manager for a long time. `agent.ts` processes all other
 * messages. The leader decides whether the node is alive, and answers each heartbeat through the
 * connected manager.
 *
 *   idle ─► dialing ─► hello ─► running ─► closing ─► closed
 *    ▲         │         │         │           (goodbye sent)
 *    └─────────┴─────────┴─────────┘ error, two unanswered heartbeats, or reconnect request
 */
import { type Backoff, backoffMs } from '../lib/backoff.ts'
import type { SwarmError } from '../lib/errors.ts'
import { GAP_MAX_MS } from '../lib/lived-time.ts'
import type { Log } from '../lib/log.ts'
import type { Random } from '../lib/random.ts'
import type {
  AgentMessage,
  Hello,
  ManagerAddress,
  SessionMessage,
} from '../proto/gen/dispatcher.ts'
import { HEARTBEAT_PERIOD_MS } from '../rules/node-reports.ts'
import type { Managers } from './managers.ts'

/**
 * The backoff after the agent has tried every manager without success. The delay must be short,
 * because the leader marks a node as down after 12 s without contact. The failed connection
 * attempts also count toward those 12 s.
 */
const RECONNECT: Backoff = { baseMs: 100, maxMs: 5_000 }
/** A session that lasts at least this many milliseconds resets the reconnect backoff. */
const GOOD_SESSION_MS = 10_000
/**
 * The connect timeout, as a multiple of the heartbeat period. Large clusters need a longer timeout,
 * because thousands of agents might connect at once. Large clusters also have a longer heartbeat
 * period, so they get the longer timeout automatically.
 */
const DIAL_PERIODS = 1.5
/**
 * The initial connect timeout is a multiple of the heartbeat period, clamped to these bounds (in
 * milliseconds). Repeated connection failures can raise the timeout further.
 */
const DIAL_MS_MIN = 3_000
const DIAL_MS_MAX = 7_500
/**
 * The maximum number of times that the connect timeout doubles. It doubles whenever the agent has
 * tried all managers without success. Managers respond slowly when thousands of agents connect at
 * once, and giving up early to retry would only add load.
 */
const DIAL_DOUBLINGS_MAX = 2
/**
 * How long the agent waits for a manager to accept the session, in milliseconds. This is long
 * enough even when many agents connect at once.
 */
const START_TIMEOUT_MS = 30_000
/**
 * The agent disconnects from a manager that has not responded to its heartbeats for this many
 * heartbeat periods.
 */
const SILENT_PERIODS = 2
/**
 * The agent disconnects after this many heartbeat periods without a reply from the leader, even if
 * the connected manager still responds. This is only a safety net, because a manager that cannot
 * reach the leader should end the session itself.
 */
const UNANSWERED_PERIODS = 4
/**
 * Heartbeat jitter: each heartbeat is sent up to a tenth of a period early, at random, so that the
 * nodes do not all send at once.
 */
const JITTER_SHARE = 10
/**
 * How long the agent waits for the manager to close the connection after the last message, in
 * milliseconds.
 */
const GOODBYE_TIMEOUT_MS = 2_000
/**
 * How long the agent can go without a session before it logs an error, in milliseconds. The error
 * is then repeated every hour.
 */
const LOST_MS = 5 * 60_000
const LOST_AGAIN_MS = 60 * 60_000
const LOST_REMEDY =
  'if the swarm has healthy managers, they are not the ones that this node knows: ' +
  'run "tsswarm swarm reconnect" with their addresses'
/** A connection attempt that takes longer than this gives way to a manager that has answered. */
const SLOW_DIAL_MS = 1_000

export type SessionEffect =
  | { readonly kind: 'dial'; readonly session: number; readonly addr: string }
  | { readonly kind: 'send'; readonly session: number; readonly message: AgentMessage }
  | { readonly kind: 'hangup'; readonly session: number }

type Stream = {
  readonly id: number
  readonly manager: ManagerAddress
  /**
   * The time of the connected manager's last response to a heartbeat, in monotonic milliseconds.
   * Until the first response, this is the time at which the stream was opened.
   */
  heardMs: number
  /** When the leader's latest heartbeat reply arrived, in monotonic milliseconds. */
  answeredMs: number
  /**
   * The sequence number of the last heartbeat that was sent. `answeredSequence` is the sequence
   * number of the last heartbeat that the leader answered.
   */
  sequence: number
  answeredSequence: number
  /**
   * The sequence number of the last heartbeat whose receipt the connected manager confirmed. That
   * manager forwards heartbeats to the leader, and the leader's reply arrives separately.
   */
  heldSequence: number
  isPraised: boolean
  /** When the next heartbeat is due, in monotonic milliseconds. */
  beatMs: number
}

type State =
  | { readonly kind: 'idle'; readonly dialMs: number }
  | {
      readonly kind: 'dialing'
      readonly id: number
      readonly manager: ManagerAddress
      readonly sinceMs: number
      /** Whether the manager had just answered at this address when the attempt began. */
      readonly isPreferred: boolean
    }
  | { readonly kind: 'hello'; readonly stream: Stream; readonly sinceMs: number }
  | { readonly kind: 'running'; readonly stream: Stream; readonly sinceMs: number }
  | { readonly kind: 'closing'; readonly id: number; readonly untilMs: number }
  | { readonly kind: 'closed' }

export type SessionOptions = {
  readonly managers: Managers
  readonly random: Random
  readonly log: Log
  readonly nowMs: number
}

export class Session {
  readonly #managers: Managers
  readonly #random: Random
  readonly #log: Log
  #state: State
  #nowMs: number
  #lastId = 0
  /**
   * The number of consecutive failed rounds of connection attempts. In one round, the agent tries
   * every manager. A round succeeds only if a connection is established and stays up for at least
   * `GOOD_SESSION_MS`.
   */
  #failures = 0
  #periodMs = HEARTBEAT_PERIOD_MS
  #starts = 0
  /**
   * The deadline for finding a manager, in monotonic milliseconds. If the deadline passes, the
   * agent logs an error. The deadline is extended continually while the agent is connected.
   */
  #lostMs: number
  #effects: SessionEffect[] = []
  /** The manager to dial next, because it has just answered. */
  #preferred: ManagerAddress | undefined

  constructor({ managers, random, log, nowMs }: SessionOptions) {
    this.#managers = managers
    this.#random = random
    this.#log = log
    this.#nowMs = nowMs
    this.#lostMs = nowMs + LOST_MS
    this.#state = { kind: 'idle', dialMs: nowMs }
  }

  get kind(): State['kind'] {
    return this.#state.kind
  }

  /** The number of sessions that managers have accepted. */
  get starts(): number {
    return this.#starts
  }

  get periodMs(): number {
    return this.#periodMs
  }

  get manager(): ManagerAddress | undefined {
    const state = this.#state
    if (state.kind === 'dialing') return state.manager
    return state.kind === 'hello' || state.kind === 'running' ? state.stream.manager : undefined
  }

  /**
   * Returns what the caller must do for this session: connect to a manager, send messages, or
   * disconnect. Each action is returned only once.
   */
  takeEffects(): readonly SessionEffect[] {
    const effects = this.#effects
    this.#effects = []
    return effects
  }

  /**
   * Advances the clock and performs any work that is due: connecting to a manager, sending a
   * heartbeat, or leaving an unresponsive manager. `isWanted` says whether the agent wants a
   * session. If it is false, no new connection is opened.
   */
  tick(nowMs: number, isWanted: boolean): void {
    const stoodMs = nowMs - this.#nowMs - GAP_MAX_MS
    if (stoodMs > 0) this.#extendDeadlines(stoodMs)
    this.#nowMs = nowMs
    this.#logIfNoManager(isWanted)
    const state = this.#state
    switch (state.kind) {
      case 'idle':
        if (isWanted && nowMs >= state.dialMs) this.#dial()
        break
      case 'dialing':
        if (nowMs - state.sinceMs >= this.#dialTimeoutMs()) this.reopen('not connected in time')
        break
      case 'hello':
        if (nowMs - state.sinceMs >= START_TIMEOUT_MS) this.reopen('not registered in time')
        else this.#tickHeartbeat(state.stream)
        break
      case 'running':
        this.#tickHeartbeat(state.stream)
        break
      case 'closing':
        if (nowMs >= state.untilMs) this.#hangUp(state.id)
        break
      case 'closed':
        break
      default:
        state satisfies never
    }
  }

  /**
   * Dials this manager next. Does nothing if a manager has already accepted a connection. A slow
   * attempt at an unconfirmed address is given up, because that address is probably outdated.
   */
  prefer(manager: ManagerAddress): void {
    const state = this.#state
    if (state.kind !== 'idle' && state.kind !== 'dialing') return
    this.#preferred = manager
    const isDoubtful =
      state.kind === 'dialing' && !state.isPreferred && state.manager.addr !== manager.addr
    if (isDoubtful && this.#nowMs - state.sinceMs >= SLOW_DIAL_MS)
      this.reopen('another manager was found')
    if (this.#state.kind === 'idle') this.#state = { kind: 'idle', dialMs: this.#nowMs }
  }

  /**
   * Sends the hello message on a newly opened stream. Returns false if the stream does not belong
   * to the latest connection attempt.
   */
  connected(session: number, hello: Hello): boolean {
    const state = this.#state
    if (state.kind !== 'dialing' || state.id !== session) return false
    const stream: Stream = {
      id: session,
      manager: state.manager,
      heardMs: this.#nowMs,
      answeredMs: this.#nowMs,
      sequence: 0,
      answeredSequence: 0,
      heldSequence: 0,
      isPraised: false,
      beatMs: this.#nowMs,
    }
    this.#state = { kind: 'hello', stream, sinceMs: this.#nowMs }
    this.#push(stream, { kind: 'hello', hello })
    this.#tickHeartbeat(stream)
    return true
  }

  disconnected(session: number, error: SwarmError | undefined): void {
    if (this.#idOf() !== session) return
    if (this.#state.kind === 'closing') this.#state = { kind: 'closed' }
    else this.#fail(error?.message ?? 'closed by the manager')
  }

  /**
   * Processes a message from the manager. Returns the message body if the agent also needs to
   * process it.
   */
  received(session: number, message: SessionMessage): SessionMessage['body'] {
    const state = this.#state
    if (state.kind !== 'hello' && state.kind !== 'running') return undefined
    if (state.stream.id !== session) return undefined
    const body = message.body
    // Ignore unknown message types, which a manager with a newer version may send.
    if (body === undefined) return undefined
    if (body.kind === 'start') this.#start(state.stream, body.start.heartbeatPeriodMs)
    if (body.kind === 'heartbeatAck')
      recordAck(state.stream, body.heartbeatAck.sequence, this.#nowMs)
    if (body.kind === 'heartbeatHeld') {
      recordHeld(state.stream, body.heartbeatHeld.sequence, this.#nowMs)
      return undefined
    }
    if (this.#state.kind === 'running') {
      this.#markGood(state.stream)
      return body
    }
    // Accept the list of managers even before the session has started. A manager that cannot start
    // the session still sends the list, so that the agent can try another manager.
    if (body.kind === 'managers') return body
    // The manager's `start` message has not arrived. A heartbeat reply without an assignment
    // version (`mark`) can precede `start`. Any other message shows that `start` was lost, so open
    // a new session.
    if (body.kind !== 'heartbeatAck' || body.heartbeatAck.mark !== undefined)
      this.reopen('the start of the session was lost in transit', 'good')
    return undefined
  }

  send(body: AgentMessage['body']): void {
    if (this.#state.kind === 'running') this.#push(this.#state.stream, body)
  }

  /**
   * Ends this session so that the agent opens a new one. Pass `bad` if the current manager is at
   * fault. The agent then prefers a different manager next time.
   */
  reopen(reason: string, manager: 'good' | 'bad' = 'bad'): void {
    const id = this.#idOf()
    if (id === undefined || this.#state.kind === 'closing') return
    this.#effects.push({ kind: 'hangup', session: id })
    this.#fail(reason, manager)
  }

  /**
   * Ends the session until `resume`. If connected, the agent first sends a goodbye message. `returnMs`
   * tells the manager how long the daemon expects to be away, in milliseconds.
   */
  close(returnMs: number, timeoutMs: number = GOODBYE_TIMEOUT_MS): void {
    const state = this.#state
    if (state.kind === 'hello' || state.kind === 'running') {
      this.#push(state.stream, { kind: 'goodbye', goodbye: { returnMs } })
      const untilMs = this.#nowMs + timeoutMs
      this.#state = { kind: 'closing', id: state.stream.id, untilMs }
    } else if (state.kind === 'dialing') this.#hangUp(state.id)
    else if (state.kind === 'idle') this.#state = { kind: 'closed' }
  }

  /** Lets a closed session dial again. */
  resume(): void {
    if (this.#state.kind === 'closed') this.#state = { kind: 'idle', dialMs: this.#nowMs }
  }

  /** Whether this is the stream that is open, or is being opened. */
  isCurrent(session: number): boolean {
    return this.#idOf() === session
  }

  /**
   * Logs an error if the agent has not reached any manager for a long time. The log may be the only
   * place where an operator can see this.
   */
  #logIfNoManager(isWanted: boolean): void {
    if (!isWanted || this.#state.kind === 'running') this.#lostMs = this.#nowMs + LOST_MS
    if (this.#nowMs < this.#lostMs) return
    this.#lostMs = this.#nowMs + LOST_AGAIN_MS
    const addrs = [...this.#managers.list(), ...this.#managers.listFormer()]
      .map(({ addr }) => addr)
      .join(', ')
    this.#log.error({ managers: addrs, remedy: LOST_REMEDY }, 'no manager found')
  }

  /**
   * Extends the session's deadlines by the time that this process was suspended. The manager might
   * have replied during that time, so the agent must not treat the manager as unresponsive.
   */
  #extendDeadlines(stoodMs: number): void {
    const state = this.#state
    if (state.kind === 'hello' || state.kind === 'running') {
      state.stream.heardMs += stoodMs
      state.stream.answeredMs += stoodMs
    }
    if (state.kind === 'hello' || state.kind === 'dialing')
      this.#state = { ...state, sinceMs: state.sinceMs + stoodMs }
  }

  #dial(): void {
    const manager = this.#preferred ?? this.#managers.choose(this.#random)
    const isPreferred = this.#preferred !== undefined
    this.#preferred = undefined
    if (manager === undefined) return
    this.#lastId += 1
    this.#state = { kind: 'dialing', id: this.#lastId, manager, sinceMs: this.#nowMs, isPreferred }
    this.#effects.push({ kind: 'dial', session: this.#lastId, addr: manager.addr })
  }

  #dialTimeoutMs(): number {
    const firstMs = Math.min(DIAL_MS_MAX, Math.max(DIAL_MS_MIN, DIAL_PERIODS * this.#periodMs))
    return firstMs * 2 ** Math.min(DIAL_DOUBLINGS_MAX, Math.max(0, this.#failures - 1))
  }

  #start(stream: Stream, periodMs: number): void {
    if (periodMs > 0) this.#periodMs = periodMs
    if (this.#state.kind === 'running') return
    this.#starts += 1
    this.#preferred = undefined
    this.#state = { kind: 'running', stream, sinceMs: this.#nowMs }
    this.#log.info({ manager: stream.manager.addr }, 'session started')
  }

  /**
   * Marks the connected manager as good, so that the agent prefers it when reconnecting. A manager
   * counts as good only after it has relayed a reply from the leader. Accepting the session is not
   * enough, because an overloaded manager may accept a session and then fail to serve it. Agents
   * would keep returning to that manager and make its overload worse.
   */
  #markGood(stream: Stream): void {
    if (stream.isPraised || stream.answeredSequence === 0) return
    stream.isPraised = true
    this.#managers.observe(stream.manager.addr, 'good', this.#nowMs)
  }

  #tickHeartbeat(stream: Stream): void {
    if (this.#nowMs - stream.heardMs >= SILENT_PERIODS * this.#periodMs) {
      this.reopen('no answer for two heartbeat periods')
      return
    }
    if (this.#nowMs - stream.answeredMs >= UNANSWERED_PERIODS * this.#periodMs) {
      this.reopen('no answer from a leader for four heartbeat periods')
      return
    }
    if (this.#nowMs < stream.beatMs) return
    stream.sequence += 1
    const jitterMs = this.#random.integer(Math.max(1, Math.floor(this.#periodMs / JITTER_SHARE)))
    stream.beatMs = this.#nowMs + this.#periodMs - jitterMs
    this.#push(stream, { kind: 'heartbeat', heartbeat: { sequence: stream.sequence } })
  }

  #fail(reason: string, outcome: 'good' | 'bad' = 'bad'): void {
    const state = this.#state
    const { manager } = this
    if (manager !== undefined && outcome === 'bad')
      this.#managers.observe(manager.addr, 'bad', this.#nowMs)
    const wasGood = state.kind === 'running' && this.#nowMs - state.sinceMs >= GOOD_SESSION_MS
    const isRoundOver = outcome === 'good' || this.#managers.isRoundOver
    this.#failures = wasGood ? 1 : this.#failures + (isRoundOver ? 1 : 0)
    const waitMs = backoffMs(isRoundOver ? this.#failures : 1, this.#random, RECONNECT)
    this.#state = { kind: 'idle', dialMs: this.#nowMs + waitMs }
    this.#log.warn({ manager: manager?.addr, reason, waitMs }, 'session lost')
  }

  #hangUp(session: number): void {
    this.#effects.push({ kind: 'hangup', session })
    this.#state = { kind: 'closed' }
  }

  #push({ id }: Stream, body: AgentMessage['body']): void {
    this.#effects.push({ kind: 'send', session: id, message: { body } })
  }

  #idOf(): number | undefined {
    const state = this.#state
    if (state.kind === 'dialing' || state.kind === 'closing') return state.id
    return state.kind === 'hello' || state.kind === 'running' ? state.stream.id : undefined
  }
}

/**
 * Records a heartbeat reply from the leader, relayed by the connected manager. Duplicate and late
 * replies are ignored, because they do not prove that the connected manager is still alive.
 */
function recordAck(stream: Stream, sequence: number, nowMs: number): void {
  if (sequence <= stream.answeredSequence || sequence > stream.sequence) return
  stream.answeredSequence = sequence
  stream.heardMs = nowMs
  stream.answeredMs = nowMs
}

/**
 * Records that the connected manager has received a heartbeat but has no answer from the leader
 * yet. This proves that the manager is alive, but not that it can reach the leader.
 */
function recordHeld(stream: Stream, sequence: number, nowMs: number): void {
  if (sequence <= stream.heldSequence || sequence > stream.sequence) return
  stream.heldSequence = sequence
  stream.heardMs = nowMs
}
