/**
 * Finds the logins in front of a route, and the services that answer for them (docs/logins.md). The
 * login of previews and the password of a copy are in no label, so no spec can change them.
 */
import type { Service } from '../../../proto/gen/objects.ts'
import type { Route, RouteLogin, RoutingSpec } from '../../../proto/gen/routes.ts'
import { listMiddlewareLogins, parsePreviewLogin } from '../../../rules/routes/routing-spec.ts'
import { isRouted } from '../../../rules/routes/service-routes.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { getCopies, isPrivate, LOCKED } from '../stack-settings/copy-marks.ts'
import { findPreview } from '../stack-settings/previews.ts'
import { findStackName } from '../stacks.ts'
import { getRoutingSpec } from './routes.ts'

/** The name that goes with the password of a copy. */
export const PREVIEW_USER = 'preview'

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
  if (logins.length > 0) return { ...route, logins }
  const hash = hasOwnLogin(route) ? undefined : findPasswordHash(view, service)
  return hash === undefined ? route : { ...route, users: new Map([[PREVIEW_USER, hash]]) }
}

export function hasOwnLogin({ users, logins }: Route): boolean {
  return users.size + logins.length > 0
}

/** Returns the hash of the password that guards the private copies which the service reaches. */
export function findPasswordHash(view: View, service: Service): string | undefined {
  const hashes = getCopies(view)
    .ofService(service)
    .filter(isPrivate)
    .map(({ passwordHash }) => passwordHash)
  return hashes.find((hash) => hash !== LOCKED) ?? hashes[0]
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

export function hasPreviewLogin(view: View, service: Service): boolean {
  return (
    getRoutingSpec(view).previewLogin !== '' &&
    (findPreview(view, findStackName(service)) ?? findPasswordHash(view, service)) !== undefined
  )
}

function listPreviewLogins(spec: RoutingSpec): readonly RouteLogin[] {
  return previewLogins.getOrInsertComputed(spec, () => parsePreviewLogin(spec.previewLogin))
}
