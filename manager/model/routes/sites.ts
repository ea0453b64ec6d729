/** Reads from the stored state what services offer to clients, for `rules/routes/openings.ts`. */
import type { Service } from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { nameOfSpec } from '../../../proto/object-name.ts'
import { listEntrances, type Site } from '../../../rules/routes/entrances.ts'
import { hasGuard, listGuards } from '../../../rules/routes/guards.ts'
import { describeOpening, listOpenings, type Opening } from '../../../rules/routes/openings.ts'
import { isStream } from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { HOST_NETWORK, isNodeAllocated } from '../networks.ts'
import { isDatabasePort, listPublicPorts } from '../specs/private-ports.ts'
import { toServedRoute } from './logins.ts'
import { listRoutes } from './routes.ts'

const NAMED_MAX = 20

/** Returns the site with only the guards that the spec itself has. */
export function toSite(view: View, spec: ServiceSpec | undefined): Site {
  const routes = listRoutes(view, spec)
  return {
    service: nameOfSpec(spec),
    routes,
    databasePorts: routes.flatMap((route) =>
      isStream(route) && isDatabasePort(spec, route.port) ? route.port : [],
    ),
    ports: spec?.endpoint?.ports ?? [],
    publicPorts: listPublicPorts(spec),
    isOnHostNetwork: (spec?.task?.networks ?? []).some(({ target }) => {
      const network = view.networks.get(target)
      return target === HOST_NETWORK || (network !== undefined && isNodeAllocated(network))
    }),
  }
}

/** Returns the site as routers serve it, with the guards that the swarm puts in front of previews. */
export function toServedSite(view: View, service: Service): Site {
  const site = toSite(view, service.spec)
  return { ...site, routes: site.routes.map((route) => toServedRoute(view, service, route)) }
}

/** Names each route of the service with its guards, such as `shop.example.com/admin (login)`. */
export function describeRoutes(view: View, service: Service): readonly string[] {
  return listEntrances(toServedSite(view, service))
    .filter(({ kind }) => kind === 'route')
    .map(({ route }) => {
      const guards = listGuards(route).map((guard) => (guard === 'user' ? 'password' : guard))
      return `${route.host}${route.path}${hasGuard(route) ? ` (${guards.join(', ')})` : ''}`
    })
}

/** Returns what opens between two states, among the services with these IDs. */
export function listServiceOpenings(
  before: View,
  after: View,
  ids: Iterable<string>,
): readonly Opening[] {
  const unique = [...new Set(ids)]
  const listSites = (view: View): readonly Site[] =>
    unique.flatMap((id) => view.services.get(id) ?? []).map((each) => toServedSite(view, each))
  return listOpenings(listSites(before), listSites(after))
}

export function describeOpenings(openings: readonly Opening[]): readonly string[] {
  return limit(openings.map(describeOpening))
}

/** Describes the openings for a user who has made them. */
export function warnOfOpenings(openings: readonly Opening[]): readonly string[] {
  const advise = (opening: Opening): string =>
    opening.kind === 'wider' &&
    opening.is.name === opening.was.name &&
    opening.loosened.some(({ how }) => how === undefined)
      ? ': each version of a route has only its own options, so add that to the route again if it should stay'
      : ''
  return limit(openings.map((opening) => describeOpening(opening) + advise(opening)))
}

function limit(all: readonly string[]): readonly string[] {
  const texts = [...new Set(all)]
  const more = texts.length - NAMED_MAX
  return [...texts.slice(0, NAMED_MAX), ...(more > 0 ? [`${more} more guards get weaker`] : [])]
}
