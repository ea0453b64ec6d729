/**
 * Routes are written in the labels of a service, so that every Docker client can set them and none
 * drops them (docs/routes.md). `rules/routes` reads the values.
 */

/** Holds one route. Further routes are in labels with any suffix, such as `tsswarm.route.2`. */
export const ROUTE_LABEL = 'tsswarm.route'
/** If this label is `true`, the service's Traefik labels count as routes. */
export const TRAEFIK_LABEL = 'tsswarm.traefik'
/** The container's port, if a stack's route has taken the place of a published port. */
export const ROUTE_PORT_LABEL = 'tsswarm.route-port'
const REMEMBERED_PREFIX = `${ROUTE_LABEL}.remembered.`

export function isRouteLabel(key: string): boolean {
  return key === ROUTE_LABEL || key.startsWith(`${ROUTE_LABEL}.`)
}

/** Returns whether the label holds a route that a stack remembers. The leader writes those. */
export function isRememberedLabel(key: string): boolean {
  return key.startsWith(REMEMBERED_PREFIX)
}

export function newRememberedLabels(routes: readonly string[]): ReadonlyMap<string, string> {
  return new Map(routes.map((route, at) => [`${REMEMBERED_PREFIX}${at + 1}`, route]))
}

/** Returns the labels that hold these routes, with keys that `isTaken` does not claim. */
export function newRouteLabels(
  routes: readonly string[],
  isTaken: (key: string) => boolean,
): Readonly<Record<string, string>> {
  const labels: Record<string, string> = {}
  let number = 0
  for (const route of routes) {
    let key: string
    do key = ++number === 1 ? ROUTE_LABEL : `${ROUTE_LABEL}.${number}`
    while (isTaken(key))
    labels[key] = route
  }
  return labels
}
