/**
 * Decides which hosts of the route `*` get a certificate. The routers ask the route's service, and
 * report the hosts that it approves. The limits leave most of an authority's orders to other routes.
 */
import { ANY_HOST } from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { ORDERS_PERIOD_MS } from './acme.ts'
import { listCertifiedHosts } from './certificates.ts'
import { getRoutingSpec, isRouter, listRoutedServices, listRoutes } from './routes.ts'

/** The most new hosts within `ORDERS_PERIOD_MS`, and the most in all. */
export const ON_DEMAND_MAX = { recent: 100, all: 2_000 } as const

export type Demand = {
  /** The approved hosts that may get or renew a certificate now. */
  readonly admitted: readonly string[]
  /** The approved hosts that are over a limit. */
  readonly held: readonly string[]
}

/** Returns undefined if no route has certificates on demand. */
export function findDemand(view: View, wallMs: number): Demand | undefined {
  const routes = [...listRoutedServices(view)].flatMap(({ spec }) => listRoutes(view, spec))
  if (!routes.some(({ host, approvalPath }) => host === ANY_HOST && approvalPath)) return undefined
  const spec = getRoutingSpec(view)
  const named = new Set(listCertifiedHosts(view, routes))
  const approved = [...view.nodes.list()]
    .filter((node) => isRouter(spec, node) && node.status?.state === 'ready')
    .flatMap(({ description }) => description?.router?.approvedHosts ?? [])
    .filter((host) => !named.has(host))
  const stored = [...view.certificates.list()].filter(
    ({ source, name }) => source !== 'user' && !named.has(name),
  )
  const recent = stored.filter(({ meta }) => (meta?.createdMs ?? 0) + ORDERS_PERIOD_MS > wallMs)
  const room = Math.min(ON_DEMAND_MAX.recent - recent.length, ON_DEMAND_MAX.all - stored.length)
  const names = new Set(stored.map(({ name }) => name))
  const { known = [], fresh = [] } = Object.groupBy(new Set(approved), (host) =>
    names.has(host) ? 'known' : 'fresh',
  )
  const count = Math.max(0, room)
  return { admitted: [...known, ...fresh.slice(0, count)], held: fresh.slice(count) }
}
