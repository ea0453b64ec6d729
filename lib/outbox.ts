/**
 * Outbox: a queue for the effects (actions such as sending a message) that a state machine
 * requests. The I/O code takes a batch with `ready()`, carries it out, and acknowledges it with
 * `advance()`. It gets the next batch only after that, so effects are carried out in order.
 */
import { assert } from './assert.ts'

export class Outbox<T> {
  #waiting: T[] = []
  /** The batch of effects that `ready` last returned. `advance` clears this field. */
  #inFlight: readonly T[] | undefined

  push(effect: T): void {
    this.#waiting.push(effect)
  }

  /**
   * Returns the next batch: all effects (requested actions) added since the previous batch, in
   * order. Returns undefined if there are none, or if the previous batch has not been acknowledged
   * with `advance`.
   */
  ready(): readonly T[] | undefined {
    if (this.#inFlight !== undefined || this.#waiting.length === 0) return undefined
    this.#inFlight = this.#waiting
    this.#waiting = []
    return this.#inFlight
  }

  /**
   * Acknowledges that the caller has carried out, or at least started, every action in `batch`.
   * `ready` does not return the next batch until this is called.
   */
  advance(batch: readonly T[]): void {
    assert(batch === this.#inFlight, 'only the batch that was given can be done')
    this.#inFlight = undefined
  }
}
