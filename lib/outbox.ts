/**
 * Outbox: a queue for the effects (actions such as sending a message) that a state machine
 * requests. The I/O code takes a batch with `ready()`, carries it out, and acknowledges it with
 * `advance()`. It gets the next batch only after that, so effects are carried out in order.
 */
import { assert } from './assert.ts'

export class Outbox<T> {
  #waiting: T[] = []
  /**
   * The batch that `ready` returned last, if the caller has not confirmed it with `advance` yet.
   * Otherwise undefined.
   */
  #given: readonly T[] | undefined

  push(effect: T): void {
    this.#waiting.push(effect)
  }

  /**
   * Returns the next batch: all effects (requested actions) that were added since the last one, in
   * order. Returns undefined if there are none, or if the last batch was not confirmed with
   * `advance` yet.
   */
  ready(): readonly T[] | undefined {
    if (this.#given !== undefined || this.#waiting.length === 0) return undefined
    this.#given = this.#waiting
    this.#waiting = []
    return this.#given
  }

  /**
   * Confirms that the caller has carried out all requested actions in `batch`, or has at least
   * started them. Only then does `ready` return the next batch.
   */
  advance(batch: readonly T[]): void {
    assert(batch === this.#given, 'only the batch that was given can be done')
    this.#given = undefined
  }
}
