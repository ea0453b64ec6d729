/**
 * Limits how long plans hold the main thread, so that a slow plan cannot end the daemon. One step is
 * broken off at a time limit, and several slow steps never run in the same turn of the event loop.
 */
import { setImmediate } from 'node:timers/promises'
import { SECOND_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Runner, Stopwatch } from '../../manager/store/runner.ts'

/** The daemon ends after 30 s without progress. Two steps can follow each other without a timer between. */
const STEP_MS_MAX = 10 * SECOND_MS
/** Once plans have used this much of a turn, the next ones wait. */
const TURN_MS_MAX = 100

export class PlanBudget {
  readonly #watch: Stopwatch
  #turn: { usedMs: number; readonly ended: Promise<void> } | undefined

  constructor(watch: Stopwatch) {
    this.#watch = watch
  }

  /** Runs one step of a plan. Throws SwarmError `resource-exhausted` if it takes too long. */
  async run<T>(runner: Pick<Runner, 'spare'>, work: () => T): Promise<T> {
    while (this.#turn !== undefined && this.#turn.usedMs > TURN_MS_MAX) await this.#turn.ended
    this.#turn ??= { usedMs: 0, ended: this.#endTurn() }
    const startMs = this.#watch.monotonicMs()
    let done: { readonly result: T } | undefined
    try {
      // Code that is broken off skips its `finally` blocks, so `spare` must be outside.
      runner.spare(() =>
        this.#watch.runFor(STEP_MS_MAX, () => {
          done = { result: work() }
        }),
      )
    } finally {
      this.#turn.usedMs += this.#watch.monotonicMs() - startMs
    }
    if (done !== undefined) return done.result
    throw new SwarmError(
      'resource-exhausted',
      'the plan takes too long: plan fewer or smaller services at once',
    )
  }

  async #endTurn(): Promise<void> {
    await setImmediate()
    this.#turn = undefined
  }
}
