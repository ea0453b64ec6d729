/**
 * Generates the maps in which HAProxy finds a request's route, and the rules that look it up. HAProxy
 * keeps each map in a tree, so a lookup does not get slower with the number of routes.
 *
 * A request's key is its host, its path and `?`, which no path contains. The longest entry that the
 * key begins with wins, which gives the order of `compareRoutes`.
 */
import {
  ANY_HOST,
  API_SERVICE_ID,
  endsTls,
  isStream,
  isWildcard,
} from '../../rules/routes/route.ts'
import { isGuarded, type PlannedRoute, type RoutePlan } from './route-plan.ts'
import { when } from './syntax.ts'

export const MAPS = {
  routes: 'routes.map',
  /** The routes in lower case. Only those that keep clients out have their name as the value. */
  guards: 'guards.map',
  /**
   * Whether the swarm gets the host's certificate (`swarm` or `demand`), or the task does (`task`).
   */
  hosts: 'hosts.map',
  /** The routes whose requests go to a task, with the protocols for which that holds. */
  holds: 'holds.map',
  /** Whether the route lets every request be repeated (`yes` or `no`). */
  repeats: 'repeats.map',
  /** The backend that takes a TLS connection. */
  sni: 'sni.map',
  /** The backend that takes a connection after the router has ended TLS. */
  tcp: 'tcp.map',
} as const

/** The backends that are not routes. */
export const UNKNOWN = 'unknown'
export const MISDIRECTED = 'misdirected'
export const TO_WEB = 'to-web'
export const TO_TCP = 'to-tcp'
export const TO_API = 'to-api'
export const ON_DEMAND = 'demand'

type Entry = readonly [key: string, value: string]

/** Returns the contents of the maps by file name. */
export function formatMaps(plan: RoutePlan): ReadonlyMap<string, string> {
  return new Map([...listMaps(plan)].map(([file, entries]) => [file, formatMap(entries)]))
}

/** Returns the entries of the maps by file name. If several have the same key, the first counts. */
export function listMaps({ routes }: RoutePlan): ReadonlyMap<string, ReadonlyMap<string, string>> {
  const streams = routes.filter(({ route }) => isStream(route))
  const certified = routes.filter(({ route }) => endsTls(route))
  const approving = routes.filter(({ route }) => route.approvalPath !== '')
  const api = routes.filter(({ serviceId }) => serviceId === API_SERVICE_ID)
  const byPath = (getValue: (route: PlannedRoute) => string): readonly Entry[] =>
    routes.flatMap((each) => listKeys(each).map((key): Entry => [key, getValue(each)]))
  const guards = byPath((each) => (isGuarded(each) && !isStream(each.route) ? each.name : 'open'))
  const maps: readonly (readonly [string, readonly Entry[]])[] = [
    [MAPS.routes, byPath(({ route, name }) => (isStream(route) ? MISDIRECTED : name))],
    [MAPS.repeats, byPath(({ route }) => (route.isIdempotent ? 'yes' : 'no'))],
    [MAPS.guards, guards.map(([key, value]) => [key.toLowerCase(), value])],
    [
      MAPS.hosts,
      [
        ...byHost(approving, () => ON_DEMAND),
        ...byHost([...certified, ...api], () => 'swarm'),
        ...byHost(routes, () => 'task'),
      ],
    ],
    [
      MAPS.sni,
      [
        ...byHost(api, () => TO_API),
        ...byHost(streams, ({ route, name }) => (route.scheme === 'tls' ? name : TO_TCP)),
        ...byHost(certified, () => TO_WEB),
      ],
    ],
    [
      MAPS.holds,
      routes
        .filter(({ route, fault }) => route.redirect === undefined && fault === undefined)
        .map(({ name, route }) => [name, route.plainHttp === 'redirect' ? 'https' : 'both']),
    ],
    [MAPS.tcp, byHost(streams, ({ name }) => name)],
  ]
  return new Map(maps.map(([file, entries]) => [file, keepFirst(entries)]))
}

function keepFirst(entries: readonly Entry[]): ReadonlyMap<string, string> {
  const kept = new Map<string, string>()
  for (const [key, value] of entries) if (!kept.has(key)) kept.set(key, value)
  return kept
}

export function formatMap(entries: ReadonlyMap<string, string>): string {
  return [...entries].map(([key, value]) => `${key} ${value}\n`).join('')
}

/** The actions that put a request's host and path into the variables for a lookup. */
export const READ_PLACE: readonly string[] = [
  'set-var(txn.path) path',
  'set-var(txn.host) req.fhdr(host),field(1,:),lower,rtrim(.)',
]

export type Lookup = {
  /** The variable for the result, which is `UNKNOWN` if nothing matches. */
  readonly into: string
  readonly map: string
  /** The variable with the path. Without it, only the host is looked up. */
  readonly path?: string
  readonly condition?: string
}

/** Returns the actions that look up `txn.host`, then the wildcard that covers it, and then `*`. */
export function formatLookup(plan: RoutePlan, lookup: Lookup): readonly string[] {
  const { into, map, path, condition } = lookup
  const find = `${path === undefined ? 'map_str' : `concat(,${path},?),map_beg`}(${map},${UNKNOWN})`
  return [
    `set-var(${into}) var(txn.host),${find}${condition === undefined ? '' : ` if ${condition}`}`,
    ...when(
      plan.routes.some(({ route }) => isWildcard(route.host)),
      `set-var(${into}) var(txn.host),regsub(^[^.]+,*),${find} if { var(${into}) -m str ${UNKNOWN} }`,
    ),
    ...when(
      plan.routes.some(({ route }) => route.host === ANY_HOST),
      `set-var(${into}) str(${ANY_HOST}),${find} if { var(${into}) -m str ${UNKNOWN} }`,
    ),
  ]
}

function listKeys({ route: { host, path, match } }: PlannedRoute): readonly string[] {
  if (path === '') return [`${host}/`]
  return { exact: ['?'], segments: ['/', '?'], prefix: [''] }[match].map((end) => host + path + end)
}

function byHost(
  routes: readonly PlannedRoute[],
  getValue: (route: PlannedRoute) => string,
): readonly Entry[] {
  return routes.map((each) => [each.route.host, getValue(each)])
}
