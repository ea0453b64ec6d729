/**
 * Runs an async function on request, but never twice at the same time. All requests that arrive
 * during a run share the next run.
 */
import { defined } from '../assert.ts'

export class CoalescedRuns<T> {
  readonly #run: () => Promise<T>
  #running: Promise<unknown> = Promise.resolve()
  #next: Promise<T> | undefined

  constructor(run: () => Promise<T>) {
    this.#run = run
  }

  /**
   * Schedules a run of the function and resolves with its result. If a run is already in progress,
   * the new run starts after it.
   */
  request(): Promise<T> {
    this.#next ??= this.untilIdle().then(() => {
      this.#running = defined(this.#next, 'a round begins once')
      this.#next = undefined
      return this.#run()
    })
    return this.#next
  }

  async untilIdle(): Promise<void> {
    await this.#running.catch(() => undefined)
  }
}
