/**
 * Chooses the routes that the leader probes, and finds those that answer with errors while a
 * deployment is verified (docs/failed-deployments.md). It uses the probes and the routers' counts.
 * `node/usage/route-prober.ts` sends the probes. Times are from the monotonic clock, unless named.
 */

import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { isEqual } from '../../lib/equal.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { Route } from '../../proto/gen/routes.ts'
import type {
  RouteProbe,
  RouteTrouble,
  RouteTroubles,
  Verification,
} from '../../proto/gen/verification.ts'
import { getRouteKey } from '../../rules/routes/route.ts'
import { limitText } from '../model/following/state.ts'
import { listServices, type Subject } from '../model/history/verification.ts'
import type { CheckedCount } from '../model/routes/route-counts.ts'
import { listRoutedServices } from '../model/routes/routes.ts'
import { findProbePath, listWatchedRoutes } from '../model/routes/watched-routes.ts'
import { getState } from '../model/task.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'

/** The time between two probes of a route: during a deployment, after an error, and otherwise. */
const EVERY_MS = { deployed: 2 * SECOND_MS, failing: 10 * SECOND_MS, calm: MINUTE_MS } as const
/** In a large swarm, the time between two calm probes grows by this much with each route. */
const CALM_PER_ROUTE_MS = 300
export const PROBES_MAX = 50
/** After an error, this many probes in a row must succeed. */
const GOOD_MIN = 3
/** The visitors' requests are judged over this time, and a single error says nothing. */
const WINDOW_MS = 10 * SECOND_MS
const ERRORS_MIN = 3
/** A probe that is older says nothing about the present. */
const STALE_MS = 30 * SECOND_MS
/** The clocks of two managers differ a little. */
const SKEW_MS = 2 * SECOND_MS
const TROUBLES_MAX = 10
const PAGES_MAX = 100

type Time = { readonly monotonicMs: number; readonly wallMs: number }
type Sample = { readonly atMs: number; requests: number; errors: number }

type Memory = {
  sentMs: number
  isProbing: boolean
  answeredMs: number
  /** The last error of a probe, until enough probes have succeeded. */
  error: string
  goodRun: number
  /** The path at which a probe has found a page, or ''. */
  pagePath: string
  /** Since when all probes have failed, and since when visitors have got too many errors. */
  probesFailWallMs: number | undefined
  visitsFailWallMs: number | undefined
  /** When a visitor last got a good answer. */
  servedWallMs: number
  samples: Sample[]
}

export class RouteWatch {
  /** By the service's ID and the route's key. */
  readonly #memories = new Map<string, Memory>()
  #leadingSinceMs: number | undefined

  add(counts: readonly CheckedCount[], { monotonicMs, wallMs }: Time): void {
    for (const { serviceId, route, requests, errors } of counts) {
      const memory = this.#memories.get(keyOf(serviceId, route))
      if (memory === undefined) continue
      if (errors < requests) memory.servedWallMs = wallMs
      const last = memory.samples.at(-1)
      if (last === undefined || monotonicMs - last.atMs >= SECOND_MS)
        memory.samples.push({ atMs: monotonicMs, requests, errors })
      else Object.assign(last, { requests: last.requests + requests, errors: last.errors + errors })
    }
  }

