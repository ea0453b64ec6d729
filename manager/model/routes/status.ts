/**
 * Describes each route for people: its tasks, its certificate, and what keeps it from working.
 * `route ls`, `doctor`, the dashboard and the metrics all show this.
 */

import { DAY_MS } from '../../../lib/clock.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { Failure, HostCertificate, Route, RouteLogin } from '../../../proto/gen/routes.ts'
import type { CertificateJson } from '../../../rules/api/routes.ts'
import { type CodedError, findDetail, hasReason, newError } from '../../../rules/reasons/codes.ts'
import { findPortProblem } from '../../../rules/routes/exposed-port.ts'
import {
  getRouteKey,
  HTTP_PORT,
  HTTPS_PORT,
  isAnyNode,
  isStream,
  needsCertificate,
} from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { getReplicas } from '../autoscaling/replicas.ts'
import { listAttachments } from '../networks.ts'
import { nameOfNode } from '../node.ts'
import { getState } from '../task.ts'
import { findAccount, getAcmeSpec, getNextOrderMs } from './acme.ts'
import { newCertificateFinder } from './certificates.ts'
import { listLogins } from './logins.ts'
import { listOrderingTokens } from './order-shares.ts'
import {
  findRouting,
  getRoutingSpec,
  isChosenRouter,
  listRoutedServices,
  readRoutes,
} from './routes.ts'

export type CertificateStatus = {
  /** Undefined until the leader has begun with the host. */
  readonly certificate: HostCertificate | undefined
  /** `pending` and `failed` mean that the host has no certificate yet. */
  readonly state: CertificateJson['State']
  /** The cause and the next step. A valid certificate has one if its renewal has failed. */
  readonly problem: string
  /** The wall-clock time of the next attempt after a failure, or 0. */
  readonly retryMs: number
}

export type RouteStatus = {
  readonly key: string
  readonly url: string
  readonly route: Route
  readonly service: Service
  /** With the login of previews. */
  readonly logins: readonly RouteLogin[]
  /** The tasks that get requests, and those that are meant to run. */
  readonly healthy: number
  readonly wanted: number
  /** Undefined if the route needs no certificate from the swarm. */
  readonly certificate: CertificateStatus | undefined
  /** Why the routers cannot reach the service's tasks, or an empty string. */
  readonly problem: string
}

/** A problem that affects more than one route. */
export type RoutingProblem = {
  readonly kind: 'labels' | 'account' | 'routers'
  readonly isError: boolean
  /** The service or the first node that the message is about. Both are empty for the whole swarm. */
  readonly serviceId: string
  readonly nodeId: string
  readonly message: string
}

/** A user's certificate counts as expiring this early. Any other does once its renewal is late. */
const EXPIRING_MS = 21 * DAY_MS
/** A message names at most this many nodes or hosts. */
export const NAMED_MAX = 3

/** Returns the routes of these services, sorted by their keys. */
export function listRouteStatuses(
  view: View,
  wallMs: number,
  services: Iterable<Service> = listRoutedServices(view),
): readonly RouteStatus[] {
  const { middlewares } = getRoutingSpec(view)
  const findCertificate = newCertificateFinder(view)
  const statuses = [...services].flatMap((service) => {
    const { routes } = readRoutes(service.spec, middlewares)
    if (routes.length === 0) return []
    const tasks = [...view.tasks.by('service', service.id)].filter(
      (task) => task.desiredState === 'running' && !task.canary,
    )
    const serving = tasks.filter((task) => isServing(view, task))
    const mode = service.spec?.mode
    const replicas = mode?.kind === 'replicated' ? getReplicas(service) : tasks.length
    return routes.map((route) => {
      const problems = serving.map(({ status }) =>
        findPortProblem(route, status?.container?.exposedPorts ?? []),
      )
      return {
        key: getRouteKey(route),
        url: getUrl(view, route),
        route,
        service,
        logins: listLogins(view, service, route),
        healthy: problems.filter((problem) => problem === undefined).length,
        wanted: replicas,
        certificate: needsCertificate(route)
          ? getCertificateStatus(view, findCertificate(route.host), wallMs)
          : undefined,
        problem: problems.find((problem) => problem !== undefined) ?? '',
      }
    })
  })
  return statuses.sort((left, right) => (left.key < right.key ? -1 : 1))
}

/** Returns whether routers can reach the task. */
export function isServing(view: View, task: Task): boolean {
  return (
    getState(task) === 'running' &&
    view.nodes.get(task.nodeId)?.status?.state !== 'down' &&
    // The caller may not see the ingress network, but it is the only one that no spec names.
    task.networks.length > listAttachments(task.spec).length
  )
}

function getUrl(view: View, route: Route): string {
  const { httpPort, httpsPort } = getRoutingSpec(view)
  if (isStream(route)) return `tls://${route.host}:${httpsPort || HTTPS_PORT}`
  const [scheme, port, usual] =
    route.plainHttp === 'only' ? ['http', httpPort, HTTP_PORT] : ['https', httpsPort, HTTPS_PORT]
  return `${scheme}://${route.host}${port === 0 || port === usual ? '' : `:${port}`}${route.path}`
}

