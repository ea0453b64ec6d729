/** Finds the routes and published ports that a service's new spec would collide with. */

import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import {
  getRouteKey,
  getWildcard,
  HTTP_PORT,
  HTTPS_PORT,
  isAnyNode,
  isStream,
  isWildcard,
} from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { listPorts } from '../networks.ts'
import { findLoginBypass } from './login-bypass.ts'
import { getRoutingSpec, listRoutedServices, listRoutes, readRoutes } from './routes.ts'

export type Claim = { readonly route: Route; readonly service: Service }

/** Returns the routes of `is` that `was` does not have. */
export function listAddedRoutes(
  view: View,
  was: ServiceSpec | undefined,
  is: ServiceSpec | undefined,
): readonly Route[] {
  const kept = new Set(listRoutes(view, was).map(getRouteKey))
  return listRoutes(view, is).filter((route) => !kept.has(getRouteKey(route)))
}

/** Returns the routes of these services, for the table of claims (`claims/table.ts`). */
export function listRouteClaims(
  view: View,
  services: Iterable<Service> = listRoutedServices(view),
): readonly Claim[] {
  return [...services].flatMap((service) =>
    listRoutes(view, service.spec).map((route) => ({ route, service })),
  )
}

/** Returns a function that lists the routes whose host can match the same request as this one. */
export function newNeighbourFinder(view: View): (host: string) => readonly Claim[] {
  return indexByHost(listRouteClaims(view), ({ route }) => route.host)
}

/**
 * Returns a function that lists the entries of a host itself, of its wildcard, and for a wildcard
 * those of the hosts under it.
 */
export function indexByHost<T>(
  entries: readonly T[],
  hostOf: (entry: T) => string,
): (host: string) => readonly T[] {
  const byHost = Map.groupBy(entries, hostOf)
  const byWildcard = Map.groupBy(entries, (entry) => getWildcard(hostOf(entry)))
  return (host) => {
    if (isWildcard(host)) return byWildcard.get(host) ?? []
    const wildcard = host.includes('.') ? byHost.get(getWildcard(host)) : undefined
    return [...(byHost.get(host) ?? []), ...(wildcard ?? [])]
  }
}

/** Returns why two routes collide. The caller appends the name of the other route's service. */
export function findCollision(route: Route, other: Route): string | undefined {
  if (route.host !== other.host) return undefined
  if (getRouteKey(route) === getRouteKey(other)) return 'already belongs to'
  if (isStream(route) || isStream(other))
    return 'cannot share its host, because a TCP route takes all of it: the host is also used by'
  if (route.approvalPath !== '' && other.approvalPath !== '')
    return 'must leave out "approve": only one route can approve names, and it belongs to'
  return undefined
}

/** Returns a port that the service publishes, and that routers need while the swarm has routes. */
export function findRouterPort(view: View, service: Service): PortConfig | undefined {
  return listPorts(service).find((port) => isRouterPort(view, port))
}

export function isRouterPort(view: View, port: PortConfig): boolean {
  const { httpPort, httpsPort, nodeLabel } = getRoutingSpec(view)
  return (
    port.protocol === 'tcp' &&
    [httpPort || HTTP_PORT, httpsPort || HTTPS_PORT].includes(port.publishedPort) &&
    // A port in host mode may be on a node that is no router.
    (port.publishMode === 'ingress' || isAnyNode(nodeLabel))
  )
}

/**
 * Returns why routes keep a service's previous spec from returning in an automatic rollback. The
 * text names no other service, because its readers may not be allowed to see that one.
 */
export function findRouteObstacle(view: View, service: Service): string | undefined {
  const { routes, error } = readRoutes(service.previousSpec, getRoutingSpec(view).middlewares)
  if (error !== '') return `has a route that no longer works: ${error}`
  const bypass = findLoginBypass(view, { ...service, spec: service.previousSpec })
  if (bypass !== undefined) return `${bypass}, which the login of previews cannot protect`
  const { apiHost } = getRoutingSpec(view)
  if (routes.some(({ host }) => host === apiHost))
    return `has a route on ${apiHost}, which now serves the API`
  const others = [...view.services.list()].filter(({ id }) => id !== service.id)
  const own = findRouterPort(view, { ...service, spec: service.previousSpec })
  const isRouting = apiHost !== '' || routes.length > 0
  if (own && (isRouting || others.some(({ spec }) => listRoutes(view, spec).length > 0)))
    return `publishes port ${own.publishedPort}, which routes now need`
  if (routes.length === 0) return undefined
  const [port] = others.flatMap((other) => findRouterPort(view, other) ?? [])
  if (port) return `has routes, but another service now publishes port ${port.publishedPort}`
  const taken = findTakenRoute(view, service)
  return taken && `has route ${getRouteKey(taken)}, whose host another service now uses`
}

/** No caller's rights are known here, so a route returns only to a host of its own stack. */
function findTakenRoute(view: View, { id, spec, previousSpec }: Service): Route | undefined {
  const added = new Set(listAddedRoutes(view, spec, previousSpec).map(getRouteKey))
  const listNeighbours = newNeighbourFinder(view)
  const stack = spec?.annotations?.labels.get(STACK_LABEL)
  const isForeign = (other: Service): boolean =>
    stack === undefined || stack !== other.spec?.annotations?.labels.get(STACK_LABEL)
  return listRoutes(view, previousSpec).find((route) =>
    listNeighbours(route.host).some(
      ({ route: other, service }) =>
        service.id !== id &&
        (findCollision(route, other) !== undefined ||
          (added.has(getRouteKey(route)) && isForeign(service))),
    ),
  )
}
