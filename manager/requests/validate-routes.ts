/**
 * Checks the routes of services against the rest of the swarm (docs/routes.md). The checks look at
 * the state after a whole request, so one deployment can move a route between two services.
 */

import { formatBytes } from '../../lib/amount.ts'
import { NO_NETWORK } from '../../lib/docker/network-options.ts'
import { isEqual } from '../../lib/equal.ts'
import { refusal, withErrorContext } from '../../lib/errors.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { encodeRoute } from '../../proto/gen/routes.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import { nameOf } from '../../proto/object-name.ts'
import { isWanted } from '../../proto/task-state.ts'
import { findPortProblem } from '../../rules/routes/exposed-port.ts'
import { getRouteKey, needsExposedPort } from '../../rules/routes/route.ts'
import { isRouted } from '../../rules/routes/service-routes.ts'
import { stripStack } from '../../rules/stack/export/names.ts'
import { findLender } from '../../rules/stack/shared-network.ts'
import { ROUTES_BYTES_MAX, ROUTES_MAX } from '../model/access/shares.ts'
import { isJob } from '../model/mode.ts'
import { findIngress, HOST_NETWORK } from '../model/networks.ts'
import {
  type Claim,
  findCollision,
  findRouterPort,
  newNeighbourFinder,
} from '../model/routes/claims.ts'
import { findLoginBypass } from '../model/routes/login-bypass.ts'
import {
  getRoutingSpec,
  listRoutedServices,
  listRoutes,
  readRoutes,
} from '../model/routes/routes.ts'
import { findProbePath } from '../model/routes/watched-routes.ts'
import { findPreview, listPreviews } from '../model/stack-settings/previews.ts'
import { findStackName, listStackServices } from '../model/stacks.ts'
import type { View } from '../store/view.ts'
import { ConflictError } from './hidden-services.ts'

/** Runs a check of one service. A deployment keeps the refusal, and goes on. */
type Attempt = (service: Service, check: () => void) => void

const runCheck: Attempt = (_service, check) => check()

/** Throws if one of the changed services has routes that cannot work, or takes the routers' ports. */
export function checkRoutes(
  before: View,
  after: View,
  changed: readonly Service[],
  attempt: Attempt = runCheck,
): void {
  // A deployment can change a service twice, and only the result counts.
  const edited = changed
    .flatMap(({ id }) => after.services.get(id) ?? [])
    .filter(({ id, spec }) => {
      const was = before.services.get(id)?.spec
      const parts = (of: typeof spec) => [of?.annotations, of?.endpoint, of?.task?.networks]
      return !isEqual(parts(was), parts(spec))
    })
  const routed = edited.filter(({ spec }) => isRouted(spec?.annotations?.labels))
  for (const service of routed)
    attempt(service, () =>
      withErrorContext(`service ${nameOf(service)}`, () => {
        checkService(after, service)
        checkNewPorts(before, after, service)
      }),
    )
  if (routed.length > 0) checkClaims(after, routed, attempt)
  checkRouterPorts(after, hasRoutes(before) ? edited : after.services.list(), attempt)
  if (getRoutingSpec(after).previewLogin === '') return
  // A stack that becomes a preview brings the services that the request leaves alone.
  const joined = listPreviews(after)
    .filter(({ stack }) => findPreview(before, stack) === undefined)
    .flatMap(({ stack }) => listStackServices(after, stack))
  for (const service of new Set([...edited, ...joined]))
    attempt(service, () => checkBehindLogin(after, service))
}

/** Throws if the service belongs to a preview, and visitors could get around the login of previews. */
export function checkBehindLogin(view: View, service: Service): void {
  const bypass = findLoginBypass(view, service)
  if (bypass !== undefined)
    throw refusal(
      `service ${nameOf(service)} of a preview ${bypass}, which the login of previews cannot protect: remove that, and use a route for HTTP or "tsswarm service forward"`,
    )
}

function checkService(view: View, service: Service): void {
  const { routes, error } = readRoutes(service.spec, getRoutingSpec(view).middlewares)
  if (error !== '') throw refusal(error)
  if (routes.some((route) => route.probePath && findProbePath(route) === undefined))
    throw refusal('the option probe needs a route that passes HTTP requests to a task')
  if (isJob(service)) throw refusal('a job cannot have routes, because its tasks end')
  if (service.spec?.task?.networks.some(({ target }) => target === HOST_NETWORK))
    throw refusal('routers cannot reach tasks on the network "host": use another network')
  if (service.spec?.task?.networks.some(({ target }) => target === NO_NETWORK))
    throw refusal('routers cannot reach tasks on the network "none": use another network')
  const lender = findLender(service.spec?.task)
  if (lender !== undefined)
    throw refusal(`the service uses the network of ${lender}: give the route to that service`)
  if (findIngress(view) === undefined)
    throw refusal(
      'routes need an ingress network: create one with "tsswarm network create --ingress ingress"',
      'failed-precondition',
    )
}

