/**
 * ApplyLag detects that this manager's store lags behind the leader. Each heartbeat reply contains
 * the leader's applied index. If the local store does not reach that index within five heartbeat
 * periods, `dispatcher.ts` disconnects the agents, and they move to other managers. Agents would
 * not notice the lag themselves, because their heartbeats are still answered.
 *
 * The store only has to reach one reported index at a time, and newer indexes are ignored until
 * then. A busy manager therefore passes the check even if it is always slightly behind the newest
 * index.
 */

export class ApplyLag {
  #own: number
  /**
   * Set only while the local store lags behind the leader. `index` is a log index that the leader
   * has applied. `sinceMs` is the monotonic time at which the leader reported that index.
   */
  #awaited: { readonly index: number; readonly sinceMs: number } | undefined

  /** `own` is the index of the last log entry that the local store has applied. */
  constructor(own: number) {
    this.#own = own
  }

  applied(index: number): void {
    this.#own = index
    if (this.#awaited !== undefined && this.#awaited.index <= index) this.#awaited = undefined
  }

  /**
   * Records that the leader's store has applied entries up to `index`. Does nothing if `index` is
   * 0, which means that the leader reported no index.
   */
  noteLeaderIndex(index: number, nowMs: number): void {
    if (index > this.#own) this.#awaited ??= { index, sinceMs: nowMs }
  }

  /**
   * Returns a log index that the leader reported at least `limitMs` ago and that the local store
   * has still not reached. Returns undefined if there is no such index.
   */
  findMissing(limitMs: number, nowMs: number): number | undefined {
    const awaited = this.#awaited
    return awaited !== undefined && nowMs - awaited.sinceMs >= limitMs ? awaited.index : undefined
  }
}
