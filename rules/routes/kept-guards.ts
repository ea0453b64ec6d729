/**
 * Writes guards into routes, so that they open nothing (`openings.ts`). An automatic rollback uses
 * this for the older routes, and a preview for those that replace the routes of its file.
 */
import { formatFields } from '../../lib/docker/csv.ts'
import type { Route } from '../../proto/gen/routes.ts'
import { OTHER } from './entrances.ts'
import type { Guard } from './guards.ts'
import type { Wider } from './openings.ts'
import { getRouteName, parseRouteFields } from './parse-route.ts'
import { getRouteKey } from './route.ts'
import { findMiddleware, hasOption, type Middlewares } from './route-options.ts'

/** The routes of one service as users write them, by their names. */
export type RouteTexts = ReadonlyMap<string, string>

const GUARDS: readonly Guard[] = ['user', 'login', 'allow', 'deny']

export function toRouteTexts(texts: readonly string[]): RouteTexts {
  return new Map(texts.map((text) => [getRouteName(text), text]))
}

/**
 * Returns the routes with the guards of `source`, which is the text of `opening.was`. If only a part
 * of a route opens, that part becomes a route of its own. The result can be invalid, because some
 * options exclude a guard.
 */
export function withKeptGuards(
  texts: RouteTexts,
  opening: Wider,
  source: string,
  middlewares: Middlewares,
): RouteTexts {
  const { route } = opening.is
  const place = choosePlace(opening)
  const key = getRouteKey(place)
  const text = texts.get(key) ?? moveRoute(texts.get(getRouteKey(route)) ?? '', route, place)
  const expand = (option: string): readonly string[] => {
    const used = middlewares.get(findMiddleware(option) ?? '')
    return used === undefined ? [option] : parseRouteFields(used)
  }
  const lost = opening.loosened.map(({ guard }) => guard)
  const taken = parseRouteFields(source)
    .slice(1)
    .filter((option) => lost.some((guard) => setsGuard(expand(option), guard)))
  // Lists of denied addresses add up. A route can have each other guard only once.
  const replaced = GUARDS.filter(
    (each) => each !== 'deny' && setsGuard(taken.flatMap(expand), each),
  )
  const [target = '', ...options] = parseRouteFields(text)
  const kept = options.flatMap((option) => {
    if (taken.includes(option)) return []
    if (!replaced.some((guard) => setsGuard(expand(option), guard))) return option
    return expand(option).filter((each) => !GUARDS.some((guard) => setsGuard([each], guard)))
  })
  return new Map(texts).set(key, formatFields([target, ...kept, ...taken]))
}

/** Gives a route without a container's port this one, unless it is 0. */
export function withPort(text: string, port: number): string {
  const [target = '', ...options] = parseRouteFields(text)
  return port === 0 ? text : formatFields([`${target}:${port}`, ...options])
}

function setsGuard(options: readonly string[], guard: Guard): boolean {
  return hasOption(options, guard) || (guard === 'user' && hasOption(options, 'preflight'))
}

function choosePlace({ was, is, host, path }: Wider): Route {
  const start = path.replace(OTHER, '')
  const isWhole = start.replace(/\/$/, '') === is.route.path.replace(/\/$/, '')
  if (isWhole) return { ...is.route, host }
  const { match } = was.route
  return { ...is.route, host, match, path: match === 'segments' ? start.replace(/\/$/, '') : start }
}

/** Returns a route at another place, which sends its requests where the given one does. */
function moveRoute(text: string, from: Route, { host, path, match, port }: Route): string {
  const options = parseRouteFields(text)
    .slice(1)
    .filter((option) => !['match', 'probe', 'approve'].some((name) => hasOption([option], name)))
    .map((option) => (option.trim().toLowerCase() === 'strip' ? `strip=${from.path}` : option))
  const target = `${host}${path}${port === 0 ? '' : `:${port}`}`
  return formatFields([target, ...(match === 'segments' ? [] : [`match=${match}`]), ...options])
}
