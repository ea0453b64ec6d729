/**
 * PacedQueue limits how many writes of one kind, such as node registrations, are in flight to the
 * leader at once. The queue holds keys, and a key is usually the agent session that requested the
 * write. Writes start in FIFO order. After a temporary failure, the whole queue pauses.
 *
 * A key is queued at most once, so the queue is never longer than the number of sessions. If a key
 * is added while its write is in flight, the key is queued again when that write ends.
 */
import { assert } from '../../lib/assert.ts'

export class PacedQueue<K extends object> {
  readonly #inFlightMax: number
  #waiting = new Set<K>()
  /**
   * Maps each key (usually an agent session) with a write in flight to a flag. The flag is true if
   * the key needs another write.
   */
  #inFlight = new Map<K, boolean>()
  /** The queue is paused until this time, in monotonic milliseconds. */
  #pausedUntilMs = 0

  constructor(inFlightMax: number) {
    this.#inFlightMax = inFlightMax
  }

  get waiting(): number {
    return this.#waiting.size
  }

  isInFlight(key: K): boolean {
    return this.#inFlight.has(key)
  }

  /**
   * Requests a write for this key. If a write for the key is already in flight, another one follows
   * after it.
   */
  add(key: K): void {
    if (this.#inFlight.has(key)) this.#inFlight.set(key, true)
    else this.#waiting.add(key)
  }

  /** Cancels the writes for this key that have not started yet. */
  remove(key: K): void {
    this.#waiting.delete(key)
    if (this.#inFlight.has(key)) this.#inFlight.set(key, false)
  }

  /**
   * Dequeues the oldest key and marks its write as in flight. Returns undefined if the queue is
   * empty, is paused after a failure, or has too many writes in flight.
   */
  take(nowMs: number): K | undefined {
    if (nowMs < this.#pausedUntilMs || this.#inFlight.size >= this.#inFlightMax) return undefined
    for (const key of this.#waiting) {
      this.#waiting.delete(key)
      this.#inFlight.set(key, false)
      return key
    }
    return undefined
  }

  done(key: K): void {
    const isWantedAgain = this.#inFlight.get(key)
    assert(isWantedAgain !== undefined, 'only a key in flight can be done')
    this.#inFlight.delete(key)
    if (isWantedAgain) this.#waiting.add(key)
  }

  pauseUntil(untilMs: number): void {
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, untilMs)
  }
}
