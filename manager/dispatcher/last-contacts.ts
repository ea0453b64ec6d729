/**
 * LastContacts bounds the time from which each node's fences count. An agent counts from when it
 * sent a heartbeat that the leader answered, or a hello that led to a registration
 * (`agent/manager-contact.ts`). The leader sees both later than that.
 *
 * Unlike the timeouts in `node-status.ts`, these times run on while the leader is stalled.
 */

/**
 * A deposed leader answers heartbeats until it misses its quorum. That takes it two election
 * timeouts, which are half of this time.
 */
const DEPOSED_MS = 2_000

export class LastContacts {
  readonly #earliestMs: number
  #nowMs: number
  readonly #contactMs = new Map<string, number>()
  /** A contact gets the time of the next tick, because the last one may be long ago. */
  readonly #sinceTick = new Set<string>()

  constructor(electedMs: number) {
    this.#earliestMs = electedMs + DEPOSED_MS
    this.#nowMs = electedMs
  }

  tick(monotonicMs: number): void {
    this.#nowMs = monotonicMs
    for (const nodeId of this.#sinceTick) this.#contactMs.set(nodeId, monotonicMs)
    this.#sinceTick.clear()
  }

  note(nodeId: string): void {
    this.#sinceTick.add(nodeId)
  }

  forget(nodeId: string): void {
    this.#sinceTick.delete(nodeId)
    this.#contactMs.delete(nodeId)
  }

  /** Returns for how long the node has certainly had no contact. */
  getSilentMs(nodeId: string): number {
    if (this.#sinceTick.has(nodeId)) return 0
    return this.#nowMs - Math.max(this.#earliestMs, this.#contactMs.get(nodeId) ?? 0)
  }
}
