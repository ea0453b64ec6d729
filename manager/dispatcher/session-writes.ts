/**
 * SessionWrites forwards agents' writes to the leader: registrations, task statuses and goodbyes
 * (announcements that a node is leaving). `handlers.ts` processes them on the leader. All writes
 * are idempotent and are retried after temporary failures.
 *
 * Each kind of write has its own queue and its own limit on writes in flight. A queue keeps only
 * the newest write of each session, so it is never longer than the number of sessions. Nothing is
 * lost, because an agent repeats its data until the data is acknowledged.
 */
import { defined } from '../../lib/assert.ts'
import type { SwarmError } from '../../lib/errors.ts'
import type { NodeLeave, WriteReply, WriteRequest } from '../../proto/gen/control.ts'
import type { StatusBatch } from '../../proto/gen/dispatcher.ts'
import type { NodeDescription } from '../../proto/gen/objects.ts'
import { PacedQueue } from './paced-queue.ts'
import type { Session } from './session.ts'

/**
 * The maximum numbers of registrations and of status reports in flight. Many are allowed at once,
 * because the leader can commit them together.
 */
const REGISTRATIONS_MAX = 64
const REPORTS_MAX = 256
/**
 * How long a write queue pauses after a temporary failure, in milliseconds. A write can fail this
 * way while there is no leader, for example.
 */
const RETRY_MS = 250
/**
 * How long to keep trying to commit a node's announcement that it is leaving or restarting. The
 * announcement is then dropped. The node is still marked as down later, because its heartbeats
 * stop.
 */
const LEAVE_TIMEOUT_MS = 10_000

export type WriteOutcome =
  | { readonly kind: 'committed'; readonly reply: WriteReply }
  | { readonly kind: 'refused'; readonly error: SwarmError }

/**
 * An agent's announcement that its node is shutting down or leaving the cluster. The announcement
 * is forwarded to the leader even if the agent has already closed the connection.
 */
type Leave = { readonly session: Session; readonly body: NodeLeave; readonly untilMs: number }

type Job =
  | { readonly kind: 'register'; readonly session: Session; readonly description: NodeDescription }
  | { readonly kind: 'report'; readonly session: Session; readonly batch: StatusBatch }
  | { readonly kind: 'leave'; readonly session: Session; readonly leave: Leave }

export type Finished =
  | { readonly kind: 'registered'; readonly session: Session; readonly index: number }
  | { readonly kind: 'reported'; readonly session: Session; readonly sequence: number }
  | { readonly kind: 'left'; readonly session: Session }
  /** The leader refused the write permanently, so it is not retried. */
  | { readonly kind: 'refused'; readonly session: Session; readonly error: SwarmError }

export class SessionWrites {
  /** The Raft id of this manager. */
  readonly #holder: number
  #registrations = new PacedQueue<Session>(REGISTRATIONS_MAX)
  #reports = new PacedQueue<Session>(REPORTS_MAX)
  #goodbyes = new PacedQueue<Leave>(REGISTRATIONS_MAX)
  #leaves = new Set<Leave>()
  #inFlight = new Map<number, Job>()
  #lastId = 0

  constructor(holder: number) {
    this.#holder = holder
  }

  get registrationsWaiting(): number {
    return this.#registrations.waiting
  }

  /**
   * Queues a request for the leader to mark the session's node as ready. The request carries the
   * newest node description that the agent has sent.
   */
  register(session: Session): void {
    this.#registrations.add(session)
  }

