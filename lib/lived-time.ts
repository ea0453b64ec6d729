/**
 * "Lived time" is monotonic time minus the time that this process spent suspended, for example
 * during a live migration or VM snapshot. It is used for timeouts on messages from other nodes.
 *
 * The normal clock would cause false timeouts. A resumed process checks the clock before it reads
 * the messages that arrived in the meantime. It would see a long silence and conclude that the
 * other nodes had failed.
 */

/**
 * The most that this clock advances between two readings, in milliseconds. If more time has passed,
 * the process was probably suspended, so the excess is ignored.
 */
export const GAP_MAX_MS = 1_000

export class LivedTime {
  #livedMs: number
  #lastReadMs: number

  /**
   * Starts the clock at `nowMs`, the current monotonic time. From then on, the clock does not count
   * any time during which the process is suspended.
   */
  constructor(nowMs: number) {
    this.#livedMs = nowMs
    this.#lastReadMs = nowMs
  }

  /**
   * Returns the current reading of this clock, which stops while the process is suspended. `nowMs`
   * is the current monotonic time.
   */
  at(nowMs: number): number {
    this.#livedMs += Math.min(nowMs - this.#lastReadMs, GAP_MAX_MS)
    this.#lastReadMs = nowMs
    return this.#livedMs
  }
}
