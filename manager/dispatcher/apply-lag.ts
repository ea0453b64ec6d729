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
   * The log index that the local store must catch up to, and the monotonic time at which the leader
   * reported having applied it. Undefined if the local store is not behind.
   */
  #awaited: { readonly index: number; readonly sinceMs: number } | undefined

  /**
   * Starts tracking the lag behind the leader. `own` is the local store's last applied log index.
   */
  constructor(own: number) {
    this.#own = own
  }

  applied(index: number): void {
    this.#own = index
    if (this.#awaited !== undefined && this.#awaited.index <= index) this.#awaited = undefined
  }

  /** Records that the leader's store has applied entries up to `index`. */
  noteLeaderIndex(index: number, nowMs: number): void {
    if (index > this.#own) this.#awaited ??= { index, sinceMs: nowMs }
  }

  /**
   * If the local store has been behind the leader's applied index for `limitMs` or longer, returns
   * the index that it has yet to reach. Otherwise returns undefined.
   */
  findMissing(limitMs: number, nowMs: number): number | undefined {
    const awaited = this.#awaited
    return awaited !== undefined && nowMs - awaited.sinceMs >= limitMs ? awaited.index : undefined
  }
}