  /**
   * Queues a write for a batch of task statuses. It replaces any older batch that is still queued.
   * Nothing is lost, because the agent repeats all unacknowledged statuses in each batch.
   */
  report(session: Session, batch: StatusBatch): void {
    const known = session.held ?? session.reporting
    if (batch.sequence <= (known?.sequence ?? session.reportedSequence)) return
    if (this.#reports.isInFlight(session)) session.held = batch
    else session.reporting = batch
    this.#reports.add(session)
  }

  /**
   * Queues a write to mark the session's node as offline. The node becomes `disconnected` if it
   * plans to return, and `down` otherwise. Any pending registration or status report of the session
   * is cancelled.
   */
  leave(session: Session, returnMs: number, nowMs: number): void {
    this.forget(session)
    const isShutdown = returnMs === 0 && session.description?.isShuttingDown === true
    const hello = session.hello && { bootId: session.hello.bootId, bootMs: session.hello.bootMs }
    const body = {
      nodeId: session.nodeId,
      announceReturn: returnMs > 0,
      returnMs,
      isShutdown,
      hello,
    }
    const leave = { session, body, untilMs: nowMs + LEAVE_TIMEOUT_MS }
    this.#leaves.add(leave)
    this.#goodbyes.add(leave)
  }

  /**
   * Cancels the queued writes of an ended session, with one exception: an announcement that the
   * node is leaving is still sent to the leader.
   */
  forget(session: Session): void {
    this.#registrations.remove(session)
    this.#reports.remove(session)
  }

  /**
   * Returns the next write request for the leader, such as a node registration. Returns undefined
   * if each queue is empty, is paused after a failure, or has too many writes in flight.
   */
  take(nowMs: number): { readonly id: number; readonly request: WriteRequest } | undefined {
    const job = this.#takeJob(nowMs)
    if (job === undefined) return undefined
    this.#lastId += 1
    this.#inFlight.set(this.#lastId, job)
    const { nodeId } = job.session
    const request = { caller: { nodeId, role: 'worker' as const }, body: this.#bodyOf(job) }
    return { id: this.#lastId, request }
  }

  /**
   * Handles the leader's answer to the write request `id`, and returns the result for the agent
   * that requested the write. Returns undefined if the write will be retried, or if that agent has
   * disconnected.
   */
  finish(id: number, outcome: WriteOutcome, nowMs: number): Finished | undefined {
    const job = this.#inFlight.get(id)
    if (job === undefined) return undefined
    this.#inFlight.delete(id)
    switch (job.kind) {
      case 'register':
        return this.#finishRegistration(job, outcome, nowMs)
      case 'report':
        return this.#finishReport(job, outcome, nowMs)
      case 'leave':
        return this.#finishLeave(job.leave, outcome, nowMs)
      default:
        return job satisfies never
    }
  }

  /**
   * Abandons the writes that mark departing nodes as offline, if those writes have timed out.
   * Returns the sessions of these nodes, so that the caller can close them.
   */
  giveUp(nowMs: number): readonly Session[] {
    const late = [...this.#leaves].filter((leave) => leave.untilMs <= nowMs)
    for (const leave of late) {
      this.#leaves.delete(leave)
      this.#goodbyes.remove(leave)
    }
    return late.map((leave) => leave.session)
  }

  #takeJob(nowMs: number): Job | undefined {
    const leave = this.#goodbyes.take(nowMs)
    if (leave !== undefined) return { kind: 'leave', session: leave.session, leave }
    const registering = this.#registrations.take(nowMs)
    if (registering !== undefined) {
      const description = defined(registering.description, 'a registration has a node description')
      return { kind: 'register', session: registering, description }
    }
    const reporting = this.#reports.take(nowMs)
    if (reporting === undefined) return undefined
    const batch = defined(reporting.reporting, 'a status report has a batch')
    return { kind: 'report', session: reporting, batch }
  }

  #bodyOf(job: Job): WriteRequest['body'] {
    const { nodeId, hello, peerAddr } = job.session
    const instance = hello?.instance ?? ''
    switch (job.kind) {
      case 'register': {
        const { description } = job
        const { bootId = '', bootMs = 0 } = hello ?? {}
        const node = {
          nodeId,
          instance,
          bootId,
          bootMs,
          description,
          addr: peerAddr,
          holder: this.#holder,
        }
        return { kind: 'nodeRegister', nodeRegister: node }
      }
      case 'report': {
        const { updates, volumeReports } = job.batch
        return { kind: 'statusReport', statusReport: { nodeId, instance, updates, volumeReports } }
      }
      case 'leave':
        return { kind: 'nodeLeave', nodeLeave: job.leave.body }
      default:
        return job satisfies never
    }
  }

  #finishRegistration(
    { session, description }: Extract<Job, { kind: 'register' }>,
    outcome: WriteOutcome,
    nowMs: number,
  ): Finished | undefined {
    this.#registrations.done(session)
    if (!isOpen(session)) return undefined
    if (outcome.kind === 'refused')
      return retry(this.#registrations, session, nowMs, outcome.error)
        ? undefined
        : { kind: 'refused', session, error: outcome.error }
    if (session.description !== description) this.#registrations.add(session)
    return { kind: 'registered', session, index: outcome.reply.index }
  }

  #finishReport(
    { session, batch }: Extract<Job, { kind: 'report' }>,
    outcome: WriteOutcome,
    nowMs: number,
  ): Finished | undefined {
    this.#reports.done(session)
    if (!isOpen(session)) return undefined
    const { held } = session
    session.held = undefined
    if (outcome.kind === 'refused') {
      session.reporting = held ?? batch
      return retry(this.#reports, session, nowMs, outcome.error)
        ? undefined
        : { kind: 'refused', session, error: outcome.error }
    }
    session.reportedSequence = batch.sequence
    session.reporting = held
    return { kind: 'reported', session, sequence: batch.sequence }
  }

  #finishLeave(leave: Leave, outcome: WriteOutcome, nowMs: number): Finished | undefined {
    this.#goodbyes.done(leave)
    if (!this.#leaves.has(leave)) return undefined
    if (outcome.kind === 'refused' && retry(this.#goodbyes, leave, nowMs, outcome.error))
      return undefined
    this.#leaves.delete(leave)
    const { session } = leave
    return outcome.kind === 'refused'
      ? { kind: 'refused', session, error: outcome.error }
      : { kind: 'left', session }
  }
}

function isOpen(session: Session): boolean {
  return session.phase !== 'leaving' && session.phase !== 'closed'
}

/** Returns whether the error is temporary. If it is, also requeues the write. */
function retry<K extends object>(
  queue: PacedQueue<K>,
  key: K,
  nowMs: number,
  { code, retriable }: SwarmError,
): boolean {
  const isPassing =
    retriable ||
    ['unavailable', 'deadline-exceeded', 'aborted', 'resource-exhausted'].includes(code)
  if (!isPassing) return false
  queue.pauseUntil(nowMs + RETRY_MS)
  queue.add(key)
  return true
}
