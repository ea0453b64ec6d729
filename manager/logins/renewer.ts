/**
 * LoginRenewer is the state machine that has the leader run the credential helpers of logins
 * (docs/registries.md). Helpers do not tell when a token expires, so each runs at an interval.
 * `node/logins/renewer-shell.ts` runs them and sends the writes.
 *
 * The schedule is kept in memory, on the monotonic clock. A new leader runs every helper at once,
 * so a missing helper is reported while the last token is still valid. A result is written only if
 * it differs from what is stored, and a lost write is made up for by the next run.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import { isEqual } from '../../lib/equal.ts'
import type { LoginCredentials, LoginRenew, RegistryLogin } from '../../proto/gen/logins.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'

/** One run of a helper. The caller passes it to `ended`, and then to `finish`. */
export type Renewal = { readonly login: RegistryLogin }

export type RenewalResult =
  | { readonly kind: 'renewed'; readonly credentials: LoginCredentials }
  | { readonly kind: 'failed'; readonly error: string }

type Plan = {
  readonly generation: number
  readonly dueMs: number
  /** The number of renewals in a row that have failed. */
  readonly failures: number
  readonly running?: { readonly renewal: Renewal; readonly hasFailed: boolean }
}

/** The delay after the first failure. It doubles up to the login's interval or `RETRY_MAX_MS`. */
const RETRY_MS = 5 * SECOND_MS
const RETRY_MAX_MS = 240 * SECOND_MS
const RUNNING_MAX = 4

export class LoginRenewer {
  readonly #plans = new Map<string, Plan>()
  readonly #running = new Set<Renewal>()

  /** Returns the renewals to start. */
  tick(view: View, isLeading: boolean, nowMs: number): readonly Renewal[] {
    for (const [id, { generation }] of this.#plans)
      if (!isLeading || view.logins.get(id)?.generation !== generation) this.#plans.delete(id)
    if (!isLeading) return []
    const dueMsOf = ({ id }: RegistryLogin): number => this.#plans.get(id)?.dueMs ?? 0
    const due = [...view.logins.by('renewed', 'renewed')]
      .filter((login) => isolate('logins', login.id, () => dueMsOf(login) <= nowMs))
      .sort((left, right) => dueMsOf(left) - dueMsOf(right))
    return due.slice(0, RUNNING_MAX - this.#running.size).map((login) => {
      const { id, generation } = login
      const running = { renewal: { login }, hasFailed: false }
      const failures = this.#plans.get(id)?.failures ?? 0
      this.#plans.set(id, { generation, failures, dueMs: Number.POSITIVE_INFINITY, running })
      this.#running.add(running.renewal)
      return running.renewal
    })
  }

  /** Takes the result of a helper, and returns the write that it needs, if any. */
  ended(renewal: Renewal, result: RenewalResult): LoginRenew | undefined {
    const { id, generation, credentials, error } = renewal.login
    const plan = this.#plans.get(id)
    if (plan?.running?.renewal !== renewal) return undefined
    if (result.kind === 'renewed') {
      const isStored = error === '' && isEqual(result.credentials, credentials)
      return isStored ? undefined : { id, generation, credentials: result.credentials, error: '' }
    }
    this.#plans.set(id, { ...plan, running: { renewal, hasFailed: true } })
    // One failure is no problem yet, because the stored token outlives the retry.
    if (plan.failures === 0 || result.error === error) return undefined
    return { id, generation, credentials: undefined, error: result.error }
  }

  /** Plans the next renewal. `isStored` is false if the write that `ended` returned has failed. */
  finish(renewal: Renewal, isStored: boolean, nowMs: number): void {
    this.#running.delete(renewal)
    const { id, generation, spec } = renewal.login
    const plan = this.#plans.get(id)
    if (plan?.running?.renewal !== renewal) return
    const isDone = isStored && !plan.running.hasFailed
    const everyMs = spec?.renewEveryMs ?? 0
    const retryMs = Math.min(RETRY_MS * 2 ** plan.failures, RETRY_MAX_MS, everyMs)
    const failures = isDone ? 0 : plan.failures + 1
    this.#plans.set(id, { generation, failures, dueMs: nowMs + (isDone ? everyMs : retryMs) })
  }
}
