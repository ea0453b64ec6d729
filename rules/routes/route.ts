/** Answers questions about one route: its name, the hosts that it matches, and its certificate. */
import type { Route } from '../../proto/gen/routes.ts'

export const HTTP_PORT = 80
export const HTTPS_PORT = 443
/** The host of a route for all hosts that have no other one. */
export const ANY_HOST = '*'
/** Routers get the API's host as a route of a service with this ID, which no real service has. */
export const API_SERVICE_ID = 'swarmapi'
/** The most hosts for which one router wants a certificate at once. */
export const APPROVED_HOSTS_MAX = 20
/** VRRP has too few priorities to tell more routers apart. */
export const FLOATING_ROUTERS_MAX = 8
export const SERVICE_ROUTES_MAX = 100
/** The default room for the headers of a request or response, and the most that a setting may give. */
export const HEADER_BYTES: number = 16 * 1_024
export const HEADER_BYTES_MAX: number = 128 * 1_024
/** HAProxy reserves at most half of a buffer for added headers. */
export const ADDED_BYTES_MAX: number = 15 * 1_024
export const HOST_LENGTH_MAX = 253
export const HOST_LABEL: RegExp = /^[a-z\d](?:[a-z\d-]{0,61}[a-z\d])?$/
/** The size of HAProxy's own record of a header. */
const HEADER_RECORD_BYTES = 8
/** The room for the headers that login services give a request. */
const LOGIN_HEADER_BYTES = 4 * 1_024

/** How long a request waits for a route that has no task, while its service is being updated. */
export const UPDATE_HOLD_MS = 120_000
/** No public authority issues certificates for names under these domains. */
export const LOCAL_DOMAINS: readonly string[] = ['test', 'localhost', 'internal']

/**
 * Returns the route's name, such as `shop.example.com/api`. Only one route in a swarm can have it.
 * `*` ends the name of a route that matches any continuation, and `$` that of an exact one.
 */
export function getRouteKey({ host, path, match }: Route): string {
  return `${host}${path}${{ segments: '', prefix: '*', exact: '$' }[match]}`
}

/** Returns whether the router passes connections on without reading HTTP. */
export function isStream({ scheme }: Route): boolean {
  return scheme === 'tcp' || scheme === 'tls'
}

/** Returns whether the router ends TLS for the route. */
export function endsTls({ scheme, plainHttp }: Route): boolean {
  return scheme !== 'tls' && plainHttp !== 'only'
}

/** Returns whether the route's own host needs a certificate. */
export function needsCertificate(route: Route): boolean {
  return endsTls(route) && route.host !== ANY_HOST
}

/** Returns whether the route reaches a port that only the task's image names. */
export function needsExposedPort({ port, redirect }: Route): boolean {
  return port === 0 && redirect === undefined
}

/** Returns the most bytes that the route adds to a request or to a response. */
export function countHeaderBytes({ requestHeaders, responseHeaders, logins }: Route): number {
  const count = (headers: ReadonlyMap<string, string>): number =>
    Buffer.byteLength([...headers].flat().join('')) + HEADER_RECORD_BYTES * headers.size
  const ofLogins = logins.some(({ headers }) => headers.length > 0) ? LOGIN_HEADER_BYTES : 0
  return Math.max(count(requestHeaders) + ofLogins, count(responseHeaders))
}

export function isWildcard(host: string): boolean {
  return host.startsWith('*.')
}

/** Returns the wildcard that matches this host. For a wildcard, that is the host itself. */
export function getWildcard(host: string): string {
  return `*${host.slice(host.includes('.') ? host.indexOf('.') : host.length)}`
}

export function isLocalHost(host: string): boolean {
  return LOCAL_DOMAINS.includes(host.slice(host.lastIndexOf('.') + 1))
}

/** Returns whether the route's path matches the path of a request. */
export function matchesPath(
  { path, match }: Pick<Route, 'path' | 'match'>,
  requested: string,
): boolean {
  if (match === 'exact') return requested === path
  return match === 'prefix' ? requested.startsWith(path) : `${requested}/`.startsWith(`${path}/`)
}

/**
 * Orders routes as a router tries them: a named host before a wildcard and that before `*`, then an
 * exact path, then the longer path.
 */
export function compareRoutes(left: Route, right: Route): number {
  const rank = (route: Route): number => ['exact', 'segments', 'prefix'].indexOf(route.match)
  return (
    Number(left.host === ANY_HOST) - Number(right.host === ANY_HOST) ||
    Number(isWildcard(left.host)) - Number(isWildcard(right.host)) ||
    Number(right.match === 'exact') - Number(left.match === 'exact') ||
    right.path.length - left.path.length ||
    rank(left) - rank(right) ||
    Number(getRouteKey(left) > getRouteKey(right)) - Number(getRouteKey(left) < getRouteKey(right))
  )
}

/** Without a label for routers, a node that joins becomes one only while there are fewer. */
export const DEFAULT_ROUTERS = 20
/** The value of the setting `nodeLabel` that makes every node a router. */
export const ALL_NODES = '*'

/** Returns whether the setting `nodeLabel` lets any node be a router, whatever its labels. */
export function isAnyNode(nodeLabel: string): boolean {
  return nodeLabel === '' || nodeLabel === ALL_NODES
}

/** Returns whether the setting `nodeLabel` lets a node be a router. */
export function matchesNodeLabel(
  nodeLabel: string,
  findLabel: (key: string) => string | undefined,
): boolean {
  if (isAnyNode(nodeLabel)) return true
  const [key = '', ...rest] = nodeLabel.split('=')
  return rest.length === 0 ? findLabel(key) !== undefined : findLabel(key) === rest.join('=')
}

/** Returns whether a certificate can be ordered for this host, which is in lower case. */
export function isPublicName(host: string): boolean {
  const labels = host.split('.')
  return (
    host.length <= HOST_LENGTH_MAX &&
    labels.length > 1 &&
    labels.every((label) => HOST_LABEL.test(label)) &&
    !/\.\d+$/.test(host)
  )
}