export function getCertificateStatus(
  view: View,
  certificate: HostCertificate | undefined,
  wallMs: number,
): CertificateStatus {
  const failure = certificate && findFailure(view, certificate, wallMs)
  const { reason = '', retryMs = 0 } = failure ?? {}
  const issued = certificate?.issued
  if (certificate === undefined || issued === undefined)
    return { certificate, state: failure ? 'failed' : 'pending', problem: reason, retryMs }
  const leftMs = issued.expiresMs - wallMs
  const lifeMs = issued.expiresMs - issued.validFromMs
  const isOwn = certificate.source === 'user'
  if (leftMs > (isOwn ? Math.min(EXPIRING_MS, lifeMs / 3) : lifeMs / 6))
    return {
      certificate,
      state: 'valid',
      problem: reason && `its renewal has failed: ${reason}`,
      retryMs,
    }
  const days = Math.floor(leftMs / DAY_MS)
  const soon = days < 2 ? 'in less than two days' : `in ${days} days`
  const next = isOwn
    ? 'add a new one with "tsswarm cert add", or remove it to get one from the swarm'
    : reason || 'the leader has not renewed it yet'
  const problem = `the certificate ${leftMs > 0 ? `expires ${soon}` : 'has expired'}: ${next}`
  return { certificate, state: leftMs > 0 ? 'expiring' : 'expired', problem, retryMs }
}

function findFailure(
  view: View,
  { name, source, failure, issued, order }: HostCertificate,
  wallMs: number,
): Pick<Failure, 'reason' | 'retryMs'> | undefined {
  if (source !== 'acme') return failure
  const isDue = issued?.directory !== getAcmeSpec(view).directory || wallMs >= issued.renewMs
  if (!isDue && order === undefined) return undefined
  const account = findAccount(view)
  if (account?.url === '' && account.failure !== undefined) return account.failure
  // The leader retries at once after the settings change, so an older failure is not shown.
  if (failure !== undefined && failure.failedMs >= (findRouting(view)?.acmeChangedMs ?? 0))
    return failure
  const retryMs = getNextOrderMs(account, issued !== undefined, listOrderingTokens(view, name))
  if (order !== undefined || retryMs <= wallMs) return undefined
  const cause =
    getNextOrderMs(account, issued !== undefined) > wallMs
      ? 'the swarm has used up'
      : 'the token that added its route has used up its share of'
  const reason = `${cause} the orders that an authority allows in three hours`
  return { reason, retryMs }
}

/** Returns the first few names, and how many others there are. */
export function formatNames(names: readonly string[]): string {
  const more = names.length - NAMED_MAX
  return `${names.slice(0, NAMED_MAX).join(', ')}${more > 0 ? ` and ${more} more` : ''}`
}

/**
 * Lists the services whose routes cannot be read, and the routers that do not work. Routers with the
 * same error are one problem.
 */
export function listRoutingProblems(view: View): readonly RoutingProblem[] {
  const spec = getRoutingSpec(view)
  const read = [...listRoutedServices(view)].map((service) => ({
    service,
    ...readRoutes(service.spec, spec.middlewares),
  }))
  const problems = read
    .filter(({ error }) => error !== '')
    .map(({ service, error }): RoutingProblem => {
      const message = `service ${service.spec?.annotations?.name} is not routed: ${error}`
      return { kind: 'labels', isError: true, serviceId: service.id, nodeId: '', message }
    })
  // Orders go on while the authority refuses a new contact, so no certificate shows that failure.
  const { url, email, failure } = findAccount(view) ?? {}
  if (url && failure !== undefined && email !== spec.acme?.email) {
    const message = `${failure.reason}: change it with "tsswarm route update --acme-email"`
    problems.push({ kind: 'account', isError: false, serviceId: '', nodeId: '', message })
  }
  const visible = read.flatMap(({ routes }) => routes)
  // A caller who may not read nodes sees none.
  if (view.nodes.size === 0 || (visible.length === 0 && spec.apiHost === '')) return problems
  const chosen = [...view.nodes.list()].filter(
    (node) => isChosenRouter(spec, node) && node.status?.state !== 'down',
  )
  const failing = chosen.flatMap((node) => {
    if (node.description === undefined) return []
    const fault = node.description.router ?? newError('a router needs the runtime containerd')
    return fault.error === '' ? [] : { node, error: withoutHiddenRoute(fault, visible) }
  })
  const isError = failing.length === chosen.length
  for (const [error, group] of Map.groupBy(failing, (each) => each.error)) {
    const names = formatNames(group.map(({ node }) => nameOfNode(node)).sort())
    const message = `${group.length === 1 ? `node ${names} does` : `nodes ${names} do`} not route as configured: ${error}`
    problems.push({
      kind: 'routers',
      isError,
      serviceId: '',
      nodeId: group[0]?.node.id ?? '',
      message,
    })
  }
  if (chosen.length > 0) return problems
  const isDown = [...view.nodes.list()].some((node) => isChosenRouter(spec, node))
  const advice = [
    ...(isDown ? ['all routers are down, so start one'] : []),
    ...(isAnyNode(spec.nodeLabel)
      ? []
      : [`add the label with "tsswarm node update --label-add ${spec.nodeLabel} NODE"`]),
  ]
  const message = `no node answers for routes: ${advice.join(', or ')}`
  return [...problems, { kind: 'routers', isError, serviceId: '', nodeId: '', message }]
}

/** A router's error may name a route or a host that is outside the caller's scope. */
function withoutHiddenRoute(fault: CodedError, visible: readonly Route[]): string {
  const { error } = fault
  if (hasReason(fault, 'refused-configuration'))
    return "HAProxy refuses the configuration, so changes of routes have no effect: see the reason in the log of the node's daemon"
  const key = findDetail(fault, 'refused-route')
  const host = key === undefined ? findDetail(fault, 'refused-certificate') : undefined
  if (key === undefined && host === undefined) return error
  return visible.some((route) => getRouteKey(route) === key || route.host === host)
    ? error
    : 'some routes are not served, and an administrator can see why'
}
