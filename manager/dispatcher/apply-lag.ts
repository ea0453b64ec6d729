/**
 * ApplyLag detects that this manager's store lags behind the leader. The leader's answers to
 * heartbeats contain its applied index, and the local store must reach that index in time. Agents
 * cannot notice such a lag: their heartbeats are answered, but they receive no new tasks. So
 * `dispatcher.ts` ends their sessions, and they connect to other managers.
 *
 * Only one index is tracked at a time. So a manager that is always slightly behind, for example
 * under load or while it installs a snapshot, still reaches each tracked index in time and keeps
 * its sessions.
 */

export class ApplyLag {
  #own: number
  /**
   * The log index that the local store must reach next, and the monotonic time at which the leader
   * reported it. Undefined if the local store does not lag behind.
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
   * Returns a log index that the leader has reported at least `limitMs` ago and that the local
   * store has not reached yet. Returns undefined if there is none.
   */
  findMissing(limitMs: number, nowMs: number): number | undefined {
    const awaited = this.#awaited
    return awaited !== undefined && nowMs - awaited.sinceMs >= limitMs ? awaited.index : undefined
  }
}
