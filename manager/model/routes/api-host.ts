/** Answers questions about the host name under which the routers serve the API (docs/api-listeners.md). */
import { emptyRoute, type RoutedService } from '../../../proto/gen/routes.ts'
import { API_SERVICE_ID, HTTPS_PORT } from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { getRoutingSpec } from './routes.ts'

/** The connections that one client address may open. The command opens one for each request. */
const LIMIT = { rate: 1_000, ratePeriodMs: 10_000 }

/** Returns the address for `TSSWARM_HOST`, or undefined if the routers do not serve the API. */
export function findApiUrl(view: View): string | undefined {
  const { apiHost, httpsPort } = getRoutingSpec(view)
  if (apiHost === '') return undefined
  return `https://${apiHost}${(httpsPort || HTTPS_PORT) === HTTPS_PORT ? '' : `:${httpsPort}`}`
}

/** Returns the API as routers get it. They pass its connections on without ending TLS. */
export function findApiService(view: View): RoutedService | undefined {
  const { apiHost: host } = getRoutingSpec(view)
  if (host === '') return undefined
  const route = { ...emptyRoute, ...LIMIT, host, scheme: 'tls' } as const
  return { id: API_SERVICE_ID, name: 'API', routes: [route], canaryPercent: 0, isUpdating: false }
}
