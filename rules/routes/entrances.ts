/**
 * Says who can reach what. An entrance is a way from outside to a port
 * of a service: a route, a published port, or the host's network. A canary has the entrances of its
 * service. `openings.ts` compares the entrances before and after a change.
 */
import { emptyRoute, type Route } from '../../proto/gen/routes.ts'
import { emptyPortConfig, type PortConfig } from '../../proto/gen/types.ts'
import { ANY_HOST, compareRoutes, getRouteKey, getWildcard, matchesPath } from './route.ts'

/** What a service offers to clients outside of the swarm. */
export type Site = {
  readonly service: string
  readonly routes: readonly Route[]
  readonly ports: readonly PortConfig[]
  /** The ports of a database's container that are open to the internet only on request. */
  readonly publicPorts?: readonly number[]
  /** The ports of its TCP and TLS routes on which a database answers. */
  readonly databasePorts?: readonly number[]
  /** A macvlan network and that of a plugin count too, because nothing stands in front of them. */
  readonly isOnHostNetwork: boolean
}

export type Limit = Pick<PortConfig, 'address' | 'interface' | 'isPrivate'>

export type Entrance = {
  readonly kind: 'route' | 'port' | 'network'
  readonly service: string
  /** Such as `route shop.example.com/admin` or `published port 8080`. */
  readonly name: string
  /** The paths, the container's port and the guards. The other kinds have all paths and no guard. */
  readonly route: Route
  /** What limits the clients of a published port. */
  readonly limit: Limit
  readonly protocol: PortConfig['protocol']
}

/** An entrance, and a path that a client asks it for. */
export type Way = { readonly entrance: Entrance; readonly requested: string }

/** Stands for any characters that no route names. */
export const OTHER = '*'

/** Returns all entrances of a service that can carry a request. */
export function listEntrances(site: Site): readonly Entrance[] {
  const { service, routes, ports, isOnHostNetwork } = site
  const newEntrance = (
    kind: Entrance['kind'],
    name: string,
    route: Route,
    port: PortConfig = emptyPortConfig,
  ) => ({
    kind,
    service,
    name,
    route,
    limit: port,
    protocol: port.protocol,
  })
  return [
    ...routes.map((route) => newEntrance('route', `route ${getRouteKey(route)}`, route)),
    ...ports
      .filter(({ targetPort }) => targetPort > 0)
      .map((port) =>
        newEntrance('port', nameOfPort(port), { ...emptyRoute, port: port.targetPort }, port),
      ),
    ...(isOnHostNetwork ? [newEntrance('network', "the host's network", emptyRoute)] : []),
  ]
}

/** Names the port of the container that an entrance leads to. */
export function targetOf({ route, protocol }: Entrance): string {
  return `${route.port}/${protocol}`
}

export function nameOfPort({ publishedPort, targetPort, protocol }: PortConfig): string {
  const suffix = protocol === 'tcp' ? '' : `/${protocol}`
  return `published port ${publishedPort === 0 ? '' : `${publishedPort}:`}${targetPort}${suffix}`
}

/** Returns whether each client of the first port could also use the second one. */
export function isWithinLimit(inner: Limit, outer: Limit): boolean {
  return ['', placeOf(inner)].includes(placeOf(outer)) && (inner.isPrivate || !outer.isPrivate)
}

function placeOf({ address, interface: device }: Limit): string {
  return device || (['0.0.0.0', '::'].includes(address) ? '' : address)
}

/** Follows requests through some entrances as a router does. `spend` learns of the work. */
export class EntranceMap {
  readonly entrances: readonly Entrance[]
  readonly #byHost: ReadonlyMap<string, readonly Entrance[]>
  /** The routes by their host and path, and the lengths of all paths, longest first. */
  readonly #byPlace: ReadonlyMap<string, readonly Entrance[]>
  readonly #lengths: readonly number[]
  readonly #spend: (steps: number) => void

  constructor(entrances: readonly Entrance[], spend: (steps: number) => void = () => {}) {
    this.entrances = entrances
    this.#spend = spend
    const routes = entrances
      .filter(({ kind }) => kind === 'route')
      .sort((left, right) => compareRoutes(left.route, right.route))
    this.#byHost = Map.groupBy(routes, ({ route }) => route.host)
    this.#byPlace = Map.groupBy(routes, ({ route }) => route.host + route.path)
    this.#lengths = [...new Set(routes.map(({ route }) => route.path.length))].sort((a, b) => b - a)
  }

  /** Returns the routes that can get requests for a host, in the order in which routers try them. */
  listRoutes(host: string): readonly Entrance[] {
    const routes = listHosts(host).flatMap((each) => this.#byHost.get(each) ?? [])
    this.#spend(1 + routes.length)
    return routes
  }

  /** Returns the route that gets a request. */
  find(host: string, path: string): Entrance | undefined {
    for (const each of listHosts(host).filter((name) => this.#byHost.has(name))) {
      this.#spend(this.#lengths.length)
      for (const length of this.#lengths) {
        const routes = this.#byPlace.get(each + path.slice(0, length))
        const found = routes?.find(({ route }) => matchesPath(route, path))
        if (found !== undefined) return found
      }
    }
    return undefined
  }

  /** Returns the ways in which a task can be asked for this path. */
  listWays(path: string): readonly Way[] {
    return this.entrances.flatMap((entrance) => {
      const { kind, route } = entrance
      this.#spend((1 + route.stripPrefixes.length) ** 2)
      if (kind !== 'route') return { entrance, requested: path }
      if (route.redirect !== undefined) return []
      if (route.stripPrefixes.length === 0 && !matchesPath(route, path)) return []
      const prefixed = route.stripPrefixes.flatMap((each) => [each + path.slice(1), each + path])
      return [...new Set([path, ...prefixed])]
        .filter((each) => matchesPath(route, each) && !each.includes('//'))
        .filter((each) => rewrite(route, each) === path && this.find(route.host, each) === entrance)
        .map((requested) => ({ entrance, requested }))
    })
  }

  /** Returns the paths of a task at which the ways to it can change. */
  listBorders(): readonly string[] {
    return [...this.#byHost.values()].flatMap((entrances) => {
      const prefixes = [...new Set(entrances.flatMap(({ route }) => route.stripPrefixes))]
      const paths = [...entrances.map(({ route }) => route.path), ...prefixes]
      this.#spend(paths.length * (1 + prefixes.length))
      return paths.flatMap((path) => [
        path,
        ...prefixes.filter((each) => path.startsWith(each)).map((each) => strip(each, path)),
      ])
    })
  }
}

/** Returns one path for each group of paths that routes with these borders treat alike. */
export function listSamples(borders: readonly string[]): readonly string[] {
  const samples = [...new Set(['', ...borders])]
    .flatMap((path) => [path, `${path}/`, `${path}/${OTHER}`, `${path}${OTHER}`])
    .filter((path) => path.startsWith('/') && !path.includes('//'))
  return [...new Set(samples)].sort((left, right) => left.length - right.length)
}

function listHosts(host: string): readonly string[] {
  return [...new Set([host, getWildcard(host), ANY_HOST])]
}

function rewrite({ stripPrefixes }: Route, path: string): string {
  const prefix = stripPrefixes.find((each) => path.startsWith(each))
  return prefix === undefined ? path : strip(prefix, path)
}

function strip(prefix: string, path: string): string {
  return `/${path.slice(prefix.length).replace(/^\//, '')}`
}
