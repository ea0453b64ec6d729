/**
 * Keeps an automatic change from widening access (docs/failed-deployments.md). Older specs return
 * with the guards that the services have now, and without the routes and ports that have closed
 * since, because nobody has asked to open those. A preview gets the guards of its file likewise.
 */

import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { formatServiceName } from '../../../lib/docker/names.ts'
import { isRouteLabel, newRouteLabels, TRAEFIK_LABEL } from '../../../lib/docker/route-labels.ts'
import { isEqual } from '../../../lib/equal.ts'
import type { StackDeploy } from '../../../proto/gen/control.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import { emptyServiceSpec, type ServiceSpec } from '../../../proto/gen/specs.ts'
import { emptyPortConfig, type PortConfig } from '../../../proto/gen/types.ts'
import { nameOfSpec } from '../../../proto/object-name.ts'
import { PUBLIC_PORTS_LABEL } from '../../../rules/docker/public-ports.ts'
import {
  EntranceMap,
  isWithinLimit,
  listEntrances,
  nameOfPort,
  OTHER,
} from '../../../rules/routes/entrances.ts'
import { hasGuard } from '../../../rules/routes/guards.ts'
import {
  type RouteTexts,
  toRouteTexts,
  withKeptGuards,
  withPort,
} from '../../../rules/routes/kept-guards.ts'
import { listOpenings, type Opening, type Wider } from '../../../rules/routes/openings.ts'
import { getRouteName } from '../../../rules/routes/parse-route.ts'
import { getRouteKey } from '../../../rules/routes/route.ts'
import { listRouteTexts } from '../../../rules/routes/service-routes.ts'
import type { View } from '../../store/view.ts'
import { isOnHostNetwork } from '../specs/private-ports.ts'
import { listStackServices } from '../stacks.ts'
import { keepPortsClosed } from './kept-ports.ts'
import { getRoutingSpec, listRoutes, readRoutes } from './routes.ts'
import { toSite } from './sites.ts'

type Specs = readonly ServiceSpec[]
export type Kept = { readonly specs: Specs; readonly notes: readonly string[] }
/** `hasClosed` says whether a route or port of the older specs is left out. */
type Closed = Kept & { readonly hasClosed: boolean }

/** A route that gets a guard can uncover another opening, but seldom more than once. */
const ROUNDS_MAX = 4

/** Returns the `older` specs so that they open nothing beyond the `present` ones, and what is kept. */
export function keepGuards(view: View, present: Specs, older: Specs): Closed {
  const closed = keepClosed(view, present, older)
  const { specs, notes } = addGuards(view, present, closed.specs, () => true)
  // Some options exclude a guard, and some services have too many routes to compare.
  const open = new Set(
    compare(view, present, specs).flatMap((opening) =>
      opening.kind === 'ended' ? [] : (opening.kind === 'wider' ? opening.is : opening.was).service,
    ),
  )
  const unchanged = specs.map((spec) =>
    open.has(nameOfSpec(spec)) ? withEntrancesOf(view, findNamesake(present, spec), spec) : spec,
  )
  const ofUnchanged = [...open].map((name) => `service ${name} keeps its routes and ports`)
  const hasClosed = closed.notes.length > 0
  return { specs: unchanged, notes: [...closed.notes, ...notes, ...ofUnchanged], hasClosed }
}

/** Does the same for one service. */
export function keepServiceGuards(
  view: View,
  present: ServiceSpec | undefined,
  older: ServiceSpec | undefined,
): Omit<Closed, 'specs'> & { readonly spec: ServiceSpec | undefined } {
  const { specs, ...rest } = keepGuards(view, present ? [present] : [], older ? [older] : [])
  return { spec: specs[0], ...rest }
}

/** Does the same for the services of a stack. */
export function keepStackGuards(view: View, stack: string, older: Specs): Closed {
  const present = listStackServices(view, stack).flatMap(({ spec }) => spec ?? [])
  return keepGuards(view, present, older)
}

/** Gives the routes of a preview that have no guard of their own those of the file's routes. */
export function inheritGuards(
  view: View,
  { name: stack, services, routeEdit }: StackDeploy,
): Pick<StackDeploy, 'routeEdit'> & Pick<Kept, 'notes'> {
  if (routeEdit === undefined || getRoutingSpec(view).previewLogin !== '')
    return { routeEdit, notes: [] }
  const notes: string[] = []
  const groups = Map.groupBy(routeEdit.add, ({ service }) => formatServiceName(stack, service))
  const add = [...groups].flatMap(([name, routes]) => {
    const inFile = services.find((spec) => nameOfSpec(spec) === name)
    const [first] = routes
    if (first === undefined || !listRoutes(view, inFile).some(hasGuard)) return routes
    const texts = routes.map(({ text }) => text)
    const labels = new Map([
      [STACK_LABEL, stack],
      ...Object.entries(newRouteLabels(texts, () => false)),
    ])
    const given = { ...emptyServiceSpec, annotations: { name, labels } }
    const own = new Set(listRoutes(view, given).filter(hasGuard).map(getRouteKey))
    const file = { ...emptyServiceSpec, annotations: inFile?.annotations }
    const kept = addGuards(view, [file], [given], (route) => !own.has(getRouteKey(route)))
    if (kept.notes.length === 0) return routes
    notes.push(`the preview's routes of ${first.service} get the guards of those in the file`)
    return [...readTexts(view, kept.specs[0]).values()].map((text) => ({ ...first, text }))
  })
  return { routeEdit: { ...routeEdit, add }, notes }
}

