/**
 * MainThreadWatchdog checks whether the main thread makes progress. The main thread increments a
 * counter each time it has finished its current work. If the counter stays the same for 3 s, this
 * manager must not lead or confirm reads, because it could not answer requests. After 30 s, the
 * process ends so that systemd or another supervisor can restart it. This file only measures the
 * time. `consensus.ts` takes the actions.
 */

/**
 * After this many ticks (3 s) without progress of the main thread, the manager gives up the
 * leadership and refuses reads.
 */
export const MAIN_STALLED_TICKS = 60
/** If the main thread makes no progress for this number of ticks (30 s), the process ends. */
export const MAIN_DEAD_TICKS = 600
/**
 * The interval between attempts to transfer the leadership: 500 ms. Several attempts may be
 * necessary, because a transfer can fail.
 */
const HAND_OVER_RETRY_TICKS = 10

export class MainThreadWatchdog {
  /**
   * The last known value of the counter that the main thread increments in each round of its loop.
   * -1 if no value has been recorded yet.
   */
  #counter = -1
  #stalledTicks = 0

  /**
   * Records the current value of the main thread's counter. This method is called once per tick.
   */
  see(counter: number): void {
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
   * Whether a leader should transfer the leadership now. True when the main thread has been stalled
   * for 3 s, and then at regular intervals until it makes progress.
   */
  get isHandOverDue(): boolean {
    return this.isStalled && (this.#stalledTicks - MAIN_STALLED_TICKS) % HAND_OVER_RETRY_TICKS === 0
  }
}
