/** Builds the routes, tasks and certificates that a router gets. */
import type { RouteTable } from '../engine/network/swarm/route-table.ts'
import { type Endpoint, emptyEndpoint } from '../proto/gen/dispatcher.ts'
import {
  emptyRouterSettings,
  type Route,
  type RouterCertificate,
  type RouterSettings,
} from '../proto/gen/routes.ts'
import { parseRoute } from '../rules/routes/parse-route.ts'

export type RouteWorld = {
  /** The routes of each service, by its ID. A text is read as a user's route. */
  readonly services: Readonly<Record<string, readonly (string | Route)[]>>
  readonly settings?: Partial<RouterSettings>
  readonly certificates?: readonly RouterCertificate[]
  readonly canaryPercent?: number
  readonly isUpdating?: boolean
}

export function route(text: string, part: Partial<Route> = {}): Route {
  const parsed = parseRoute(text, new Map())
  // A service's ID is its name here. The service `missing` does not exist.
  const logins = parsed.logins.map((each) => ({
    ...each,
    serviceId: each.service === 'missing' ? '' : each.service,
  }))
  return { ...parsed, logins, ...part }
}

export function routeTable(world: RouteWorld): RouteTable {
  const { services, settings, certificates = [], canaryPercent = 0, isUpdating = false } = world
  return {
    settings: { ...emptyRouterSettings, ...settings },
    services: new Map(
      Object.entries(services).map(([id, texts]) => {
        const routes = texts.map((each) => (typeof each === 'string' ? route(each) : each))
        return [id, { id, name: id, routes, canaryPercent, isUpdating }]
      }),
    ),
    certificates: new Map(certificates.map((each) => [each.id, each])),
  }
}

/** Returns a serving task. The task `web-1` belongs to the service `web`. */
export function endpoint(id: string, part: Partial<Endpoint> = {}): Endpoint {
  const serviceId = id.replace(/-\w+$/, '')
  const serving = part.canary !== true
  const addresses = ['127.0.0.1']
  return { ...emptyEndpoint, id, serviceId, addresses, exposedPort: 80, serving, ...part }
}
