/**
 * HeartbeatRelay forwards heartbeats from this manager's agents to the leader and processes the
 * replies. It sends a batch every 250 ms, with only one batch in flight. Only the newest heartbeat
 * of each session is queued. Unanswered heartbeats are resent with the next batch.
 *
 * An agent gets its reply only after the leader replies. If the leader is slow, the agent is
 * notified that this manager is still waiting.
 *
 * When a session breaks, its last heartbeat is still forwarded once. Otherwise, an agent that keeps
 * switching managers would look dead to the leader.
 */
import type { RelayReply, RelayRequest } from '../../proto/gen/control.ts'
import type { Session } from './session.ts'

const RELAY_INTERVAL_MS = 250
/** If the leader has not answered a batch within this time, the batch is considered lost. */
const RELAY_TIMEOUT_MS = 4_000
/**
 * How long a heartbeat can go unanswered before the agent is notified that this manager is still
 * waiting for the leader, in milliseconds.
 */
const OVERDUE_MS = 1_000
/**
 * When an agent's connection breaks, its last heartbeat is still forwarded to the leader, unless
 * the heartbeat is older than this many milliseconds.
 */
const ENDED_MS_MAX = 1_000

/** The sequence number of each session's newest heartbeat. */
type Heartbeats = ReadonlyMap<Session, number>

const NONE: Heartbeats = new Map()

export type Answer = {
  readonly session: Session
  readonly sequence: number
  /**
   * Why the leader refused the heartbeat, or undefined if it was accepted. A refusal ends the
   * session.
   */
  readonly refusal: string | undefined
  readonly isReady: boolean
}

export class HeartbeatRelay {
  /** The Raft id of this manager. */
  readonly #holder: number
  #waiting = new Map<Session, number>()
  /**
   * The agents that have not heard back about their newest heartbeat, with that heartbeat's
   * sequence number. An agent is removed when the leader answers, or when this manager reports to
   * the agent that the leader is slow.
   */
  #unreported = new Map<Session, number>()
  /**
   * The sessions that ended before this manager could forward their last heartbeat to the leader.
   */
  #ended: Session[] = []
  /**
   * The monotonic time at which this manager began to wait for the leader's answer to the agents'
   * heartbeats, in milliseconds.
   */
  #silentSinceMs = 0
  #inFlight: { readonly id: number; readonly heartbeats: Heartbeats } | undefined
  /**
   * The monotonic time at which the last batch of heartbeats was sent to the leader, in
   * milliseconds.
   */
  #sentMs = Number.NEGATIVE_INFINITY
  #lastId = 0
  /** The highest Raft term that this manager has seen. */
  #term = 0

  constructor(holder: number) {
    this.#holder = holder
  }

  /** Records the current term, so that replies from a deposed leader can be ignored. */
  observeTerm(term: number, nowMs: number): void {
    if (term <= this.#term) return
    this.#term = term
    if (this.#inFlight !== undefined) this.finish(this.#inFlight.id, undefined, nowMs)
  }

  note(session: Session, sequence: number, nowMs: number): void {
    if (!this.#isWaiting()) this.#silentSinceMs = nowMs
    this.#waiting.set(session, sequence)
    this.#unreported.set(session, sequence)
  }

  /**
   * Records that a session's connection broke. Its last heartbeat is still forwarded to the leader,
   * but the agent gets no reply.
   */
  end(session: Session): void {
    if (this.#waiting.has(session)) this.#ended.push(session)
    this.forget(session)
  }

  /**
   * Drops a session's queued heartbeat without sending it to the leader. Called when the session
   * ends or its node announces a disconnect.
   */
  forget(session: Session): void {
    this.#waiting.delete(session)
    this.#unreported.delete(session)
  }

  /**
   * Returns how long heartbeats have been waiting without any reply from a leader, in milliseconds.
   * Returns 0 if none are waiting.
   */
  silentMs(nowMs: number): number {
    return this.#isWaiting() ? nowMs - this.#silentSinceMs : 0
  }

  /**
   * Returns the heartbeats that the leader has left unanswered for too long, so that their agents
   * can be told about the delay. Each heartbeat is returned only once.
   */
  takeOverdue(nowMs: number): Heartbeats {
    if (this.#unreported.size === 0 || this.silentMs(nowMs) < OVERDUE_MS) return NONE
    const held = this.#unreported
    this.#unreported = new Map()
    return held
  }

  /**
   * Returns the next batch of heartbeats for the leader, or undefined if no batch is due.
   *
   * A batch also passes on the argument `settledIndex`: the log index up to which this manager's
   * agents have updated their network tables. If `isUrgent` is set, a batch is sent even without
   * heartbeats.
   */
  take(
    nowMs: number,
    { isUrgent, settledIndex }: { readonly isUrgent: boolean; readonly settledIndex: number },
  ): { readonly id: number; readonly request: RelayRequest } | undefined {
    if (this.#inFlight !== undefined) {
      if (nowMs - this.#sentMs < RELAY_TIMEOUT_MS) return undefined
      this.finish(this.#inFlight.id, undefined, nowMs)
    }
    if (this.#waiting.size === 0 && this.#ended.length === 0 && !isUrgent) return undefined
    if (nowMs - this.#sentMs < RELAY_INTERVAL_MS) return undefined
    // No heartbeat is waiting for an answer, so start measuring the leader's silence from this
    // request.
    if (this.#waiting.size === 0) this.#silentSinceMs = nowMs
    const id = this.#lastId + 1
    this.#lastId = id
    this.#sentMs = nowMs
    this.#inFlight = { id, heartbeats: this.#waiting }
    const ended = this.#ended.filter(({ heardMs }) => nowMs - heardMs < ENDED_MS_MAX)
    const heartbeats = [...ended, ...this.#waiting.keys()].map(({ nodeId, hello, phase }) => ({
      nodeId,
      instance: hello?.instance ?? '',
      sessionEnded: phase === 'closed',
    }))
    this.#waiting = new Map()
    this.#ended = []
    return { id, request: { holder: this.#holder, heartbeats, settledIndex } }
  }

  /**
   * Completes the batch `id`, and returns the leader's answer to each of its heartbeats. The caller
   * passes undefined as `reply` if the leader did not answer. In that case, the method returns an
   * empty list and queues the heartbeats again.
   */
  finish(id: number, reply: RelayReply | undefined, nowMs: number): readonly Answer[] {
    if (this.#inFlight?.id !== id) return []
    const { heartbeats } = this.#inFlight
    this.#inFlight = undefined
    if (reply === undefined || reply.term < this.#term) {
      for (const [session, sequence] of heartbeats)
        if (session.phase !== 'closed' && !this.#waiting.has(session))
          this.#waiting.set(session, sequence)
      return []
    }
    this.#term = reply.term
    this.#silentSinceMs = nowMs
    for (const [session, sequence] of heartbeats)
      if (this.#unreported.get(session) === sequence) this.#unreported.delete(session)
    const reasons = new Map(
      reply.refusals.map(({ nodeId, instance, reason }) => [`${nodeId}/${instance}`, reason]),
    )
    const notReady = new Set(reply.notReadyNodeIds)
    return [...heartbeats].map(([session, sequence]) => ({
      session,
      sequence,
      isReady: !notReady.has(session.nodeId),
      refusal: reasons.get(`${session.nodeId}/${session.hello?.instance ?? ''}`),
    }))
  }

  #isWaiting(): boolean {
    return this.#waiting.size > 0 || this.#inFlight !== undefined
  }
}
