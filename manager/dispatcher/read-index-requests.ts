/**
 * ReadIndexRequests sends Raft ReadIndex requests for new sessions. The answer is the log index
 * that the local store must reach before a session can start. This ensures that the agent receives
 * the newest state.
 *
 * At most one request is in flight. It covers all sessions that were waiting when it was sent.
 * Later sessions wait for the next request, because the earlier answer could miss recent commits.
 */

const READ_RETRY_MS = 250
const READ_TIMEOUT_MS = 5_000

export class ReadIndexRequests<S extends object> {
  #waiting = new Set<S>()
  #inFlight: { readonly id: number; readonly sessions: ReadonlySet<S> } | undefined
  /** The monotonic time at which the current ReadIndex request was sent, in milliseconds. */
  #sentMs = 0
  /**
   * After a failed ReadIndex request, no new one is sent before this monotonic time, in
   * milliseconds.
   */
  #retryAtMs = 0
  #lastId = 0

  add(session: S): void {
    this.#waiting.add(session)
  }

  remove(session: S): void {
    this.#waiting.delete(session)
  }

  /**
   * Starts one ReadIndex request for all waiting sessions and returns its id. Returns undefined if
   * no session is waiting or no request may be sent now.
   */
  take(nowMs: number): number | undefined {
    if (this.#inFlight !== undefined && nowMs - this.#sentMs >= READ_TIMEOUT_MS)
      this.fail(this.#inFlight.id, nowMs)
    if (this.#inFlight !== undefined || this.#waiting.size === 0) return undefined
    if (nowMs < this.#retryAtMs) return undefined
    this.#lastId += 1
    this.#sentMs = nowMs
    this.#inFlight = { id: this.#lastId, sessions: this.#waiting }
    this.#waiting = new Set()
    return this.#lastId
  }

  /**
   * Completes the ReadIndex request with this id, and returns the sessions that were waiting for
   * its answer. Returns an empty list if the request is no longer in flight.
   */
  finish(id: number): readonly S[] {
    const request = this.#inFlight
    if (request === undefined || request.id !== id) return []
    this.#inFlight = undefined
    return [...request.sessions]
  }

  /**
   * Records that a ReadIndex request has failed. The sessions that were waiting for its answer now
   * wait for the next request, which is sent after a delay.
   */
  fail(id: number, nowMs: number): void {
    for (const session of this.finish(id)) this.#waiting.add(session)
    this.#retryAtMs = nowMs + READ_RETRY_MS
  }
}
