/** Reads all routes of a service from its labels (`lib/route-labels.ts`). */
import { refusal, withErrorContext } from '../../lib/errors.ts'
import { isRouteLabel, TRAEFIK_LABEL } from '../../lib/route-labels.ts'
import type { Route } from '../../proto/gen/routes.ts'
import { parseRoute } from './parse-route.ts'
import { getRouteKey } from './route.ts'
import type { Middlewares } from './route-options.ts'

type Labels = ReadonlyMap<string, string>

export const SERVICE_ROUTES_MAX = 100

/**
 * Returns whether the labels ask for routes. It does not read them, so it is cheap and needs no
 * middlewares.
 */
export function isRouted(labels: Labels | undefined): boolean {
  for (const key of labels?.keys() ?? []) if (isRouteLabel(key)) return true
  return labels?.get(TRAEFIK_LABEL) === 'true'
}

/** Throws SwarmError `invalid-argument` if any route is not valid. */
export function parseServiceRoutes(labels: Labels, middlewares: Middlewares): readonly Route[] {
  const texts = listRouteTexts(labels)
  if (texts.length > SERVICE_ROUTES_MAX)
    throw refusal(`a service may have at most ${SERVICE_ROUTES_MAX} routes`)
  const routes = texts.map((text) =>
    withErrorContext(`route ${JSON.stringify(text.split(',', 1)[0]?.slice(0, 100))}`, () =>
      parseRoute(text, middlewares),
    ),
  )
  const keys = routes.map(getRouteKey)
  const twice = keys.find((key, at) => keys.indexOf(key) !== at)
  if (twice !== undefined) throw refusal(`route ${twice} is given twice`)
  return routes
}

function listRouteTexts(labels: Labels): readonly string[] {
  return [...labels.keys()]
    .filter(isRouteLabel)
    .sort()
    .map((key) => labels.get(key) ?? '')
}
