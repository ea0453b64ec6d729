/**
 * Judges the canaries that are promoted automatically, by the routers' counts (docs/canaries.md).
 * The counts are not replicated. Every manager keeps its own, so a new leader carries on with what
 * it has seen. Only the leader's verdicts are written (`requests/canary.ts`).
 *
 * A canary is compared with the stable version, because a fixed limit would blame it for errors that
 * both have. If both are equally good, each error is the canary's with a probability that equals its
 * share of the requests. The canary is bad if chance can hardly explain how many of them it has.
 */
import { type CanaryVerdict, emptyCanaryVerdict } from '../../../proto/gen/control.ts'
import type { Canary, CanarySettings } from '../../../proto/gen/objects.ts'
import { isolate } from '../../store/runner.ts'
import type { View } from '../../store/view.ts'
import { getBinomialTail } from './binomial.ts'
import type { Version } from './canary.ts'
import type { CheckedCount } from './route-counts.ts'
import { listRoutedServices } from './routes.ts'

const ERRORS_MIN = 5
const SIGNIFICANCE = 0.001
/** A canary whose error rate is higher by more than this is not promoted, even without proof. */
const EXCESS_MAX = 0.005

type Tally = { requests: number; errors: number }

type Observation = Readonly<Record<Version, Tally>> & {
  readonly specVersion: number
  readonly percent: number
  /** When this manager first saw the canary serve that share, on its monotonic clock. */
  readonly sinceMs: number
}

export class CanaryJudge {
  #observations = new Map<string, Observation>()

  /** Adds a router's report. Requests that no task answered say nothing about either version. */
  add(counts: readonly CheckedCount[]): void {
    for (const { serviceId, version, hasTask, requests, errors } of counts) {
      const tally = hasTask ? this.#observations.get(serviceId)?.[version] : undefined
      if (tally === undefined) continue
      tally.requests += requests
      tally.errors += errors
    }
  }

  /** Returns the verdicts that the store lacks. Every manager must call it about once a second. */
  judge(view: View, nowMs: number): readonly CanaryVerdict[] {
    const known = this.#observations
    this.#observations = new Map()
    const verdicts: CanaryVerdict[] = []
    for (const { id, canary } of listRoutedServices(view)) {
      const seen = canary && isolate('services', id, () => observe(canary, known.get(id), nowMs))
      if (canary === undefined || seen === undefined) continue
      this.#observations.set(id, seen)
      const { settings, specVersion } = canary
      if (settings?.isAutomatic !== true || canary.failure !== '') continue
      const verdict = { ...emptyCanaryVerdict, id, specVersion, settings }
      const failure = findFailure(seen)
      if (failure !== undefined) verdicts.push({ ...verdict, failure })
      else if (canary.isReady && nowMs - seen.sinceMs >= settings.observeMs) {
        const awaited = findAwaited(seen, settings)
        if (awaited === '' || awaited !== canary.awaited) verdicts.push({ ...verdict, awaited })
      }
    }
    return verdicts
  }
}

/**
 * Counting begins when the canary serves a new share. Counts from the time of a smaller share would
 * blame it for the errors that both versions have later.
 */
function observe(
  { specVersion, isReady, servingPercent: percent }: Canary,
  known: Observation | undefined,
  nowMs: number,
): Observation | undefined {
  if (known?.specVersion === specVersion && known.percent === percent) return known
  if (!isReady && percent === 0) return undefined
  const newTally = (): Tally => ({ requests: 0, errors: 0 })
  return { specVersion, percent, sinceMs: nowMs, stable: newTally(), canary: newTally() }
}

function findFailure({ stable, canary }: Observation): string | undefined {
  if (canary.errors < ERRORS_MIN) return undefined
  const share = canary.requests / (canary.requests + stable.requests)
  const chance = getBinomialTail(canary.errors, canary.errors + stable.errors, share)
  if (chance >= SIGNIFICANCE) return undefined
  return `the canary failed ${canary.errors} of ${canary.requests} requests, and the old version ${stable.errors} of ${stable.requests}`
}

/** Returns what a promotion still needs, or '' if it needs nothing. */
function findAwaited({ stable, canary }: Observation, { requests }: CanarySettings): string {
  if (canary.requests < requests) return `more requests: it has had fewer than ${requests}`
  if (stable.requests < requests)
    return `more requests: the old version has had fewer than ${requests}`
  const excess = canary.errors / canary.requests - stable.errors / stable.requests
  return excess > EXCESS_MAX ? 'more requests: it has more errors, which may still be chance' : ''
}
