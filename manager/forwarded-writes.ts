/**
 * ForwardedWrites holds the writes that this manager cannot process because it is not the leader.
 * The writes wait until there is a leader, and are then forwarded. A write is retried only if the
 * leader reports that the write was not processed. Any other result is returned to the caller. If
 * no leader accepts a write in time, the write is refused. `manager.ts` finds the leader and sends
 * the requests.
 */
import { SwarmError } from '../lib/errors.ts'
import type { WriteReply, WriteRequest } from '../proto/gen/control.ts'

/**
 * If no leader accepts a write within this time, the write is refused. Docker Swarm also waits for
 * 20 s.
 */
const DEADLINE_MS = 20_000
/**
 * The delay before a write is forwarded again. A write is retried only if it is certain that no
 * leader has processed it.
 */
const FORWARD_RETRY_MS = 100
/** The maximum number of writes waiting for a leader. Further writes are refused. */
const WAITING_MAX = 50_000

/**
 * Identifies a write by the local component that submitted it, and by the id that this component
 * assigned. `dispatcher` is the component that serves the agents. `shell` is the manager's I/O
 * layer (`node/manager/manager-shell.ts`).
 */
export type Origin = { readonly from: 'shell' | 'dispatcher'; readonly id: number }
export type PendingWrite = {
  readonly origin: Origin
  readonly request: WriteRequest
  /**
   * The deadline for a leader to accept the write, in monotonic milliseconds. After that, the write
   * is refused.
   */
  readonly deadlineMs: number
}
type Waiting = PendingWrite & {
  /** The earliest time to forward the write, in monotonic milliseconds. */
  readonly retryMs: number
}

export class ForwardedWrites {
  /** Writes waiting for a leader or for their next retry. */
  #waiting: Waiting[] = []
  /** Writes that were forwarded to the leader and are waiting for a reply, by request id. */
  #forwarded = new Map<number, PendingWrite>()
  #lastForward = 0

  add(origin: Origin, request: WriteRequest, nowMs: number): boolean {
    if (this.#waiting.length >= WAITING_MAX) return false
    this.#waiting.push({ origin, request, deadlineMs: nowMs + DEADLINE_MS, retryMs: 0 })
    return true
  }

  get isEmpty(): boolean {
    return this.#waiting.length === 0
  }

  takeDue(nowMs: number): readonly PendingWrite[] {
    const due = this.#waiting.filter((write) => write.retryMs <= nowMs)
    this.#waiting = this.#waiting.filter((write) => write.retryMs > nowMs)
    return due
  }

  forward(write: PendingWrite): number {
    const id = ++this.#lastForward
    this.#forwarded.set(id, write)
    return id
  }

  /**
   * Processes the leader's reply to a forwarded write. If the reply is final, returns the write so
   * that the caller can answer the client that requested it. Returns undefined if the write is
   * unknown or will be retried.
   */
  finish(id: number, outcome: WriteReply | SwarmError, nowMs: number): PendingWrite | undefined {
    const write = this.#forwarded.get(id)
    this.#forwarded.delete(id)
    if (write === undefined || !isSafeToRetry(outcome)) return write
    this.#waiting.push({ ...write, retryMs: nowMs + FORWARD_RETRY_MS })
    return undefined
  }

  /**
   * Empties the queue and returns its writes in two lists. The writes in `waiting` are still
   * waiting to be forwarded. The writes in `forwarded` might already have reached a leader.
   */
  takeAll(): {
    readonly waiting: readonly PendingWrite[]
    readonly forwarded: readonly PendingWrite[]
  } {
    const all = { waiting: this.#waiting, forwarded: [...this.#forwarded.values()] }
    this.#waiting = []
    this.#forwarded = new Map()
    return all
  }

  takeExpired(nowMs: number): readonly PendingWrite[] {
    const expired = this.#waiting.filter((write) => write.deadlineMs <= nowMs)
    if (expired.length > 0)
      this.#waiting = this.#waiting.filter((write) => write.deadlineMs > nowMs)
    return expired
  }
}

/**
 * Returns whether the leader reports that it did not process the write. Only then is it safe to
 * retry.
 */
function isSafeToRetry(outcome: WriteReply | SwarmError): boolean {
  return outcome instanceof SwarmError && outcome.code === 'unavailable' && outcome.retriable
}
