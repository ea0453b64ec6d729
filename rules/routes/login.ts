/**
 * Reads the option `login` of a route (docs/logins.md). `engine/router/login.ts` has the router's
 * part.
 */
import { SERVICE_NAME } from '../../lib/docker/names.ts'
import { refusal } from '../../lib/errors.ts'
import { PORT_MAX } from '../../lib/port.ts'
import type { Route, RouteLogin } from '../../proto/gen/routes.ts'

export const LOGIN_PATH: RegExp = /^\/[\w.~/@+:=&%?-]{0,512}$/
const HEADERS_MAX = 20
/** A login service must not replace what the router knows about a request. */
const ROUTER_HEADER =
  /^(?:host|expect|set.cookie|forwarded|x.real.ip|x.forwarded.(?:for|proto|host|port|prefix))$/
/** During an upgrade, the other managers deny this in each route with a login. It is no subnet. */
const OLDER_ROUTERS = 'older routers'

/** Reads `SERVICE:PORT[/PATH]`. */
export function parseLogin(text: string): RouteLogin {
  const [, service = '', port = '0', path = '/'] = /^([^:/]{1,63}):(\d+)(\/.*)?$/.exec(text) ?? []
  if (!SERVICE_NAME.test(service) || Number(port) < 1 || Number(port) > PORT_MAX)
    throw refusal('write SERVICE:PORT/PATH with a service of this swarm, such as auth:4180/verify')
  if (!LOGIN_PATH.test(path))
    throw refusal('its path may have at most 512 letters, digits and "/._~@+-:=&%?"')
  return { service, port: Number(port), path, headers: [], stack: '', serviceId: '' }
}

/** `name` is in lower case. */
export function withLoginHeader(login: RouteLogin | undefined, name: string): RouteLogin {
  if (login === undefined) throw refusal('it must follow login')
  if (ROUTER_HEADER.test(name)) throw refusal(`a login service cannot set ${name}`)
  const headers = [...new Set([...login.headers, name])]
  if (headers.length > HEADERS_MAX) throw refusal(`a login may name at most ${HEADERS_MAX} headers`)
  return { ...login, headers }
}

/**
 * Reads the name as a service of this stack has written it. The result does not depend on which
 * services exist, so no other service can ever stand in for a missing one.
 */
export function toStackLogin(login: RouteLogin, stack: string): RouteLogin {
  if (stack === '') return login
  const service = login.service.includes('_') ? login.service : `${stack}_${login.service}`
  return { ...login, service, stack: service.startsWith(`${stack}_`) ? stack : '' }
}

export function formatLogin({ service, port, path }: RouteLogin): string {
  return `${service}:${port}${path}`
}

/** Removes the mark from a route with a login. */
export function reopenRoute(route: Route): Route {
  if (route.logins.length === 0) return route
  return { ...route, denied: route.denied.filter((each) => each !== OLDER_ROUTERS) }
}
