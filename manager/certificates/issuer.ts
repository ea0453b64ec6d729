/**
 * Issuer is the state machine that gets and renews certificates while its manager leads. It runs
 * the steps of `steps.ts`, a few hosts at a time. It remembers what is under way, what waits, and
 * which calls it need not repeat. A new leader can do without all of that.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import type { Random } from '../../lib/random.ts'
import type { RoutingChange } from '../../proto/gen/routes.ts'
import { listOrderingTokens } from '../model/routes/order-shares.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import type { Call, Result, Step } from './calls.ts'
import { listWork, type Work } from './steps.ts'

/** The caller reports a call's result to `answer`, and the end of a write to `written`. */
export type IssuerEffect =
  | { readonly kind: 'call'; readonly key: string; readonly call: Call }
  | { readonly kind: 'write'; readonly key: string; readonly change: RoutingChange }

/** A step with the tokens whose share it counts for. */
type Running = { readonly step: Step; readonly tokenIds: readonly string[] }

const RUNNING_MAX = 8
const REFUSED_WRITE_MS = SECOND_MS

export class Issuer {
  readonly #random: Random
  readonly #leadingMs: number
  readonly #running = new Map<string, Running>()
  readonly #waitingUntilMs = new Map<string, number>()
  /** The kinds of calls that have succeeded since the key's order began. */
  readonly #made = new Map<string, Set<Call['kind']>>()
  /** Sorted by the time at which it is due. Undefined if the store has changed since. */
  #work: readonly Work[] | undefined

  constructor(random: Random, wallMs: number) {
    this.#random = random
    this.#leadingMs = wallMs
  }

  /** Notes that services, certificates or settings have changed. */
  invalidate(): void {
    this.#work = undefined
  }

  /** Begins the work that is due. */
  tick(view: View, wallMs: number): readonly IssuerEffect[] {
    for (const [key, untilMs] of this.#waitingUntilMs)
      if (untilMs <= wallMs) this.#waitingUntilMs.delete(key)
    this.#work ??= listWork(view, wallMs).toSorted((left, right) => left.dueMs - right.dueMs)
    const effects: IssuerEffect[] = []
    for (const { key, certificate, dueMs, begin } of this.#work) {
      if (dueMs > wallMs || this.#running.size >= RUNNING_MAX) break
      if (this.#running.has(key) || this.#waitingUntilMs.has(key)) continue
      const tokenIds = listOrderingTokens(view, certificate.name)
      if (tokenIds.some((id) => this.#hasItsShare(id))) continue
      if (certificate.order === undefined) this.#made.delete(key)
      const attempt = {
        view,
        certificate,
        wallMs,
        leadingMs: this.#leadingMs,
        made: new Set(this.#made.get(key)),
        random: this.#random,
      }
      const step = isolate('certificates', certificate.id || certificate.name, () => begin(attempt))
      if (step !== undefined) effects.push(...this.#run(key, { step, tokenIds }))
    }
    return effects
  }

  answer(key: string, result: Result, wallMs: number): readonly IssuerEffect[] {
    const { step, tokenIds = [] } = this.#running.get(key) ?? {}
    if (step?.kind !== 'call') return []
    if (result.kind !== 'failed')
      this.#made.set(key, new Set(this.#made.get(key)).add(step.call.kind))
    return this.#run(key, { step: step.next(result, wallMs), tokenIds })
  }

  /** A write is refused if a user has changed the object since. Its step is then planned again. */
  written(key: string, isStored: boolean, wallMs: number): void {
    this.#running.delete(key)
    this.#work = undefined
    if (!isStored) this.#waitingUntilMs.set(key, wallMs + REFUSED_WRITE_MS)
  }

  /** A token gets half of the places that others leave, because its hosts may answer slowly. */
  #hasItsShare(tokenId: string): boolean {
    const own = [...this.#running.values()].filter(({ tokenIds }) => tokenIds.includes(tokenId))
    return own.length >= (RUNNING_MAX - (this.#running.size - own.length)) / 2
  }

  #run(key: string, running: Running): readonly IssuerEffect[] {
    const { step } = running
    if (step.kind === 'wait') {
      this.#running.delete(key)
      this.#waitingUntilMs.set(key, step.untilMs)
      return []
    }
    this.#running.set(key, running)
    if (step.kind === 'call') return [{ kind: 'call', key, call: step.call }]
    return [{ kind: 'write', key, change: step.change }]
  }
}
