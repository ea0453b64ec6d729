/** Answers questions about the host name under which the routers serve the API (docs/api-listeners.md). */
import type { Node } from '../../../proto/gen/objects.ts'
import { emptyRoute, type RoutedService } from '../../../proto/gen/routes.ts'
import { API_SERVICE_ID, HTTPS_PORT } from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { getRoutingSpec, isRouter } from './routes.ts'

export const API_HOST_SINCE = 5
/** The connections that one client address may open. The command opens one for each request. */
const LIMIT = { rate: 1_000, ratePeriodMs: 10_000 }

/** Returns the address for `TSSWARM_HOST`, or undefined if the routers do not serve the API. */
export function findApiUrl(view: View): string | undefined {
  const { apiHost, httpsPort } = getRoutingSpec(view)
  if (apiHost === '') return undefined
  return `https://${apiHost}${(httpsPort || HTTPS_PORT) === HTTPS_PORT ? '' : `:${httpsPort}`}`
}

/**
 * Returns the API as routers get it. They pass its connections on without ending TLS. An older router
 * sees a route without tasks, so it never gives the host's requests to a wildcard's service.
 */
export function findApiService(view: View): RoutedService | undefined {
  const { apiHost: host } = getRoutingSpec(view)
  if (host === '') return undefined
  const route = { ...emptyRoute, ...LIMIT, host, scheme: 'tls' } as const
  return { id: API_SERVICE_ID, name: 'API', routes: [route], canaryPercent: 0, isUpdating: false }
}

/** Returns the routers whose release cannot pass connections to the API. */
export function listOlderRouters(view: View): readonly Node[] {
  const spec = getRoutingSpec(view)
  if (spec.apiHost === '') return []
  return [...view.nodes.list()].filter(
    (node) => isRouter(spec, node) && (node.description?.version ?? 0) < API_HOST_SINCE,
  )
}
