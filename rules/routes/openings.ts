/**
 * Compares who can reach what before and after a change. Rollbacks,
 * warnings, grants, Git and the agents' tools all ask this file. It looks from both ends:
 * - A request that had to pass a guard must still pass it.
 * - A path of a task that was behind a guard must get no way with a weaker one, whatever its host.
 *
 * A program may serve the same pages on several ports, and may ignore the case of a path. So a new
 * port of any protocol, or another case, counts as a way around a guard.
 */
import { isEqual } from '../../lib/equal.ts'
import type { Route } from '../../proto/gen/routes.ts'
import {
  type Entrance,
  EntranceMap,
  isWithinLimit,
  listEntrances,
  listSamples,
  type Site,
  targetOf,
  type Way,
} from './entrances.ts'
import { formatLoosened, hasGuard, type Loosened, listGuards, listLoosened } from './guards.ts'
import { isStream } from './route.ts'

/** `is` lets clients in whom `was` kept out. */
export type Wider = {
  readonly kind: 'wider'
  readonly was: Entrance
  readonly is: Entrance
  /** The shortest request that opens. */
  readonly host: string
  readonly path: string
  /** Whether `was` got this very request. Otherwise `is` is another way to the same page. */
  readonly isOfRequest: boolean
  readonly loosened: readonly Loosened[]
}

export type Opening =
  | Wider
  /** A service stays, but no guard is left for a path. The next change could open that unnoticed. */
  | { readonly kind: 'ended'; readonly was: Entrance }
  /** A TCP or TLS route lets everybody reach a database. `was` is that new route. */
  | { readonly kind: 'database'; readonly was: Entrance }
  /** The routes of the service are too many to compare. */
  | { readonly kind: 'unknown'; readonly was: Entrance }

/** A leader compares on its main thread. */
const STEPS_MAX = 500_000

/** Returns what a change opens. A service that only `before` has is removed. */
export function listOpenings(before: readonly Site[], after: readonly Site[]): readonly Opening[] {
  const earlier = new Map(before.map((site) => [site.service, site]))
  const ofDatabases = after.flatMap((site) => {
    const former = earlier.get(site.service)
    return [...listOpenedPorts(former, site), ...listOpenedStreams(former, site)]
  })
  return [...listPastGuards(before, after), ...ofDatabases]
}

/** Finds the routes that lead everybody to a database's port, unless a route did so before. */
function listOpenedStreams(before: Site | undefined, after: Site): readonly Opening[] {
  const known = new Set(before ? listOpenStreams(before).map(targetOf) : [])
  return listOpenStreams(after)
    .filter((each) => !known.has(targetOf(each)))
    .map((was) => ({ kind: 'database', was }))
}

function listOpenStreams(site: Site): readonly Entrance[] {
  const { databasePorts = [] } = site
  if (databasePorts.length === 0) return []
  return listEntrances(site).filter(
    ({ route }) =>
      isStream(route) &&
      databasePorts.includes(route.port) &&
      (route.allowed.length === 0 || route.allowed.some((subnet) => subnet.endsWith('/0'))),
  )
}

/** Finds the ports of databases that become public. A new one would be private by default. */
function listOpenedPorts(before: Site | undefined, after: Site): readonly Wider[] {
  const { publicPorts = [] } = after
  if (publicPorts.length === 0 && !before?.ports.some(({ isPrivate }) => isPrivate)) return []
  const listPorts = (site: Site) => listEntrances(site).filter(({ kind }) => kind === 'port')
  const old = Map.groupBy(before ? listPorts(before) : [], targetOf)
  return listPorts(after).flatMap((is): readonly Wider[] => {
    const peers = old.get(targetOf(is)) ?? []
    const closed = peers.find(({ limit }) => limit.isPrivate)
    const was = closed ?? (publicPorts.includes(is.route.port) ? is : undefined)
    const how = closed ? 'is no longer private' : 'opens a database to the internet'
    const loosened = [{ guard: 'allow', how }] as const
    if (!was || is.limit.isPrivate || peers.some(({ limit }) => isWithinLimit(is.limit, limit)))
      return []
    return [{ kind: 'wider', was, is, host: '', path: '/', isOfRequest: true, loosened }]
  })
}

function listPastGuards(before: readonly Site[], after: readonly Site[]): readonly Opening[] {
  const later = new Map(after.map((site) => [site.service, site]))
  const guarded = before.filter(
    (site) => site.routes.some(hasGuard) && !isEqual(site, later.get(site.service)),
  )
  if (guarded.length === 0) return []
  const comparison = new Comparison()
  try {
    comparison.compareRequests(before, after, guarded)
    for (const site of guarded) {
      const next = later.get(site.service)
      if (next !== undefined) comparison.comparePaths(site, next)
    }
    return comparison.list()
  } catch (error) {
    if (!(error instanceof TooMuchWork)) throw error
    return guarded
      .filter(({ service }) => later.has(service))
      .flatMap((site) => listEntrances(site).find(({ route }) => hasGuard(route)) ?? [])
      .map((was) => ({ kind: 'unknown', was }))
  }
}

