/**
 * Counts the requests of each route and version, for the metrics and the dashboard. Each manager
 * has its own counts, which begin when its daemon starts. `node/usage/route-collector.ts` gets them
 * from the routers. All times are in milliseconds on a monotonic clock.
 */
import { SECOND_MS } from '../lib/clock.ts'
import type { Version } from '../manager/model/routes/canary.ts'
import { type CheckedCount, listRouteKeys } from '../manager/model/routes/route-counts.ts'
import type { View } from '../manager/store/view.ts'

/** The rates are means over this time. */
const RECENT_MS: number = 30 * SECOND_MS
const STEP_MS = 2 * SECOND_MS
export const SERIES_MAX = 20_000

export type Requests = {
  readonly requests: number
  readonly errors: number
  /** The sum over all requests of the time until the response began. */
  readonly latencySumMs: number
}

export type RouteFigures = {
  readonly serviceId: string
  /** The route's key, such as `shop.example.com/api`. */
  readonly route: string
  /** The requests that a router answers itself count as stable. */
  readonly version: Version
  readonly total: Requests
  readonly recent: {
    readonly requestsPerSecond: number
    readonly errorsPerSecond: number
    /** The mean time until a response began. Undefined without requests. */
    readonly latencyMs: number | undefined
  }
}

type Series = Pick<RouteFigures, 'serviceId' | 'route' | 'version'> & {
  total: Requests
  /** When the present run of requests began. */
  sinceMs: number
  /** The recent requests, by the start of the step in which they were reported. */
  readonly steps: Map<number, Requests>
}

const NONE: Requests = { requests: 0, errors: 0, latencySumMs: 0 }

export class RouteUsageBook {
  readonly #series = new Map<string, Series>()

  add(counts: readonly CheckedCount[], nowMs: number): void {
    const stepMs = nowMs - (nowMs % STEP_MS)
    for (const { serviceId, route, version, requests, errors, latencyMs, periodMs } of counts) {
      const key = `${serviceId} ${version} ${route}`
      let series = this.#series.get(key)
      if (series === undefined) {
        if (this.#series.size >= SERIES_MAX) continue
        series = { serviceId, route, version, total: NONE, sinceMs: 0, steps: new Map() }
        this.#series.set(key, series)
      }
      dropOldSteps(series, nowMs)
      if (series.steps.size === 0) series.sinceMs = nowMs - periodMs
      const added = { requests, errors, latencySumMs: requests * latencyMs }
      series.total = sum(series.total, added)
      series.steps.set(stepMs, sum(series.steps.get(stepMs) ?? NONE, added))
    }
  }

  /** Forgets the routes that no longer exist. */
  prune(view: View): void {
    for (const [serviceId, own] of Map.groupBy(this.#series, ([, each]) => each.serviceId)) {
      const routes = listRouteKeys(view, serviceId)
      for (const [key, { route }] of own) if (!routes.has(route)) this.#series.delete(key)
    }
  }

  /** Returns the figures of each route and version that has had requests. */
  list(nowMs: number): readonly RouteFigures[] {
    return [...this.#series.values()].map((series) => {
      dropOldSteps(series, nowMs)
      const { serviceId, route, version, total, sinceMs, steps } = series
      const { requests, errors, latencySumMs } = [...steps.values()].reduce(sum, NONE)
      const seconds = Math.min(RECENT_MS, nowMs - sinceMs) / SECOND_MS
      const recent = {
        requestsPerSecond: requests / seconds,
        errorsPerSecond: errors / seconds,
        latencyMs: requests === 0 ? undefined : latencySumMs / requests,
      }
      return { serviceId, route, version, total, recent }
    })
  }
}

function dropOldSteps({ steps }: Series, nowMs: number): void {
  for (const stepMs of steps.keys()) {
    if (nowMs - stepMs < RECENT_MS) return
    steps.delete(stepMs)
  }
}

function sum(left: Requests, right: Requests): Requests {
  return {
    requests: left.requests + right.requests,
    errors: left.errors + right.errors,
    latencySumMs: left.latencySumMs + right.latencySumMs,
  }
}
