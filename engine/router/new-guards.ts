/**
 * Makes a new guard count before the reload that brings it. A deployment may add both a page and its
 * password, and its tasks reach the worker at once. So entries of the live map name the requests that
 * the guard covers. Those wait for the next worker, which checks them.
 */
import type { Route } from '../../proto/gen/routes.ts'
import type { Site } from '../../rules/routes/entrances.ts'
import { hasGuard } from '../../rules/routes/guards.ts'
import { listOpenings } from '../../rules/routes/openings.ts'
import { UPDATE_HOLD_MS } from '../../rules/routes/route.ts'
import type { PlannedRoute, RoutePlan } from './route-plan.ts'
import { HOLD_MS } from './script.ts'
import { LIVE_MAP } from './servers.ts'

/** The value of the live map's entries for waiting requests. A key is a backend and a path, in lower case. */
export const WAITS = 'waits'
/** Takes the place of the path if there is none, or if a task could read it in several ways. */
export const ANY_PATH = '?'

/** Each change of a task asks again, and a comparison can be slow. */
const compared: WeakMap<RoutePlan, WeakMap<RoutePlan, readonly string[]>> = new WeakMap()

/**
 * Returns HAProxy's condition for a request that must wait. `backend` names the variable with its
 * backend, and `path` has the arguments with which the converter `concat` appends its path.
 */
export function formatWaits(backend: string, path: string): string {
  return `{ var(${backend}),concat(${path}),lower,map_beg(${LIVE_MAP}) -m str ${WAITS} }`
}

/** Returns the actions that hold a request until the reload, and `refuse` it if none comes. */
export function formatGuardHolds(waits: string, refuse: string): readonly string[] {
  const holds = Array.from({ length: UPDATE_HOLD_MS / HOLD_MS }, () => 'lua.hold-for-guard')
  return [...holds, refuse].map((action) => `${action} if ${waits} !{ stopping }`)
}

/** Returns the keys for a worker with the `served` routes, which are undefined if they are unknown. */
export function listWaiting(served: RoutePlan | undefined, wanted: RoutePlan): readonly string[] {
  if (served === undefined) return compare(served, wanted)
  if (served === wanted) return []
  return compared
    .getOrInsertComputed(wanted, () => new WeakMap())
    .getOrInsertComputed(served, () => compare(served, wanted))
}

function compare(served: RoutePlan | undefined, wanted: RoutePlan): readonly string[] {
  const guarded = wanted.routes.filter(({ route }) => hasGuard(route))
  const ids = new Set(guarded.map(({ serviceId }) => serviceId))
  const groupOwn = ({ routes }: RoutePlan) =>
    Map.groupBy(
      routes.filter(({ serviceId }) => ids.has(serviceId)),
      ({ serviceId }) => serviceId,
    )
  if (served === undefined)
    return [...groupOwn(wanted).values()].flat().flatMap((each) => listKeys(each, ''))
  const backends = groupOwn(served)
  const openings = listOpenings(listSites(groupOwn(wanted)), listSites(backends))
  const keys = openings.flatMap((opening) => {
    const own = backends.get(opening.was.service) ?? []
    if (opening.kind === 'unknown') return own.flatMap((each) => listKeys(each, ''))
    if (opening.kind !== 'wider') return []
    const { was, is } = opening
    const path = keepsPath(was.route) && keepsPath(is.route) ? was.route.path : ''
    return own.filter(({ route }) => route === is.route).flatMap((each) => listKeys(each, path))
  })
  return [...new Set(keys)]
}

function keepsPath({ stripPrefixes }: Route): boolean {
  return stripPrefixes.length === 0
}

function listKeys({ name }: PlannedRoute, path: string): readonly string[] {
  return [path || '/', ANY_PATH].map((each) => (name + each).toLowerCase())
}

function listSites(byService: ReadonlyMap<string, readonly PlannedRoute[]>): readonly Site[] {
  return [...byService].map(([service, planned]) => ({
    service,
    routes: planned.map(({ route }) => route),
    ports: [],
    isOnHostNetwork: false,
  }))
}
