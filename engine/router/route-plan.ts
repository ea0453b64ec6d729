/**
 * Selects the routes that a router serves, and names their HAProxy backends. A router checks every
 * value again, because one bad route must not affect the others. A route with a bad option answers
 * 503. If it were left out, its requests would go to a shorter route, which may be unprotected.
 */

import { findSubnet } from '../../lib/cidr.ts'
import { PORT_MAX } from '../../lib/port.ts'
import { emptyRoute, type Route, type RouterSettings } from '../../proto/gen/routes.ts'
import { type CodedError, newError } from '../../rules/reasons/codes.ts'
import { LOGIN_PATH, reopenRoute } from '../../rules/routes/login.ts'
import {
  ADDED_BYTES_MAX,
  ANY_HOST,
  compareRoutes,
  countHeaderBytes,
  getRouteKey,
  HEADER_BYTES,
  HEADER_BYTES_MAX,
  HTTP_PORT,
  HTTPS_PORT,
  isStream,
} from '../../rules/routes/route.ts'
import { digestVersion } from '../network/nft-table.ts'
import type { RouteTable } from '../network/swarm/route-table.ts'
import { getLoginBackend } from './login.ts'

export type PlannedRoute = {
  /** The backend's name: the service's ID, `_`, and a digest of the route's key, scheme and port. */
  readonly name: string
  readonly serviceId: string
  readonly key: string
  readonly route: Route
  /** Why the route cannot be served. */
  readonly fault: string | undefined
  /** The headers that the logins of the service's other routes set. Its tasks may trust them. */
  readonly trustedHeaders?: readonly string[]
  /** Whether the backend takes the router's questions to a login service, and no visitors. */
  readonly isLogin?: true
}

export type RoutePlan = {
  /** The ports and the size of headers are never 0. */
  readonly settings: RouterSettings
  /** In the order in which a router tries them. */
  readonly routes: readonly PlannedRoute[]
  /** The backends of the login services. Their routes have only a port. */
  readonly logins: readonly PlannedRoute[]
  readonly faults: readonly CodedError[]
}

const ID = /^[A-Za-z\d-]{1,64}$/
const HOST = /^(?:\*\.)?[a-z\d][a-z\d.-]{0,252}$/
const PATH = /^\/[\w.~/@+-]{0,256}$/
const TOKEN = /^[\w.-]{1,64}$/
const USER = /^[\w.@+-]{1,64}$/
const HASH = /^\$[$./A-Za-z\d=]{1,200}$/
/** A line break in a value would start another header. */
const TEXT = /^\P{Cc}{0,4096}$/u
const REDIRECT_STATUSES = [301, 302, 303, 307, 308]
const COUNT_MAX = 2 ** 31 - 1

/** `refused` has HAProxy's reason for each route that it has refused. */
export function planRoutes(
  { settings, services }: Pick<RouteTable, 'settings' | 'services'>,
  refused: Pick<ReadonlyMap<Route, string>, 'get'> = new Map(),
): RoutePlan {
  const all = [...services.values()]
    .sort((a, b) => (a.id < b.id ? -1 : 1))
    .flatMap(({ id, routes }) => routes.map((route) => ({ serviceId: id, route })))
    .sort((a, b) => compareRoutes(a.route, b.route))
  const routes = new Map<string, PlannedRoute>()
  const faults: CodedError[] = []
  for (const { serviceId, route: given } of all) {
    const route = reopenRoute(given)
    const key = getRouteKey(route)
    const unplaced = routes.has(key) ? 'another service has it' : findPlaceFault(serviceId, route)
    const fault = unplaced ?? findOptionFault(route) ?? refused.get(given)
    if (fault !== undefined)
      faults.push(
        newError(`route ${JSON.stringify(key)} is not served: ${fault}`, ['refused-route'], key),
      )
    if (unplaced !== undefined) continue
    const name = `${serviceId}_${digestVersion(`${key} ${route.scheme} ${route.port}`)}`
    routes.set(key, { name, serviceId, key, route, fault })
  }
  return {
    settings: {
      ...settings,
      httpPort: settings.httpPort || HTTP_PORT,
      httpsPort: settings.httpsPort || HTTPS_PORT,
      maxHeaderBytes: Math.min(HEADER_BYTES_MAX, Math.max(HEADER_BYTES, settings.maxHeaderBytes)),
      clientHeader: TOKEN.test(settings.clientHeader) ? settings.clientHeader : '',
      trustedProxies: settings.trustedProxies.filter(isSubnet),
    },
    routes: withTrustedHeaders([...routes.values()]),
    logins: planLogins([...routes.values()]),
    faults,
  }
}