/**
 * Leaves out the routes and ports that have closed. The service then keeps those new ones that may
 * have taken their place, unless they would show the older program to more clients than it had.
 */
function keepClosed(view: View, present: Specs, older: Specs): Kept {
  const { middlewares } = getRoutingSpec(view)
  const served = new EntranceMap(present.flatMap((spec) => listEntrances(toSite(view, spec))))
  const isServed = ({ host, path, match }: Route): boolean => {
    const below = match === 'segments' ? `${path}/${OTHER}` : path + OTHER
    return [path || '/', ...(match === 'exact' ? [] : [below])].every((each) => {
      const found = served.find(host, each)
      return found !== undefined && found.route.redirect === undefined
    })
  }
  const notes: string[] = []
  const specs = older.map((spec) => {
    // The caller refuses a spec whose routes cannot be read.
    if (readRoutes(spec, middlewares).error !== '') return spec
    const next = findNamesake(present, spec)
    const others = older.filter((each) => each !== spec)
    const routes = listRoutes(view, spec)
    const closed = routes.filter((route) => route.redirect === undefined && !isServed(route))
    const ports = keepPortsClosed(view, { present, older }, spec, closed)
    if (closed.length + ports.closed.length === 0) return spec
    notes.push(
      ...closed.map((route) => `route ${getRouteKey(route)} stays closed`),
      // In host mode, the tasks that the change has not reached still have the port.
      ...ports.names.map((name) => `${name} may not reopen automatically`),
    )
    // An older redirect could lead to a closed route, or in a circle.
    const gone = new Set(
      routes.filter((route) => closed.includes(route) || route.redirect).map(getRouteKey),
    )
    const texts = new Map([...readTexts(view, spec)].filter(([key]) => !gone.has(key)))
    const taken = new Set(others.flatMap((each) => listRoutes(view, each)).map(getRouteKey))
    const nextTexts = readTexts(view, next)
    // The older image may expose no port.
    const wasPublic = ports.closed.find((each) => isWithinLimit(emptyPortConfig, each))
    const port = closed[0]?.port ?? wasPublic?.targetPort
    for (const route of isOnHostNetwork(spec) || port === undefined ? [] : listRoutes(view, next)) {
      const key = getRouteKey(route)
      const text = nextTexts.get(key) ?? ''
      if (!texts.has(key) && !taken.has(key))
        texts.set(key, route.port === 0 && !route.redirect ? withPort(text, port ?? 0) : text)
    }
    const kept = withoutBypasses(
      view,
      spec,
      withPorts(withTexts(view, spec, texts), next, ports.open),
    )
    const had = new Set(listEntrances(toSite(view, spec)).map(({ name }) => name))
    for (const { name } of listEntrances(toSite(view, kept)))
      if (!had.has(name)) notes.push(`${nameOfSpec(spec)} keeps the new ${name}`)
    return kept
  })
  return { specs, notes }
}

/** Returns `kept` without the new routes and ports that lead around a guard of the `older` spec. */
function withoutBypasses(view: View, older: ServiceSpec, kept: ServiceSpec): ServiceSpec {
  const had = new Set(listEntrances(toSite(view, older)).map(({ name }) => name))
  const wider = compare(view, [older], [kept]).flatMap((each) =>
    each.kind === 'wider' && !had.has(each.is.name) ? each.is : [],
  )
  if (wider.length === 0) return kept
  const names = new Set(wider.map(({ name }) => name))
  const keys = new Set(wider.map(({ route }) => getRouteKey(route)))
  // A redirect could lead to such a route.
  for (const route of listRoutes(view, kept)) if (route.redirect) keys.add(getRouteKey(route))
  const texts = new Map([...readTexts(view, kept)].filter(([key]) => !keys.has(key)))
  const ports = (kept.endpoint?.ports ?? []).filter((port) => !names.has(nameOfPort(port)))
  return withPorts(withTexts(view, kept, texts), undefined, ports)
}

