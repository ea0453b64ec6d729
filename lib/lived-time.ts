/**
 * "Lived time" is monotonic time minus the time that this process spent suspended, for example
 * during a live migration or VM snapshot. It is used for timeouts on messages from other nodes.
 * When the process resumes, it reads the clock before it reads the queued messages. With the normal
 * clock, it would wrongly conclude that the other nodes had timed out.
 */

/**
 * The maximum time that is counted between two clock readings, in milliseconds. A longer gap
 * probably means that the process was suspended.
 */
export const GAP_MAX_MS = 1_000

export class LivedTime {
  #livedMs: number
  #lookedMs: number

  /**
   * Starts the clock at `nowMs`, the current monotonic time. From then on, it skips any time that
   * the process spends suspended.
   */
  constructor(nowMs: number) {
    this.#livedMs = nowMs
    this.#lookedMs = nowMs
  }

  /** Converts the monotonic time `nowMs` to a time that excludes this process's suspensions. */
  at(nowMs: number): number {
    this.#livedMs += Math.min(nowMs - this.#lookedMs, GAP_MAX_MS)
    this.#lookedMs = nowMs
    return this.#livedMs
  }
}