function withTrustedHeaders(routes: readonly PlannedRoute[]): readonly PlannedRoute[] {
  const listHeaders = ({ route }: PlannedRoute): readonly string[] =>
    route.logins.flatMap(({ headers }) => headers).filter((name) => TOKEN.test(name))
  const byService = new Map(
    [...Map.groupBy(routes, ({ serviceId }) => serviceId)].map(([id, own]) => [
      id,
      new Set(own.flatMap(listHeaders)),
    ]),
  )
  return routes.map((planned) => {
    const others = byService.get(planned.serviceId)?.difference(new Set(listHeaders(planned)))
    return others?.size ? { ...planned, trustedHeaders: [...others] } : planned
  })
}

function planLogins(routes: readonly PlannedRoute[]): readonly PlannedRoute[] {
  const logins = routes
    .flatMap(({ route, fault }) => (fault === undefined ? route.logins : []))
    .filter(({ serviceId }) => serviceId !== '')
  return [...new Map(logins.map((each) => [getLoginBackend(each), each]))].map(
    ([name, { serviceId, port }]) => {
      const route = { ...emptyRoute, port }
      return { name, serviceId, key: '', route, fault: undefined, isLogin: true }
    },
  )
}

/** Returns whether the ID of a service or task can be part of a name in HAProxy. */
export function isPlainId(id: string): boolean {
  return ID.test(id)
}

export function isPlainHost(host: string): boolean {
  return HOST.test(host)
}

/** Returns whether the route keeps some clients out. */
export function isGuarded({ route, fault }: PlannedRoute): boolean {
  const { users, logins, allowed, denied } = route
  return fault !== undefined || users.size + logins.length + allowed.length + denied.length > 0
}

function findPlaceFault(serviceId: string, { host, path }: Route): string | undefined {
  return findInvalid({
    service: isPlainId(serviceId),
    host: host === ANY_HOST || isPlainHost(host),
    path: path === '' || PATH.test(path),
  })
}

function findOptionFault(route: Route): string | undefined {
  const { redirect, rate, ratePeriodMs } = route
  const headers = [...route.requestHeaders, ...route.responseHeaders]
  return findInvalid({
    port: route.port <= PORT_MAX,
    'prefix to strip': route.stripPrefixes.every((prefix) => PATH.test(prefix)),
    'path for approvals': route.approvalPath === '' || PATH.test(route.approvalPath),
    redirect:
      redirect === undefined ||
      (redirect.url !== '' &&
        TEXT.test(redirect.url) &&
        REDIRECT_STATUSES.includes(redirect.status)),
    cookie: route.stickyCookie === '' || TOKEN.test(route.stickyCookie),
    header: headers.every(([name, value]) => TOKEN.test(name) && TEXT.test(value)),
    'size of headers': countHeaderBytes(route) <= ADDED_BYTES_MAX,
    user: [...route.users].every(([name, hash]) => USER.test(name) && HASH.test(hash)),
    login: route.logins.every(
      ({ service, serviceId, port, path, headers }) =>
        !isStream(route) &&
        (serviceId === '' || (isPlainId(serviceId) && TOKEN.test(service))) &&
        port <= PORT_MAX &&
        LOGIN_PATH.test(path) &&
        headers.every((name) => TOKEN.test(name)),
    ),
    'address list': [...route.allowed, ...route.denied].every(isSubnet),
    'body limit': Number.isSafeInteger(route.maxBodyBytes),
    rate: rate === 0 || (rate <= COUNT_MAX && ratePeriodMs > 0 && 2 * ratePeriodMs <= COUNT_MAX),
  })
}

function findInvalid(checks: Readonly<Record<string, boolean>>): string | undefined {
  const [part] = Object.entries(checks).find(([, isValid]) => !isValid) ?? []
  return part && `its ${part} is not valid, so correct the route`
}

function isSubnet(text: string): boolean {
  return findSubnet(text) !== undefined
}
