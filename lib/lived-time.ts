/**
 * "Lived time" is monotonic time minus the periods in which this process was suspended, for example
 * by a live migration or a snapshot of the machine. It is used for timeouts on messages from other
 * nodes. After a suspension, the process reads the clock before it reads the messages that have
 * queued up. With the normal clock, it would wrongly conclude that the other nodes have timed out.
 */

/**
 * A longer gap between two readings of the clock means that the process was probably suspended. The
 * gap is then capped at this many milliseconds.
 */
export const GAP_MAX_MS = 1_000

export class LivedTime {
  #livedMs: number
  #lookedMs: number

  /**
   * Starts the clock at `nowMs`, the current monotonic time. From then on, it skips the periods in
   * which the process is suspended.
   */
  constructor(nowMs: number) {
    this.#livedMs = nowMs
    this.#lookedMs = nowMs
  }

  /**
   * Converts the monotonic time `nowMs` to a time that excludes the periods in which this process
   * was suspended.
   */
  at(nowMs: number): number {
    this.#livedMs += Math.min(nowMs - this.#lookedMs, GAP_MAX_MS)
    this.#lookedMs = nowMs
    return this.#livedMs
  }
}
