/**
 * Finds the logins in front of a route, and the services that answer for them (docs/logins.md). The
 * login of previews is in no label, so nothing that a preview deploys can change it.
 */
import type { Service } from '../../../proto/gen/objects.ts'
import type { Route, RouteLogin, RoutingSpec } from '../../../proto/gen/routes.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { getRouteKey, isStream } from '../../../rules/routes/route.ts'
import { listMiddlewareLogins, parsePreviewLogin } from '../../../rules/routes/routing-spec.ts'
import { isRouted } from '../../../rules/routes/service-routes.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { HOST_NETWORK, isNodeAllocated } from '../networks.ts'
import { findPreview } from '../stack-settings/previews.ts'
import { findStackName } from '../stacks.ts'
import { getRoutingSpec, listRoutes } from './routes.ts'

const previewLogins = new WeakMap<RoutingSpec, readonly RouteLogin[]>()

/** Returns the logins that a request must pass, in their order. */
export function listLogins(view: View, service: Service, route: Route): readonly RouteLogin[] {
  if (!hasPreviewLogin(view, service)) return route.logins
  return [...listPreviewLogins(getRoutingSpec(view)), ...route.logins]
}

/** Returns the route as routers get it. */
export function toServedRoute(view: View, service: Service, route: Route): Route {
  const logins = listLogins(view, service, route).map((login) => ({
    ...login,
    serviceId: findLoginService(view, login)?.id ?? '',
  }))
  return logins.length === 0 ? route : { ...route, logins }
}

/** Routers reach only the tasks of a service that has a route. */
export function findLoginService(view: View, { service, stack }: RouteLogin): Service | undefined {
  const [found] = view.services.by('name', nameKey(service))
  if (found === undefined || !isRouted(found.spec?.annotations?.labels)) return undefined
  return stack === '' || findStackName(found) === stack ? found : undefined
}

/** Returns the logins that an administrator has set up for the routes of everybody. */
export function listOfferedLogins(view: View): readonly RouteLogin[] {
  const spec = getRoutingSpec(view)
  return [...listPreviewLogins(spec), ...listMiddlewareLogins(spec.middlewares)]
}

/** Says how visitors would reach a service of a preview without the login of previews. */
export function findLoginBypass(view: View, service: Service): string | undefined {
  return hasPreviewLogin(view, service) ? findOpening(view, service.spec) : undefined
}

function findOpening(view: View, spec: ServiceSpec | undefined): string | undefined {
  const [port] = spec?.endpoint?.ports ?? []
  if (port !== undefined) return `publishes its port ${port.targetPort}`
  const stream = listRoutes(view, spec).find(isStream)
  if (stream !== undefined)
    return `has the route ${getRouteKey(stream)} with scheme=${stream.scheme}`
  const isOutside = spec?.task?.networks.some(({ target }) => {
    const network = view.networks.get(target)
    return target === HOST_NETWORK || (network !== undefined && isNodeAllocated(network))
  })
  return isOutside ? "is on a host's network" : undefined
}

export function hasPreviewLogin(view: View, service: Service): boolean {
  return (
    getRoutingSpec(view).previewLogin !== '' &&
    findPreview(view, findStackName(service)) !== undefined
  )
}

function listPreviewLogins(spec: RoutingSpec): readonly RouteLogin[] {
  return previewLogins.getOrInsertComputed(spec, () => parsePreviewLogin(spec.previewLogin))
}
