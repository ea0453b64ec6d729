/**
 * Serves a new route without a reload. HAProxy cannot add a backend while it runs, so the
 * configuration has spare ones for routes without options. A new route borrows one until the next
 * reload, and runtime commands add its entries to the maps.
 */
import { isEqual } from '../../lib/equal.ts'
import { emptyRoute, type PlainHttp, type Route } from '../../proto/gen/routes.ts'
import { compareRoutes, isStream } from '../../rules/routes/route.ts'
import { listMaps, MAPS } from './maps.ts'
import type { PlannedRoute, RoutePlan } from './route-plan.ts'

const COUNTS: readonly (readonly [PlainHttp, number])[] = [
  ['redirect', 32],
  ['allow', 8],
  ['only', 8],
]

/** As in the name of a route's backend, the part before `_` is the key of its canaries. */
export const SPARES: readonly PlannedRoute[] = COUNTS.flatMap(([plainHttp, count]) =>
  Array.from({ length: count }, (_, at) => ({
    name: `spare-${plainHttp}-${at}_route`,
    serviceId: '',
    key: '',
    route: { ...emptyRoute, plainHttp },
    fault: undefined,
  })),
)

/** The routes that a worker serves. */
export type Served = {
  readonly plan: RoutePlan
  /** The spare backend of each route that has borrowed one, by the name of its own. */
  readonly lent: ReadonlyMap<string, string>
}

export type Loan = Served & {
  /** They must follow the commands that give the backends their tasks. */
  readonly commands: readonly string[]
}

/** Returns undefined unless `wanted` only adds routes for which spare backends are left. */
export function lendSpares(served: Served, wanted: RoutePlan): Loan | undefined {
  const known = new Map(served.plan.routes.map((each) => [each.name, each]))
  const { kept = [], added = [] } = Object.groupBy(wanted.routes, ({ name }) =>
    known.has(name) ? 'kept' : 'added',
  )
  if (kept.length < known.size || !kept.every((each) => isEqual(each, known.get(each.name))))
    return undefined
  const lent = new Map(served.lent)
  for (const { name, route, fault } of added) {
    const taken = new Set(lent.values())
    const spare = SPARES.find((each) => !taken.has(each.name) && fits(route, each.route))
    if (spare === undefined || fault !== undefined) return undefined
    lent.set(name, spare.name)
  }
  const commands = listMapCommands(renameLent(served), renameLent({ plan: wanted, lent }))
  return commands && { plan: wanted, lent, commands }
}

/**
 * Returns `served` with those new routes of `wanted` that need not wait for its other changes, or
 * undefined if there are none. A route waits if it could get the requests for one of those.
 */
export function findPlainPart(served: RoutePlan, wanted: RoutePlan): RoutePlan | undefined {
  const gone = new Map(served.routes.map((each) => [each.name, each]))
  const waiting = new Set<string>()
  const added: PlannedRoute[] = []
  for (const each of wanted.routes) {
    const { name, route, fault } = each
    const isPlain =
      fault === undefined && fits(route, { ...emptyRoute, plainHttp: route.plainHttp })
    if (isEqual(each, gone.get(name))) gone.delete(name)
    else if (isPlain && !gone.has(name) && !route.host.startsWith('*')) added.push(each)
    else waiting.add(route.host)
  }
  for (const { route } of gone.values()) waiting.add(route.host)
  const free = added.filter(({ route }) => !waiting.has(route.host))
  if (free.length === 0) return undefined
  const routes = [...served.routes, ...free].sort((a, b) => compareRoutes(a.route, b.route))
  return { ...served, routes }
}

/** Returns the plan with the names of the backends that really serve its routes. */
export function renameLent({ plan, lent }: Served): RoutePlan {
  if (lent.size === 0) return plan
  const routes = plan.routes.map((each) => {
    const name = lent.get(each.name)
    return name === undefined ? each : { ...each, name }
  })
  return { ...plan, routes }
}

/** The place, the port and the scheme are in the maps and the servers, and not in the backend. */
function fits(route: Route, spare: Route): boolean {
  const { host, path, match, port, scheme } = route
  return !isStream(route) && isEqual(route, { ...spare, host, path, match, port, scheme })
}

/** The map of routes comes last, because it lets the requests in. */
function listMapCommands(before: RoutePlan, after: RoutePlan): readonly string[] | undefined {
  const old = listMaps(before)
  const commands: string[] = []
  const maps = [...listMaps(after)].sort(
    ([a], [b]) => Number(a === MAPS.routes) - Number(b === MAPS.routes),
  )
  for (const [file, entries] of maps)
    for (const [key, value] of entries) {
      const present = old.get(file)?.get(key)
      if (present === undefined) commands.push(`add map ${file} ${key} ${value}`)
      else if (present !== value) return undefined
    }
  return commands
}