  /** Returns the probes to send now. The caller passes each list to `probed` when it has ended. */
  planProbes(view: View, nowMs: number): readonly RouteProbe[] {
    const deployed = listVerifiedServices(view)
    const calmMs = Math.max(EVERY_MS.calm, this.#memories.size * CALM_PER_ROUTE_MS)
    const due = this.#list(view).flatMap(({ service, route, memory }) => {
      const path = findProbePath(route)
      const isDeployed = deployed.has(service.id)
      const isFailing = memory.error !== '' || service.routeFailure?.failsProbes === true
      const everyMs = isDeployed ? EVERY_MS.deployed : isFailing ? EVERY_MS.failing : calmMs
      if (path === undefined || memory.isProbing || nowMs - memory.sentMs < everyMs) return []
      // A service without a running task has a problem of its own, or is only starting.
      if (!hasRunningTask(view, service)) return []
      const probe = {
        serviceId: service.id,
        route: getRouteKey(route),
        path,
        error: '',
        isMissing: false,
      }
      return { probe, memory, isDeployed }
    })
    due.sort((a, b) => +b.isDeployed - +a.isDeployed || a.memory.sentMs - b.memory.sentMs || 0)
    return due.slice(0, PROBES_MAX).map(({ probe, memory }) => {
      Object.assign(memory, { sentMs: nowMs, isProbing: true })
      return probe
    })
  }

  /** Returns the results that count for the alarm. A verification reports its errors itself. */
  probed(
    view: View,
    probes: { readonly sent: readonly RouteProbe[]; readonly results: readonly RouteProbe[] },
    { monotonicMs, wallMs }: Time,
  ): readonly RouteProbe[] {
    const deployed = listVerifiedServices(view)
    const results = new Map(probes.results.map((each) => [keyOf(each.serviceId, each.route), each]))
    return probes.sent.flatMap(({ serviceId, route }) => {
      const memory = this.#memories.get(keyOf(serviceId, route))
      const result = results.get(keyOf(serviceId, route))
      const service = view.services.get(serviceId)
      if (memory !== undefined) memory.isProbing = false
      if (memory === undefined || result === undefined || service === undefined) return []
      // A new leader knows only from the store that the route has been failing.
      const isKnown = memory.answeredMs < 0 && service.routeFailure?.routes.includes(route)
      memory.answeredMs = monotonicMs
      const verification = deployed.get(serviceId)
      const isDeployed = verification !== undefined
      if (verification?.pages.includes(`${route} ${result.path}`)) memory.pagePath = result.path
      const error =
        result.error || findLostPage(memory, result, verification?.change === 'deployment')
      memory.goodRun = error === '' ? memory.goodRun + 1 : 0
      memory.probesFailWallMs =
        error === '' ? undefined : (memory.probesFailWallMs ?? (isKnown ? 0 : wallMs))
      if (error !== '' || memory.goodRun >= GOOD_MIN) memory.error = limitText(error)
      return isDeployed && result.error !== '' ? [] : [result]
    })
  }

  /** Returns the findings that the store lacks. It must be called about once a second. */
  judge(view: View, isLeading: boolean, time: Time): readonly RouteTroubles[] {
    const nowMs = time.monotonicMs
    this.#leadingSinceMs = isLeading ? (this.#leadingSinceMs ?? nowMs) : undefined
    for (const { memory, percent } of this.#list(view)) {
      memory.samples = memory.samples.filter(({ atMs }) => nowMs - atMs < WINDOW_MS)
      const { requests, errors } = sum(memory.samples)
      const fails = errors >= ERRORS_MIN && 100 * errors >= percent * requests
      memory.visitsFailWallMs = fails ? (memory.visitsFailWallMs ?? time.wallMs) : undefined
    }
    if (this.#leadingSinceMs === undefined) return []
    const isNew = nowMs - this.#leadingSinceMs < STALE_MS
    return listVerified(view).flatMap(({ subject, verification }) => {
      const routes = listServices(view, subject).flatMap((service) =>
        listWatchedRoutes(view, service).map(({ route }) => {
          const key = getRouteKey(route)
          return { key, serviceId: service.id, memory: this.#memories.get(keyOf(service.id, key)) }
        }),
      )
      const troubles = routes
        .flatMap(({ key, serviceId, memory }) => {
          const stored = verification.troubles.find((each) => each.route === key)
          const found = memory && findTrouble(memory, verification, nowMs)
          if (found) return stored ?? { ...found, serviceId, route: key }
          // A new leader must see the route work before it ends what its predecessor has found.
          return (isNew && (memory?.goodRun ?? 0) < GOOD_MIN && stored) || []
        })
        .slice(0, TROUBLES_MAX)
      const seen = routes.flatMap(({ key, memory }) =>
        memory?.pagePath ? `${key} ${memory.pagePath}` : [],
      )
      const pages = [...new Set([...verification.pages, ...seen])].slice(0, PAGES_MAX)
      const isStored = isEqual([troubles, pages], [verification.troubles, verification.pages])
      return isStored ? [] : [{ subjectId: subject.id, troubles, pages }]
    })
  }

  /** Lists the watched routes, and forgets all others. */
  #list(view: View): readonly Watched[] {
    const known = new Map(this.#memories)
    this.#memories.clear()
    return [...listRoutedServices(view)].flatMap((service) =>
      (isolate('services', service.id, () => listWatchedRoutes(view, service)) ?? []).map(
        ({ route, percent }) => {
          const key = keyOf(service.id, getRouteKey(route))
          const memory = known.get(key) ?? newMemory()
          this.#memories.set(key, memory)
          return { service, route, percent, memory }
        },
      ),
    )
  }
}

type Watched = {
  readonly service: Service
  readonly route: Route
  readonly percent: number
  readonly memory: Memory
}

/** Many APIs have no home page, so a 404 is an error only if a deployment has brought it. */
function findLostPage(memory: Memory, { path, isMissing }: RouteProbe, counts: boolean): string {
  if (isMissing && counts && memory.pagePath === path)
    return `GET ${path} got the status 404, and found a page before`
  memory.pagePath = isMissing ? '' : path
  return ''
}

function findTrouble(
  memory: Memory,
  { blamedFromWallMs }: Verification,
  nowMs: number,
): Omit<RouteTrouble, 'serviceId' | 'route'> | undefined {
  const { probesFailWallMs, visitsFailWallMs, error } = memory
  const isOld = (wallMs = Infinity): boolean => wallMs < blamedFromWallMs - SKEW_MS
  if (visitsFailWallMs !== undefined) {
    const { requests, errors } = sum(memory.samples)
    const symptom = `${errors} of ${requests} requests got a status of 500 or more, or no answer`
    return { symptom, isOld: isOld(visitsFailWallMs), sinceClusterMs: 0 }
  }
  // Some sites always fail at the probe's path, and serve their visitors all the same.
  const isMisleading = isOld(probesFailWallMs) && memory.servedWallMs > (probesFailWallMs ?? 0)
  if (error === '' || isMisleading || nowMs - memory.answeredMs > STALE_MS) return undefined
  return { symptom: error, isOld: isOld(probesFailWallMs), sinceClusterMs: 0 }
}

/** Returns the open verifications that watch routes. */
function listVerified(view: View): readonly { subject: Subject; verification: Verification }[] {
  return [...view.stacks.list(), ...view.services.by('verified', 'open')].flatMap((subject) => {
    const { verification } = subject
    const isWatching = verification?.state === 'open' && !verification.awaitsData
    return isWatching && verification.watchMs > 0 ? [{ subject, verification }] : []
  })
}

/** Returns those verifications by the IDs of the services whose routes they watch. */
function listVerifiedServices(view: View): ReadonlyMap<string, Verification> {
  return new Map(
    listVerified(view).flatMap(({ subject, verification }) =>
      listServices(view, subject).map(({ id }) => [id, verification]),
    ),
  )
}

function hasRunningTask(view: View, { id }: Service): boolean {
  return [...view.tasks.by('service', id)].some(
    (task) => task.desiredState === 'running' && getState(task) === 'running',
  )
}

function sum(samples: readonly Sample[]): Omit<Sample, 'atMs'> {
  const total = (key: keyof Sample): number => samples.reduce((all, each) => all + each[key], 0)
  return { requests: total('requests'), errors: total('errors') }
}

function keyOf(serviceId: string, route: string): string {
  return `${serviceId} ${route}`
}

function newMemory(): Memory {
  return {
    sentMs: -Infinity,
    isProbing: false,
    answeredMs: -Infinity,
    error: '',
    goodRun: 0,
    pagePath: '',
    probesFailWallMs: undefined,
    visitsFailWallMs: undefined,
    servedWallMs: 0,
    samples: [],
  }
}
