/**
 * ApplyLag detects when this manager's store lags behind the leader. Each heartbeat reply contains
 * the leader's applied index, which the local store must reach in time. If the store does not,
 * `dispatcher.ts` ends the sessions, and the agents connect to other managers. Agents would not
 * notice the lag themselves, because their heartbeats are still answered.
 *
 * Only one index is tracked at a time. Newer indexes are ignored until the store reaches the
 * tracked one. This tolerates a manager that is always slightly behind, for example under load or
 * while installing a snapshot.
 */

export class ApplyLag {
  #own: number
  /**
   * The leader's applied index that the local store must catch up to, and the monotonic time when
   * the leader reported it. Undefined if the local store is caught up.
   */
  #awaited: { readonly index: number; readonly sinceMs: number } | undefined

  /** `own` is the index of the last log entry that the local store has applied. */
  constructor(own: number) {
    this.#own = own
  }

  /** Records that the local store has applied entries up to `index`. */
  applied(index: number): void {
    this.#own = index
    if (this.#awaited !== undefined && this.#awaited.index <= index) this.#awaited = undefined
  }

  /**
   * Records that the leader's store has applied entries up to `index`. An `index` of 0 means that
   * the leader did not report its index.
   */
  heard(index: number, nowMs: number): void {
    if (index > this.#own) this.#awaited ??= { index, sinceMs: nowMs }
  }

  /**
   * Returns the leader's applied index if the local store has failed to catch up to it within
   * `limitMs`. Otherwise returns undefined.
   */
  findMissing(limitMs: number, nowMs: number): number | undefined {
    const awaited = this.#awaited
    return awaited !== undefined && nowMs - awaited.sinceMs >= limitMs ? awaited.index : undefined
  }
}