/** Gives the routes that `mayChange` chooses the guards that they would lift or bypass. */
function addGuards(
  view: View,
  present: Specs,
  older: Specs,
  mayChange: (route: Route) => boolean,
): Kept {
  const { middlewares } = getRoutingSpec(view)
  const notes = new Set<string>()
  let specs = older
  for (let round = 0; round < ROUNDS_MAX; round++) {
    const all = compare(view, present, specs)
      .filter((opening) => opening.kind === 'wider')
      .filter(({ is }) => is.kind === 'route' && mayChange(is.route))
    // The guard of the same request may close the other ways too.
    const direct = all.filter(({ isOfRequest }) => isOfRequest)
    const openings = direct.length > 0 ? direct : all
    if (openings.length === 0) break
    const sources = new Map(present.map((spec) => [nameOfSpec(spec), readTexts(view, spec)]))
    const byService = Map.groupBy(openings, ({ is }) => is.service)
    specs = specs.map((spec) => {
      const own = byService.get(nameOfSpec(spec))
      if (own === undefined) return spec
      const sourceOf = ({ was }: Wider): string =>
        sources.get(was.service)?.get(getRouteKey(was.route)) ?? ''
      const texts = own.reduce(
        (sum, opening) => withKeptGuards(sum, opening, sourceOf(opening), middlewares),
        readTexts(view, spec),
      )
      const guarded = withTexts(view, spec, texts)
      if (listRoutes(view, guarded).length === 0) return spec
      for (const { was, loosened } of own)
        notes.add(`${was.name} keeps its new ${loosened.map(({ guard }) => guard).join(' and ')}`)
      return guarded
    })
  }
  return { specs, notes: [...notes] }
}

function compare(view: View, before: Specs, after: Specs): readonly Opening[] {
  const toSites = (specs: Specs) => specs.map((spec) => toSite(view, spec))
  return listOpenings(toSites(before), toSites(after))
}

/** Returns the spec with the routes and ports of another one. */
function withEntrancesOf(
  view: View,
  other: ServiceSpec | undefined,
  spec: ServiceSpec,
): ServiceSpec {
  const routed = withTexts(view, spec, readTexts(view, other))
  const leavesHost = toSite(view, spec).isOnHostNetwork && !toSite(view, other).isOnHostNetwork
  const task =
    leavesHost && spec.task ? { ...spec.task, networks: other?.task?.networks ?? [] } : spec.task
  return withPorts({ ...routed, task }, other, other?.endpoint?.ports ?? [])
}

/** A port of the `next` spec may need the mode of its endpoint, and its list of public ports. */
function withPorts(
  spec: ServiceSpec,
  next: ServiceSpec | undefined,
  ports: readonly PortConfig[],
): ServiceSpec {
  const own = spec.endpoint?.ports ?? []
  if (isEqual(own, ports)) return spec
  if (ports.every((port) => own.includes(port)) || next?.endpoint === undefined)
    return { ...spec, endpoint: spec.endpoint && { ...spec.endpoint, ports } }
  const labels = new Map(spec.annotations?.labels)
  const named = next.annotations?.labels.get(PUBLIC_PORTS_LABEL)
  if (named === undefined) labels.delete(PUBLIC_PORTS_LABEL)
  else labels.set(PUBLIC_PORTS_LABEL, named)
  const annotations = { name: nameOfSpec(spec), labels }
  return { ...spec, annotations, endpoint: { ...next.endpoint, ports } }
}

function findNamesake(specs: Specs, spec: ServiceSpec): ServiceSpec | undefined {
  return specs.find((each) => nameOfSpec(each) === nameOfSpec(spec))
}

function readTexts(view: View, spec: ServiceSpec | undefined): RouteTexts {
  if (spec?.annotations === undefined || listRoutes(view, spec).length === 0) return new Map()
  return toRouteTexts(listRouteTexts(spec.annotations.labels, getRoutingSpec(view).middlewares))
}

/** A route from Traefik's labels has no label of its own, so those routes get one if any changes. */
function withTexts(view: View, spec: ServiceSpec, texts: RouteTexts): ServiceSpec {
  const labels = new Map(spec.annotations?.labels)
  const [rest, translated] = [new Map(texts), new Map(readTexts(view, spec))]
  for (const [key, old] of [...labels].filter(([each]) => isRouteLabel(each))) {
    const name = getRouteName(old)
    const text = rest.get(name)
    if (text === undefined) labels.delete(key)
    else labels.set(key, text)
    rest.delete(name)
    translated.delete(name)
  }
  if ([...translated].every(([name, text]) => rest.get(name) === text))
    for (const name of translated.keys()) rest.delete(name)
  else labels.delete(TRAEFIK_LABEL)
  const added = Object.entries(newRouteLabels([...rest.values()], (key) => labels.has(key)))
  return {
    ...spec,
    annotations: { name: nameOfSpec(spec), labels: new Map([...labels, ...added]) },
  }
}
