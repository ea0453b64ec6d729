/**
 * Timers tracks the objects that must be rechecked later, with the cluster time of each one's next
 * check. These times are not replicated, because a new leader checks all objects in its first run
 * and recomputes the times. Checking an object too early is harmless.
 */

export class Timers {
  /** The cluster time of the next check for each object, in milliseconds. */
  #times = new Map<string, number>()
  /** No timer expires before this time, so the map need not be searched until then. */
  #soonestMs = Number.POSITIVE_INFINITY

  set(id: string, atMs: number | undefined): void {
    if (atMs === undefined) {
      this.#times.delete(id)
      return
    }
    this.#times.set(id, atMs)
    if (atMs < this.#soonestMs) this.#soonestMs = atMs
  }

  take(now: number): readonly string[] {
    if (now < this.#soonestMs) return []
    const due: string[] = []
    this.#soonestMs = Number.POSITIVE_INFINITY
    for (const [id, atMs] of this.#times) {
      if (atMs <= now) {
        due.push(id)
        this.#times.delete(id)
      } else if (atMs < this.#soonestMs) this.#soonestMs = atMs
    }
    return due
  }

  /**
   * Removes all timers. The reconciler calls this before it rechecks everything in the store. That
   * recheck sets the timers that are still needed.
   */
  clear(): void {
    this.#times.clear()
    this.#soonestMs = Number.POSITIVE_INFINITY
  }

  /**
   * Returns the time at which the timers must be checked next, as cluster time in milliseconds. No
   * timer expires earlier. Returns undefined if there are no timers.
   */
  nextMs(): number | undefined {
    return this.#times.size === 0 ? undefined : this.#soonestMs
  }
}

/** Returns the earlier of two times. An undefined time is ignored. */
export function earlier(left: number | undefined, right: number | undefined): number | undefined {
  if (left === undefined) return right
  return right === undefined ? left : Math.min(left, right)
}
