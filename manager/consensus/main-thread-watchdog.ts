/**
 * MainThreadWatchdog detects a stalled main thread, which cannot serve requests. A healthy main
 * thread keeps incrementing a counter. If the counter stops for 3 s, this manager gives up
 * leadership and refuses reads. After 30 s, the process exits so that systemd or another supervisor
 * can restart it. This file only measures the stall. `consensus.ts` takes the actions.
 */

/**
 * If the main thread stalls for this many ticks (3 s), the manager gives up leadership and refuses
 * reads.
 */
export const MAIN_STALLED_TICKS = 60
/** If the main thread stalls for this many ticks (30 s), the process exits. */
export const MAIN_DEAD_TICKS = 600
/** A leadership transfer can fail, so it is retried after this many ticks (500 ms). */
const HAND_OVER_RETRY_TICKS = 10

export class MainThreadWatchdog {
  /**
   * The last observed value of the main thread's progress counter, or -1 before the first
   * observation.
   */
  #counter = -1
  #stalledTicks = 0

  /**
   * Records the current value of a counter that the main thread increments as it works. Call this
   * once per Raft tick. If the value stops changing, the main thread is stalled.
   */
  observe(counter: number): void {
    this.#stalledTicks = counter === this.#counter ? this.#stalledTicks + 1 : 0
    this.#counter = counter
  }

  get stalledTicks(): number {
    return this.#stalledTicks
  }

  get isStalled(): boolean {
    return this.#stalledTicks >= MAIN_STALLED_TICKS
  }

  get isDead(): boolean {
    return this.#stalledTicks >= MAIN_DEAD_TICKS
  }

  /**
   * Whether a leader should transfer leadership now. True once the main thread has been stalled for
   * 3 s, and then periodically until it recovers.
   */
  get isHandOverDue(): boolean {
    return this.isStalled && (this.#stalledTicks - MAIN_STALLED_TICKS) % HAND_OVER_RETRY_TICKS === 0
  }
}
