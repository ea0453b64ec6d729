/**
 * Paces the health checks of a node. Each one starts a process through containerd, which no limit of
 * the container covers. A container may always have one check a second. All containers share a
 * small number of quicker ones, so that an interval of 1 ms cannot keep the node busy.
 */

const FREE_PAUSE_MS = 1_000
/** The node begins one quick check in this time, on average. */
const QUICK_PAUSE_MS = 100
const QUICK_AT_ONCE = 20

export class ProbePace {
  /** When the last check of each container has begun, unless that was long ago. */
  readonly #begunMs = new Map<string, number>()
  #nextQuickMs = Number.NEGATIVE_INFINITY

  /** Returns how long a check that is due must wait, and counts it as begun at that time. */
  getWaitMs(id: string, nowMs: number): number {
    for (const [other, begunMs] of this.#begunMs) {
      if (begunMs + FREE_PAUSE_MS > nowMs) break
      this.#begunMs.delete(other)
    }
    const freeMs = (this.#begunMs.get(id) ?? Number.NEGATIVE_INFINITY) + FREE_PAUSE_MS
    const quickMs = Math.max(this.#nextQuickMs, nowMs - QUICK_AT_ONCE * QUICK_PAUSE_MS)
    const beginMs = Math.max(nowMs, Math.min(freeMs, quickMs))
    if (beginMs < freeMs) this.#nextQuickMs = quickMs + QUICK_PAUSE_MS
    this.#begunMs.delete(id)
    this.#begunMs.set(id, beginMs)
    return beginMs - nowMs
  }
}