/** Says what opens. */
export function describeOpening(opening: Opening): string {
  const { was } = opening
  const guards = listGuards(was.route).join(' and ')
  if (opening.kind === 'ended')
    return `${was.name} no longer protects ${was.service} with ${guards}, so a later route could open it`
  if (opening.kind === 'database')
    return `${was.name} opens the database of ${was.service} to the internet, unless allow= limits its clients`
  if (opening.kind === 'unknown')
    return `${was.service} has too many routes and options to tell whether its guards still hold`
  const { is, loosened } = opening
  if (was.kind === 'port')
    return `${is.name} of ${is.service} ${formatLoosened(loosened)}, and lets more clients in`
  if (is.name === was.name && opening.isOfRequest)
    return `${is.name} ${formatLoosened(loosened)}, and lets more clients in`
  const verb = opening.isOfRequest || targetOf(is) === targetOf(was) ? 'opens' : 'may open'
  const lost = loosened.map(({ guard }) => guard).join(' and ')
  return `${is.name} of ${is.service} ${verb} what ${was.name} protects with ${lost}, and lets more clients in`
}

class TooMuchWork extends Error {}

class Comparison {
  readonly #found = new Map<string, Opening>()
  readonly #loosened = new Map<Route, Map<Route, readonly Loosened[]>>()
  #steps = 0

  readonly #spend = (steps: number): void => {
    this.#steps += steps
    if (this.#steps > STEPS_MAX) throw new TooMuchWork()
  }

  list(): readonly Opening[] {
    const all = [...this.#found.values()]
    const named = new Set(all.flatMap(({ kind, was }) => (kind === 'wider' ? was.route : [])))
    return all.filter(({ kind, was }) => kind === 'wider' || !named.has(was.route))
  }

  /** Finds the requests that pass a weaker guard than before. */
  compareRequests(before: readonly Site[], after: readonly Site[], guarded: readonly Site[]): void {
    const [old, next] = [this.#newMap(before), this.#newMap(after)]
    const [oldNames, nextNames] = [old, next].map(({ entrances }) => new Set(entrances.map(idOf)))
    const services = new Set(guarded.map(({ service }) => service))
    // Another service shows its own pages, unless it takes the place of the first one.
    const isHeir = (was: Entrance, is: Entrance): boolean =>
      was.service === is.service || !(nextNames?.has(idOf(was)) || oldNames?.has(idOf(is)))
    const hosts = [...before, ...after].flatMap(({ routes }) => routes.map(({ host }) => host))
    for (const host of new Set(hosts)) {
      const routes = [...old.listRoutes(host), ...next.listRoutes(host)]
      if (!routes.some(({ service, route }) => services.has(service) && hasGuard(route))) continue
      for (const path of listSamples(routes.map(({ route }) => route.path))) {
        const [was, is] = [old.find(host, path), next.find(host, path)]
        if (was && is && !was.route.redirect && !is.route.redirect && isHeir(was, is))
          this.#note({ was, is, host, path, isOfRequest: true })
      }
    }
  }

  /** Finds the paths of one service's tasks that get a weaker way, or lose their last guard. */
  comparePaths(before: Site, after: Site): void {
    const [old, next] = [this.#newMap([before]), this.#newMap([after])]
    const known = new Set(old.entrances.map(({ name }) => name))
    for (const path of listSamples([...old.listBorders(), ...next.listBorders()])) {
      const [were, are] = [old.listWays(path), next.listWays(path)]
      const inLowerCase = path === path.toLowerCase() ? [] : old.listWays(path.toLowerCase())
      for (const way of are) {
        this.#compareWay(were, way)
        if (!known.has(way.entrance.name)) this.#compareWay(inLowerCase, way)
      }
      if (are.some(({ entrance }) => hasGuard(entrance.route))) continue
      for (const { entrance: was } of were)
        if (hasGuard(was.route)) this.#found.set(idOf(was), { kind: 'ended', was })
    }
  }

  #compareWay(ways: readonly Way[], { entrance: is, requested }: Way): void {
    this.#spend(ways.length)
    const all = ways.map(({ entrance }) => entrance)
    const atPort = all.filter(
      ({ route, protocol }) => route.port === is.route.port && protocol === is.protocol,
    )
    const admitsAll = (was: Entrance): boolean =>
      isWithinLimit(is.limit, was.limit) && this.#listLoosened(was.route, is.route).length === 0
    // An entrance may follow its program to another port.
    const peers =
      atPort.length > 0 ? atPort : all.filter((was) => hasGuard(was.route) || was.name === is.name)
    if (peers.some(admitsAll)) return
    const was = [...atPort, ...all].find(
      ({ route }) => this.#listLoosened(route, is.route).length > 0,
    )
    if (was !== undefined)
      this.#note({ was, is, host: is.route.host, path: requested, isOfRequest: false })
  }

  #note(found: Omit<Wider, 'kind' | 'loosened'>): void {
    const { was, is } = found
    const loosened = this.#listLoosened(was.route, is.route)
    if (loosened.length > 0)
      this.#found.getOrInsert(`${idOf(was)} ${idOf(is)}`, { ...found, kind: 'wider', loosened })
  }

  #listLoosened(was: Route, is: Route): readonly Loosened[] {
    return this.#loosened
      .getOrInsertComputed(was, () => new Map())
      .getOrInsertComputed(is, () => {
        const pairs = was.allowed.length * is.allowed.length + was.denied.length * is.denied.length
        this.#spend(is.users.size + pairs / 10)
        return listLoosened(was, is)
      })
  }

  #newMap(sites: readonly Site[]): EntranceMap {
    return new EntranceMap(sites.flatMap(listEntrances), this.#spend)
  }
}

function idOf({ service, name }: Entrance): string {
  return `${service} ${name}`
}