/**
 * A node rejects a task whose route has no clear port, but perhaps only after the old task has stopped.
 * The old tasks have reported the ports of their image, so a new route is refused here.
 */
function checkNewPorts(before: View, after: View, { id, spec }: Service): void {
  const known = listRoutes(before, before.services.get(id)?.spec)
  const running = [...before.tasks.by('service', id)].filter(
    (task) =>
      isWanted(task.desiredState) &&
      task.status?.state === 'running' &&
      task.spec?.container?.image === spec?.task?.container?.image,
  )
  if (running.length === 0) return
  const reports = running.map(({ status }) => status?.container?.exposedPorts ?? [])
  const ports = reports.find(({ length }) => length > 0) ?? []
  for (const route of listRoutes(after, spec)) {
    const former = known.find((each) => getRouteKey(each) === getRouteKey(route))
    // A task may have reported no ports, so their absence only keeps a route from losing one.
    const isDoomed = former === undefined ? ports.length > 0 : !needsExposedPort(former)
    const problem = isDoomed && findPortProblem(route, ports)
    if (problem) throw refusal(problem)
  }
}

/** Throws if a route of these services collides with another route, or if there are too many. */
export function checkClaims(
  view: View,
  services: Iterable<Service>,
  attempt: Attempt = runCheck,
): void {
  const all = [...listRoutedServices(view)].flatMap(({ spec }) => listRoutes(view, spec))
  if (all.length > ROUTES_MAX)
    throw refusal(`a swarm may have at most ${ROUTES_MAX} routes: a wildcard can replace many`)
  if (all.reduce((sum, route) => sum + encodeRoute(route).length, 0) > ROUTES_BYTES_MAX)
    throw refusal(`the options of all routes may have at most ${formatBytes(ROUTES_BYTES_MAX)}`)
  const listNeighbours = newNeighbourFinder(view)
  const { apiHost } = getRoutingSpec(view)
  // Two routes that collide are one fault.
  const refused = new Set<Claim['route']>()
  for (const service of services)
    for (const route of listRoutes(view, service.spec))
      attempt(service, () => {
        refused.add(route)
        if (route.host === apiHost)
          throw refusal(
            `the API and service ${nameOf(service)} cannot both have the host ${apiHost}: give one of them another host`,
            'already-exists',
          )
        for (const other of listNeighbours(route.host))
          if (!refused.has(other.route)) checkClaim({ route, service }, other)
        refused.delete(route)
      })
}

function checkClaim({ route, service }: Claim, other: Claim): void {
  // Each route would make the routers refuse the requests for the other one as ambiguous.
  const isTwin =
    route.path.length === other.route.path.length &&
    findStackName(service) !== findStackName(other.service) &&
    getRouteKey(route).toLowerCase() === getRouteKey(other.route).toLowerCase()
  const reason =
    findCollision(route, other.route) ??
    (isTwin ? 'differs only in case from a route of' : undefined)
  if (reason === undefined) return
  const say = (who: string): string =>
    `route ${getRouteKey(route)} of service ${nameOf(service)} ${reason} ${who}`
  throw new ConflictError('already-exists', {
    named: say(`service ${nameOf(other.service)}`),
    unnamed: say('another service'),
    services: [other.service.spec?.annotations],
  })
}

/** Throws if the swarm has routes, and one of these services publishes a port of the routers. */
export function checkRouterPorts(
  view: View,
  services: Iterable<Service>,
  attempt: Attempt = runCheck,
): void {
  if (!hasRoutes(view)) return
  for (const service of services) {
    const port = findRouterPort(view, service)
    if (port === undefined) continue
    const say = (who: string, how: string): string =>
      `routes need port ${port.publishedPort}, and ${who} publishes it: give that service a route instead${how}, or let an administrator choose other ports with "tsswarm route update"`
    attempt(service, () => {
      throw new ConflictError('invalid-argument', {
        named: say(`service ${nameOf(service)}`, ` with "${formatRouteCommand(service, port)}"`),
        unnamed: say('another service', ''),
        services: [service.spec?.annotations],
      })
    })
  }
}

/** A route that a stack stores takes the place of its service's ports 80 and 443. */
function formatRouteCommand(service: Service, { targetPort }: PortConfig): string {
  const [name, stack] = [nameOf(service), findStackName(service)]
  return stack === undefined
    ? `tsswarm service update --publish-rm ${targetPort} --route-add HOST:${targetPort} ${name}`
    : `tsswarm stack deploy --route ${stripStack(name, stack)}=HOST ${stack}`
}

function hasRoutes(view: View): boolean {
  if (getRoutingSpec(view).apiHost !== '') return true
  for (const { spec } of listRoutedServices(view))
    if (listRoutes(view, spec).length > 0) return true
  return false
}
