/**
 * Keeps a new task from the routes of a worker that lacks its service's new guards. A task reaches the
 * worker at once, but a guard needs a reload, and a deployment may bring both a page and its password.
 */
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import type { Site } from '../../rules/routes/entrances.ts'
import { hasGuard } from '../../rules/routes/guards.ts'
import { listOpenings } from '../../rules/routes/openings.ts'
import type { RoutePlan } from './route-plan.ts'

type Plans = { readonly served: RoutePlan | undefined; readonly wanted: RoutePlan }

/** Returns the tasks that may get requests. Those in `admitted` have got some already, and stay. */
export function admitTasks(
  { served, wanted }: Plans,
  endpoints: readonly Endpoint[],
  admitted: readonly Endpoint[],
): readonly Endpoint[] {
  if (served === undefined || served === wanted) return endpoints
  const guarded = wanted.routes.filter(({ route }) => hasGuard(route))
  const ids = new Set(guarded.map(({ serviceId }) => serviceId))
  const lacking = listOpenings(listSites(wanted, ids), listSites(served, ids))
    .filter(({ kind }) => kind !== 'ended')
    .map(({ was }) => was.service)
  if (lacking.length === 0) return endpoints
  const [waiting, known] = [new Set(lacking), new Set(admitted.map(({ id }) => id))]
  return endpoints.filter(({ id, serviceId }) => known.has(id) || !waiting.has(serviceId))
}

function listSites({ routes }: RoutePlan, ids: ReadonlySet<string>): readonly Site[] {
  const own = routes.filter(({ serviceId }) => ids.has(serviceId))
  return [...Map.groupBy(own, ({ serviceId }) => serviceId)].map(([service, planned]) => ({
    service,
    routes: planned.map(({ route }) => route),
    ports: [],
    isOnHostNetwork: false,
  }))
}
