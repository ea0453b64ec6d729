/**
 * Reads what a router reports about its requests. Any node can be a router, so a report counts only
 * for routes and tasks that exist, and only up to numbers that a router can reach.
 */
import { MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import type { RouteUsage } from '../../../proto/gen/routes.ts'
import { getRouteKey } from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { getVersion, type Version } from './canary.ts'
import { listRoutes } from './routes.ts'

export const COUNTS_MAX = 50_000
/** The requests that one report can hold in all. */
export const REQUESTS_MAX = 10_000_000
const LATENCY_MAX_MS = 10 * MINUTE_MS
const PERIOD_MIN_MS = SECOND_MS

export type CheckedCount = {
  readonly serviceId: string
  readonly route: string
  readonly version: Version
  /** False for requests that the router answered itself, and for those of a deleted task. */
  readonly hasTask: boolean
  readonly requests: number
  readonly errors: number
  /** The mean time until a response began. */
  readonly latencyMs: number
  readonly periodMs: number
}

export function listCheckedCounts(view: View, usage: RouteUsage): readonly CheckedCount[] {
  const periodMs = Math.max(PERIOD_MIN_MS, usage.periodMs)
  const keys = new Map<string, ReadonlySet<string>>()
  const checked: CheckedCount[] = []
  let left = REQUESTS_MAX
  for (const count of usage.counts.slice(0, COUNTS_MAX)) {
    const { serviceId, route } = count
    const routes = keys.getOrInsertComputed(serviceId, () => listRouteKeys(view, serviceId))
    const task = view.tasks.get(count.taskId)
    const requests = Math.min(count.requests, left)
    if (requests === 0 || !routes.has(route) || (task && task.serviceId !== serviceId)) continue
    left -= requests
    checked.push({
      serviceId,
      route,
      version: getVersion(task),
      hasTask: task !== undefined,
      requests,
      errors: Math.min(count.errors, requests),
      latencyMs: Math.min(count.latencyMs, LATENCY_MAX_MS),
      periodMs,
    })
  }
  return checked
}

export function listRouteKeys(view: View, serviceId: string): ReadonlySet<string> {
  return new Set(listRoutes(view, view.services.get(serviceId)?.spec).map(getRouteKey))
}
