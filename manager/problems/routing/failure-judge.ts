/**
 * Decides from the routers' counts which routes fail (docs/failing-sites.md). Every manager counts,
 * and the leader stores its verdict in the service. So all managers list the same problem
 * (`failures.ts`), and a manager that has seen no request yet cannot end it.
 *
 * Requests are judged in periods of 10 s. A period without requests says nothing, so a quiet site is
 * judged more slowly, and silence alone ends a failure only after a day. The leader's probes stand in
 * for missing visitors, but they ask for one page only, so they never speak against the visitors.
 */
import { DAY_MS, MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import { isEqual } from '../../../lib/equal.ts'
import { emptyRouteVerdict, type RouteVerdict } from '../../../proto/gen/control.ts'
import type { RouteFailure, Service } from '../../../proto/gen/objects.ts'
import type { RouteProbe } from '../../../proto/gen/verification.ts'
import { getRouteKey } from '../../../rules/routes/route.ts'
import type { CheckedCount } from '../../model/routes/route-counts.ts'
import { listWatchedRoutes } from '../../model/routes/watched-routes.ts'
import { isolate } from '../../store/runner.ts'
import type { View } from '../../store/view.ts'
import type { ListTime } from '../problem-list.ts'
import { findCause, hasCauseEnded, type Listing } from './failure-causes.ts'

const PERIOD_MS = 10 * SECOND_MS
/** A route fails if `BAD_MIN` of its last `PERIODS` periods were bad, all within `WINDOW_MS`. */
const PERIODS = 6
const BAD_MIN = 5
const WINDOW_MS = 30 * MINUTE_MS
/**
 * A good period has less than half the limit of errors. A route has recovered after this many in a
 * row, or after one if it was deployed again. Just below the limit, it needs `FAIR_MIN` periods.
 */
const GOOD_MIN = 5
const FAIR_MIN = 30
const CALM_MS = MINUTE_MS
const SILENCE_MS = DAY_MS
const VERDICTS_MAX = 20

type Period = { readonly endMs: number; readonly requests: number; readonly errors: number }

/** A tally counts the requests and errors of one route. Its times are from the monotonic clock. */
type Tally = {
  requests: number
  errors: number
  /** The last periods with requests, newest first. */
  periods: readonly Period[]
  /** The end of the last period that was good, and of the last that was not. */
  goodMs: number
  troubledMs: number
  /** The number of periods in a row that were good, and that were at least not bad. */
  goodRun: number
  fairRun: number
  /** The probes of the open period. */
  probes: { requests: number; errors: number }
  hasProbeWorked: boolean
  /** When a probe last failed, and the end of the last period that was good for visitors. */
  probeFailedMs: number
  visitedMs: number
}

export class FailureJudge {
  /** By the service's ID, and then by the route's key. */
  readonly #tallies = new Map<string, Map<string, Tally>>()
  /** When this manager first saw each stored failure, by the service's ID. */
  readonly #seenMs = new Map<string, number>()
  #closedMs: number | undefined

  add(counts: readonly CheckedCount[]): void {
    for (const { serviceId, route, requests, errors } of counts) {
      const tally = this.#getTally(serviceId, route)
      tally.requests += requests
      tally.errors += errors
    }
  }

  addProbes(results: readonly RouteProbe[]): void {
    for (const { serviceId, route, error } of results) {
      const { probes } = this.#getTally(serviceId, route)
      probes.requests += 1
      probes.errors += Number(error !== '')
    }
  }

  #getTally(serviceId: string, route: string): Tally {
    const own = this.#tallies.get(serviceId) ?? new Map<string, Tally>()
    const tally = own.get(route) ?? newTally()
    this.#tallies.set(serviceId, own.set(route, tally))
    return tally
  }

  /** Returns the verdicts that the store lacks. Every manager must call it about once a second. */
  judge(view: View, listing: Listing, time: ListTime): readonly RouteVerdict[] {
    this.#closedMs ??= time.monotonicMs
    const isClosing = time.monotonicMs - this.#closedMs >= PERIOD_MS
    if (isClosing) this.#closedMs = time.monotonicMs
    this.#forget(view)
    const verdicts: RouteVerdict[] = []
    for (const service of view.services.list()) {
      const { id, meta, routeFailure } = service
      if (routeFailure && !this.#seenMs.has(id)) this.#seenMs.set(id, time.monotonicMs)
      // A cause must be noticed to end before the list stops waiting for its consequences.
      if (routeFailure === undefined && !(isClosing && this.#tallies.has(id))) continue
      isolate('services', id, () => {
        const limits = listLimits(view, service)
        if (isClosing) this.#closePeriod(service, limits, time.monotonicMs)
        if (verdicts.length >= VERDICTS_MAX) return
        const failure = this.#findFailure({ view, listing, time }, service, limits)
        if (!isEqual(failure, routeFailure))
          verdicts.push({ ...emptyRouteVerdict, id, version: meta?.version ?? 0, failure })
      })
    }
    return verdicts
  }

  /** After the end of a failure, only new errors may begin another one, also under a new leader. */
  #forget({ services }: View): void {
    for (const id of this.#tallies.keys()) if (!services.get(id)) this.#tallies.delete(id)
    for (const id of this.#seenMs.keys()) {
      if (services.get(id)?.routeFailure !== undefined) continue
      this.#seenMs.delete(id)
      this.#tallies.delete(id)
    }
  }

  #closePeriod(service: Service, limits: ReadonlyMap<string, number>, endMs: number): void {
    const own = this.#tallies.get(service.id)
    for (const [route, tally] of own ?? []) {
      const probes = takeProbes(tally, service, endMs)
      const hasVisitors = tally.requests > 0
      const { requests, errors } = hasVisitors ? tally : probes
      const limit = limits.get(route)
      if (limit === undefined) own?.delete(route)
      if (limit === undefined || requests === 0) continue
      const period = { endMs, requests, errors }
      tally.periods = [period, ...tally.periods].slice(0, PERIODS)
      tally.requests = tally.errors = 0
      const isGood = !isBad(period, limit / 2)
      tally.fairRun = isBad(period, limit) ? 0 : tally.fairRun + 1
      tally.goodRun = isGood ? tally.goodRun + 1 : 0
      if (isGood && hasVisitors) tally.visitedMs = endMs
      tally[isGood ? 'goodMs' : 'troubledMs'] = endMs
    }
  }

  #findFailure(
    { view, listing, time }: { view: View; listing: Listing; time: ListTime },
    service: Service,
    limits: ReadonlyMap<string, number>,
  ): RouteFailure | undefined {
    const { id, routeFailure: stored, trial } = service
    const nowMs = time.monotonicMs
    if (hasCauseEnded(view, listing, service)) return undefined
    const seenMs = this.#seenMs.get(id) ?? nowMs
    const trialMs = trial?.startedClusterMs ?? 0
    const failing = [...limits].flatMap(([route, limit]) => {
      const tally = this.#tallies.get(id)?.get(route) ?? newTally()
      const fails = stored?.routes.includes(route)
        ? !hasRecovered(tally, stored.trialMs === trialMs ? GOOD_MIN : 1, seenMs, nowMs)
        : listBad(tally, limit, nowMs).length >= BAD_MIN && tally.goodRun === 0
      return fails ? { route, tally, limit } : []
    })
    if (failing.length === 0) return undefined
    const routes = failing.map(({ route }) => route).sort()
    if (stored !== undefined) return { ...stored, routes }
    const bad = failing.flatMap(({ tally, limit }) => listBad(tally, limit, nowMs))
    const sum = (key: keyof Period): number => bad.reduce((all, each) => all + each[key], 0)
    const goodMs = Math.max(...failing.map(({ tally }) => tally.goodMs))
    const causeKey = findCause(view, listing, service, time.wallMs - (nowMs - goodMs))
    const failsProbes = failing.some(({ tally }) => nowMs - tally.probeFailedMs <= CALM_MS)
    const [requests, errors] = [sum('requests'), sum('errors')]
    return { routes, requests, errors, causeKey, trialMs, failsProbes }
  }
}

/** Returns the share of errors, in percent, at which each watched route fails. */
function listLimits(view: View, service: Service): ReadonlyMap<string, number> {
  const watched = listWatchedRoutes(view, service)
  return new Map(watched.map(({ route, percent }) => [getRouteKey(route), percent]))
}

/** Ends the period of the probes, and returns those that count. */
function takeProbes(tally: Tally, { routeFailure }: Service, endMs: number): Tally['probes'] {
  const { probes } = tally
  tally.probes = { requests: 0, errors: 0 }
  tally.hasProbeWorked ||= probes.errors < probes.requests
  // Some sites always fail at the probe's path, and serve their visitors all the same.
  const isMisleading = !tally.hasProbeWorked && endMs - tally.visitedMs <= WINDOW_MS
  if (probes.errors > 0 && !isMisleading) tally.probeFailedMs = endMs
  const counts = routeFailure?.failsProbes || endMs - tally.probeFailedMs <= CALM_MS
  return counts && !isMisleading ? probes : { requests: 0, errors: 0 }
}

function isBad({ requests, errors }: Period, percent: number): boolean {
  return 100 * errors >= percent * requests
}

function listBad({ periods }: Tally, percent: number, nowMs: number): readonly Period[] {
  return periods.filter((each) => nowMs - each.endMs <= WINDOW_MS && isBad(each, percent))
}

function hasRecovered(tally: Tally, goodMin: number, seenMs: number, nowMs: number): boolean {
  const calmMs = nowMs - Math.max(seenMs, tally.troubledMs)
  return tally.fairRun >= FAIR_MIN || calmMs >= (tally.goodRun >= goodMin ? CALM_MS : SILENCE_MS)
}

function newTally(): Tally {
  const times = {
    goodMs: -Infinity,
    troubledMs: -Infinity,
    probeFailedMs: -Infinity,
    visitedMs: -Infinity,
  }
  const probing = { probes: { requests: 0, errors: 0 }, hasProbeWorked: false }
  return { requests: 0, errors: 0, periods: [], ...times, ...probing, goodRun: 0, fairRun: 0 }
}
