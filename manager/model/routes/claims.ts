/** Finds the routes of other services that a service's new routes would collide with. */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { getRouteKey, getWildcard, isStream, isWildcard } from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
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

/**
 * Returns a function that lists the routes whose host can match the same request as this one: those
 * of the host itself, of its wildcard, and for a wildcard those of the hosts under it.
 */
export function newNeighbourFinder(view: View): (host: string) => readonly Claim[] {
  const claims = [...listRoutedServices(view)].flatMap((service) =>
    listRoutes(view, service.spec).map((route) => ({ route, service })),
  )
  const byHost = Map.groupBy(claims, ({ route }) => route.host)
  const byWildcard = Map.groupBy(claims, ({ route }) => getWildcard(route.host))
  return (host) =>
    isWildcard(host)
      ? (byWildcard.get(host) ?? [])
      : [...(byHost.get(host) ?? []), ...(byHost.get(getWildcard(host)) ?? [])]
}

/**
 * Returns why the routes of a service's previous spec cannot return in an automatic rollback. The
 * text names no other service, because its readers may not be allowed to see that one.
 */
export function findRouteObstacle(
  view: View,
  { id, spec, previousSpec }: Service,
): string | undefined {
  const { error } = readRoutes(previousSpec, getRoutingSpec(view).middlewares)
  if (error !== '') return `has a route that no longer works: ${error}`
  const added = listAddedRoutes(view, spec, previousSpec)
  if (added.length === 0) return undefined
  const listNeighbours = newNeighbourFinder(view)
  const stack = spec?.annotations?.labels.get(STACK_LABEL)
  const isInTheWay = (route: Route, { route: other, service }: Claim): boolean =>
    service.id !== id &&
    (stack === undefined ||
      stack !== service.spec?.annotations?.labels.get(STACK_LABEL) ||
      getRouteKey(route) === getRouteKey(other) ||
      isStream(route) ||
      isStream(other))
  const taken = added.find((route) =>
    listNeighbours(route.host).some((each) => isInTheWay(route, each)),
  )
  return taken && `has route ${getRouteKey(taken)}, whose host another service now uses`
}
