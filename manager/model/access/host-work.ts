/**
 * Bounds the work that a scope's stored services give the routers and the nodes, because all other
 * stacks wait for it. What is stored already may stay, but may not grow. `shares.ts` divides what the
 * swarm has only a limited number of.
 */
import type { Service } from '../../../proto/gen/objects.ts'
import { nameOf } from '../../../proto/object-name.ts'
import type { Change } from '../../store/change.ts'
import type { View } from '../../store/view.ts'
import { estimateRouterMs } from '../routes/router-work.ts'
import { listRoutes } from '../routes/routes.ts'
import { findFallback } from '../workload.ts'
import { type ApiCaller, isInScope, isScoped, newDenial } from './access.ts'
import { countTasks } from './quota.ts'

/** A scope may add half of what the others leave of this time to a router's reload. */
export const ROUTER_MS_MAX = 2_000
/** Tokens without a scope have no limit, so the others may leave nothing. */
const ROUTER_SHARE_MS_MIN = 200
/** A node sets up all networks of a task at once. */
export const SERVICE_NETWORKS_MAX = 16

type Write = { readonly caller: ApiCaller; readonly before: View; readonly after: View }

/** Throws SwarmError `permission-denied` if the write raises the scope's work above a bound. */
export function checkHostWork(write: Write, changes: readonly Change[]): void {
  const { caller, before, after } = write
  if (!isScoped(caller) || !changes.some(({ table }) => table === 'services')) return
  const { own = [], others = [] } = Object.groupBy(after.services.list(), ({ spec }) =>
    isInScope(caller, spec?.annotations?.labels) ? 'own' : 'others',
  )
  for (const service of own) checkNetworks(write, service)
  const ownMs = sumRouterMs(after, own)
  if (ownMs <= ROUTER_SHARE_MS_MIN) return
  const leftMs = ROUTER_MS_MAX - sumRouterMs(after, others)
  const shareMs = Math.max(ROUTER_SHARE_MS_MIN, Math.ceil(leftMs / 2))
  const former = [...before.services.list()].filter(({ spec }) =>
    isInScope(caller, spec?.annotations?.labels),
  )
  if (ownMs > shareMs && ownMs > sumRouterMs(before, former))
    throw newDenial(
      caller,
      `may not have routes that add ${ownMs} ms to each reload of the routers, because the share of its scope is ${shareMs} ms: use fewer passwords or quicker ones ("htpasswd -nB -C 5"), fewer prefixes to strip, or fewer routes on a service with many tasks, or let a token without a scope add them`,
    )
}

function checkNetworks({ caller, before }: Write, service: Service): void {
  const count = (of: Service | undefined): number => of?.spec?.task?.networks.length ?? 0
  if (count(service) > Math.max(SERVICE_NETWORKS_MAX, count(before.services.get(service.id))))
    throw newDenial(
      caller,
      `may give service ${nameOf(service)} at most ${SERVICE_NETWORKS_MAX} networks: use fewer, or let a token without a scope add them`,
    )
}

/** A failed update can bring the former routes back without a request, so the slower ones count. */
function sumRouterMs(view: View, services: readonly Service[]): number {
  const times = services.map((service) =>
    Math.max(measureRouterMs(view, service.spec), measureRouterMs(view, findFallback(service))),
  )
  return Math.ceil(times.reduce((sum, ms) => sum + ms, 0))
}

/** Returns how many milliseconds the routes of a spec add to each reload of a router. */
export function measureRouterMs(view: View, spec: Service['spec']): number {
  const routes = listRoutes(view, spec)
  return estimateRouterMs(routes, routes.length > 1 ? countTasks(view, spec) : 0)
}
