/**
 * The budget of processor time for requests (docs/contributing/control-loops.md#the-budget-of-a-request).
 * A step that exceeds it is broken off, and a caller must rest after a slow step. The leader runs
 * handlers through it, and `api/server/steps.ts` runs routes through it.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Stopwatch } from './runner.ts'

/** After 3 s, a stalled leader would hand its leadership over. */
export const STEP_MS = 2 * SECOND_MS
/** The daemon ends after 30 s without progress. Two steps can follow each other without a timer between. */
export const STEP_MAX_MS = 10 * SECOND_MS
/** A thread never gets all of the elapsed time, so this share of the budget counts as all of it. */
const USED_UP = 0.8
const SLOW_MS = 20
const BAR_MS = 20 * SECOND_MS
/** A time limit starts a thread, which costs as much as a small write. */
const LIMITED_PER_SECOND = 20
/** In such a flood, the few limits would protect little and slow all requests down. */
const FLOOD_PER_SECOND = 100
/** A usual processor copies a list of this length in less than this time. */
const PROBE = { length: 20_000, usualMs: 25 }

/** Each error of the budget contains this text. */
export const OVER_BUDGET = 'the request takes too long'
const ADVICE = 'ask for fewer or smaller objects at once'

/** Who asks, and for which route or kind of write. */
export type Spender = {
  readonly caller: string
  readonly action: string
  readonly isAdmin: boolean
}

type Debt = { readonly restsUntilMs: number; readonly barredUntilMs: number }

export class WorkBudget {
  readonly watch: Stopwatch
  readonly #debts = new Map<string, Debt>()
  #second = { startMs: 0, counts: new Map<string, number>(), before: new Map<string, number>() }

  constructor(watch: Stopwatch) {
    this.watch = watch
  }

  /** Returns false for an administrator's request amid a flood of quick ones of its kind. */
  needsLimit(spender: Spender): boolean {
    if (!spender.isAdmin || this.findBar(spender) !== undefined) return true
    const nowMs = this.watch.monotonicMs()
    const { startMs, counts } = this.#second
    if (nowMs >= startMs + SECOND_MS) {
      const before = nowMs < startMs + 2 * SECOND_MS ? counts : new Map()
      this.#second = { startMs: nowMs, counts: new Map(), before }
    }
    const count = (this.#second.counts.get(spender.action) ?? 0) + 1
    this.#second.counts.set(spender.action, count)
    const isFlood = (this.#second.before.get(spender.action) ?? 0) > FLOOD_PER_SECOND
    return count <= (isFlood ? 1 : LIMITED_PER_SECOND)
  }

  /**
   * Runs work that changes nothing shared, and so can be broken off and repeated. Throws SwarmError
   * `resource-exhausted` if it takes too long. A request that has written may finish its reply.
   */
  run<T>(spender: Spender, work: () => T, isAfterWrite = false): T {
    const bar = isAfterWrite ? undefined : this.findBar(spender)
    if (bar !== undefined) throw bar
    for (let limitMs = STEP_MS; ;) {
      const startMs = this.watch.cpuMs()
      let done: { readonly result: T } | undefined
      try {
        this.watch.runFor(limitMs, () => {
          done = { result: work() }
        })
      } finally {
        this.charge(spender, this.watch.cpuMs() - startMs)
      }
      if (done !== undefined) return done.result
      const next = this.judge(spender, limitMs, this.watch.cpuMs() - startMs)
      if (next instanceof SwarmError) throw next
      limitMs = next
    }
  }

  /**
   * Takes a step that was broken off. Only elapsed time can do that, so the step may not have had its
   * budget on a busy or slow host. Returns the time limit for one more attempt, or the refusal.
   */
  judge(spender: Spender, limitMs: number, cpuMs: number): number | SwarmError {
    const budgetMs = Math.min(STEP_MAX_MS, STEP_MS * this.#measureSlowness())
    const isUsedUp = cpuMs >= budgetMs * USED_UP
    if (!isUsedUp && limitMs === STEP_MS)
      return Math.min(STEP_MAX_MS, Math.ceil((limitMs * budgetMs) / Math.max(1, cpuMs)))
    if (!isUsedUp) return newRefusal(' on this overloaded host: try again later')
    this.#owe(barKeyOf(spender), { barredUntilMs: this.watch.monotonicMs() + BAR_MS })
    return newBar(BAR_MS)
  }

  /** Lets the caller rest for as long as a slow step has worked, so that others get half of the thread. */
  charge(spender: Spender, cpuMs: number): void {
    if (cpuMs < SLOW_MS) return
    this.#owe(restKeyOf(spender), { restsUntilMs: this.watch.monotonicMs() + cpuMs })
  }

  /** Returns how long the spender's next step must wait. */
  getRestMs(spender: Spender): number {
    const debt = this.#debts.size === 0 ? undefined : this.#debts.get(restKeyOf(spender))
    return debt === undefined ? 0 : Math.max(0, debt.restsUntilMs - this.watch.monotonicMs())
  }

  /** Returns the refusal if a request of this caller and kind has just been broken off. */
  findBar(spender: Spender): SwarmError | undefined {
    const debt = this.#debts.size === 0 ? undefined : this.#debts.get(barKeyOf(spender))
    const leftMs = debt === undefined ? 0 : debt.barredUntilMs - this.watch.monotonicMs()
    return leftMs > 0 ? newBar(leftMs) : undefined
  }

  #owe(key: string, debt: Partial<Debt>): void {
    const nowMs = this.watch.monotonicMs()
    for (const [each, { restsUntilMs, barredUntilMs }] of this.#debts)
      if (Math.max(restsUntilMs, barredUntilMs) < nowMs) this.#debts.delete(each)
    this.#debts.set(key, { restsUntilMs: 0, barredUntilMs: 0, ...this.#debts.get(key), ...debt })
  }

  /** Returns how many times slower than usual this processor is, as in an emulator. */
  #measureSlowness(): number {
    const list = Array.from({ length: PROBE.length }, (_, at) => ({ at, name: `n${at}` }))
    const measure = (): number => {
      const startMs = this.watch.cpuMs()
      JSON.parse(JSON.stringify(list))
      return this.watch.cpuMs() - startMs
    }
    return Math.max(1, Math.min(measure(), measure()) / PROBE.usualMs)
  }
}

/** Returns the refusal of a request whose steps together have used too much processor time. */
export function newTooLong(): SwarmError {
  return newRefusal(`: ${ADVICE}`)
}

function newBar(leftMs: number): SwarmError {
  const seconds = Math.ceil(leftMs / SECOND_MS)
  return newRefusal(
    `, or the last of its kind from this caller did: wait ${seconds} s, and ${ADVICE}`,
  )
}

function newRefusal(rest: string): SwarmError {
  return new SwarmError('resource-exhausted', `${OVER_BUDGET}${rest}`)
}

function barKeyOf({ caller, action }: Spender): string {
  return `${caller} ${action}`
}

/** All users of a node's socket are one caller, so only their requests of the same kind wait. */
function restKeyOf(spender: Spender): string {
  return spender.isAdmin ? barKeyOf(spender) : spender.caller
}
