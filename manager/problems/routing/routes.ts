/**
 * Finds the problems of routers, routes, their certificates and canaries.
 * `manager/model/routes/status.ts` judges each route. This file reports each cause only once,
 * however many routes it affects.
 */

import type { Service } from '../../../proto/gen/objects.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { type CodedError, findDetail } from '../../../rules/reasons/codes.ts'
import { isWildcard } from '../../../rules/routes/route.ts'
import { listExposedHosts } from '../../model/access/domains.ts'
import { includesStack } from '../../model/access/stack-patterns.ts'
import { findAccount } from '../../model/routes/acme.ts'
import { describeCanary } from '../../model/routes/canary.ts'
import { getOrderedName, newCertificateFinder } from '../../model/routes/certificates.ts'
import { listLoginFaults } from '../../model/routes/login-faults.ts'
import { findDemand, ON_DEMAND_MAX } from '../../model/routes/on-demand.ts'
import {
  getRoutingSpec,
  isChosenRouter,
  listRoutedServices,
  listRouters,
} from '../../model/routes/routes.ts'
import {
  type CertificateStatus,
  formatNames,
  getCertificateStatus,
  listRouteStatuses,
  listRoutingProblems,
  NAMED_MAX,
  type RouteStatus,
  type RoutingProblem,
} from '../../model/routes/status.ts'
import { listPreviews } from '../../model/stack-settings/previews.ts'
import { findCurrentStatus, isPaused } from '../../model/update-status.ts'
import type { View } from '../../store/view.ts'
import type { Facts } from '../facts.ts'
import {
  ADMINISTRATORS,
  hashText,
  keyOfNode,
  type Problem,
  SWARM,
  splitMessage,
  subjectOfService,
  WARNING_DELAY_MS,
} from '../problem.ts'
import { countReplicas } from '../task-failures.ts'
import { checkFailure, keyOfFailure } from './failures.ts'
import { checkReloadTime } from './reload-time.ts'

/** A router starts, and a new task joins the ingress network, within this time. */
const DELAY_MS = 15_000
const MANY_ROUTERS = 100

export type RouteProblems = {
  readonly problems: readonly Problem[]
  /**
   * Maps the ID of a service that lacks tasks to the effect on its routes. The service's own problem
   * says why the tasks are missing.
   */
  readonly effects: ReadonlyMap<string, RouteEffect>
}

export type RouteEffect = {
  readonly text: string
  /** Returns advice if a route is the cause of this error of a task. */
  readonly findAdvice: (status: CodedError | undefined) => string | undefined
}

type HostStatus = CertificateStatus & { readonly host: string }

export function checkRoutes({ view, wallMs }: Facts): RouteProblems {
  const statuses = listRouteStatuses(view, wallMs)
  const general = listRoutingProblems(view)
  const hasNoRouter = general.some(({ kind, isError }) => kind === 'routers' && isError)
  const { problems: ofTasks, effects } = checkTasks(view, statuses)
  const problems = [
    ...general.map((problem) => toProblem(view, problem)),
    ...checkCertificates(view, statuses, hasNoRouter, wallMs),
    ...checkDemand(view, wallMs),
    ...(statuses.length > 0 ? checkRouterCount(view) : []),
    ...checkReloadTime(view),
    ...ofTasks,
    ...checkLogins(view, statuses),
    ...checkPreviewTokens(view),
    ...checkCookies(view),
    ...[...listRoutedServices(view)].flatMap(checkCanary),
    ...[...listRoutedServices(view)].flatMap(checkFailure),
  ]
  return { problems, effects }
}

/** The dashboard finds these by the start of their keys, because no route's row shows them. */
function toProblem(view: View, routing: RoutingProblem): Problem {
  const { kind, isError, serviceId, nodeId, message } = routing
  const service = view.services.get(serviceId)
  if (service !== undefined) {
    const fix = `correct the label: tsswarm service update --label-add KEY=VALUE ${nameOf(service)}`
    return newProblem('routing labels', 'problem', message, fix, service)
  }
  const fault = nodeId === '' ? '' : ` ${hashText(splitMessage(message).cause.replace(/\d+/g, ''))}`
  const severity = isError ? 'problem' : 'warning'
  const problem = { ...newProblem(`routing ${kind}${fault}`, severity, message), delayMs: DELAY_MS }
  if (kind !== 'routers' || nodeId !== '') return problem
  // If a node is chosen and none answers, that node is down.
  const spec = getRoutingSpec(view)
  const down = [...view.nodes.list()].filter((node) => isChosenRouter(spec, node))
  return { ...problem, follows: down.map(({ id }) => keyOfNode(id)) }
}

function checkCertificates(
  view: View,
  statuses: readonly RouteStatus[],
  hasNoRouter: boolean,
  wallMs: number,
): readonly Problem[] {
  const hosts = new Map<string, HostStatus>()
  for (const { route, certificate } of statuses)
    if (certificate?.problem) hosts.set(route.host, { ...certificate, host: route.host })
  const { apiHost } = getRoutingSpec(view)
  const ofApi = apiHost && getCertificateStatus(view, newCertificateFinder(view)(apiHost), wallMs)
  if (ofApi && ofApi.problem !== '') hosts.set(apiHost, { ...ofApi, host: apiHost })
  const addresses = new Set([...view.nodes.list()].map(({ status }) => status?.addr))
  const isRoutersFault = ({ state, problem }: HostStatus): boolean =>
    hasNoRouter &&
    (state === 'failed' || state === 'valid') &&
    addresses.has(/ points to ([\da-f.:]{2,45}),/.exec(problem)?.[1] ?? 'nothing')
  const expiryOf = ({ certificate }: HostStatus): number => certificate?.issued?.expiresMs ?? 0
  const listed = [...hosts.values()]
    .filter((each) => !isRoutersFault(each))
    .sort((a, b) => expiryOf(a) - expiryOf(b))
  return [...Map.groupBy(listed, getCause)].flatMap(([cause, group]) => {
    const [first] = group
    if (first === undefined) return []
    const names = formatNames(group.map(({ host }) => host))
    return newProblem(
      `certificates ${hashText(cause)}`,
      first.state === 'valid' ? 'warning' : 'problem',
      describeProblem(first, names),
      adviseRetry(view, first, group),
    )
  })
}

/** Only a swarm that has grown under an older release has this many routers without asking for them. */
function checkRouterCount(view: View): readonly Problem[] {
  const count = listRouters(view).filter(({ status }) => status?.state !== 'down').length
  if (count <= MANY_ROUTERS || getRoutingSpec(view).nodeLabel !== '') return []
  const message = `${count} nodes answer for routes: each one gets all keys, and reports to every manager`
  const fix = `label the nodes that DNS or a load balancer points to, and run tsswarm route update --node-label KEY; or keep all with --node-label '*'`
  return [{ ...newProblem('routing size', 'warning', message, fix), subject: ADMINISTRATORS }]
}

function checkLogins(view: View, statuses: readonly RouteStatus[]): readonly Problem[] {
  return listLoginFaults(view, statuses, true).map(({ key, service, message, fix }) => ({
    ...newProblem(`routing login ${hashText(key)}`, 'problem', message, fix),
    subject: service === undefined ? ADMINISTRATORS : subjectOfService(service),
    delayMs: DELAY_MS,
  }))
}

/** A pull request can change its own workflow, and deploy a stack that is no preview. */
function checkPreviewTokens(view: View): readonly Problem[] {
  if (getRoutingSpec(view).previewLogin === '') return []
  const previews = listPreviews(view)
  const names = [...view.tokens.list()]
    .filter(({ previewsOnly, stacks }) => {
      const patterns = previewsOnly ? [] : stacks.filter((each) => each.endsWith('*'))
      return previews.some(({ stack }) => includesStack(patterns, stack))
    })
    .map(({ name }) => name)
    .sort()
  if (names.length === 0) return []
  const message = `the login of previews can be avoided: token ${formatNames(names)} is not limited to previews`
  const fix = `tsswarm token update --previews-only ${names[0]}`
  return [{ ...newProblem('routing tokens', 'warning', message, fix), subject: ADMINISTRATORS }]
}

function checkCookies(view: View): readonly Problem[] {
  return listExposedHosts(view).map(({ token, host, domain }) => {
    const message = `token ${token.name} controls ${host}, which can get the cookies of a login for ${domain}`
    const fix = `move the site out of that domain, or list all hosts of the token: tsswarm token update ${token.name} ${[...token.domains, host].map((each) => `--domain '${each}'`).join(' ')}`
    const problem = newProblem(`routing cookies ${token.id}`, 'warning', message, fix)
    return { ...problem, subject: ADMINISTRATORS }
  })
}

function checkDemand(view: View, wallMs: number): readonly Problem[] {
  const { admitted = [], held = [] } = findDemand(view, wallMs) ?? {}
  if (admitted.length + held.length === 0) return []
  const find = newCertificateFinder(view)
  const failed = admitted.flatMap((host) => {
    const { problem } = getCertificateStatus(view, find(host), wallMs)
    return problem === '' ? [] : `no certificate on demand for ${host}: ${problem}`
  })
  const { recent, all } = ON_DEMAND_MAX
  const limit = `no certificate on demand for ${formatNames(held)}: the limit is ${recent} new hosts in three hours, and ${all} in all`
  return [...(held.length > 0 ? [limit] : []), ...failed].slice(0, 1).map((message) => ({
    ...newProblem('routing on demand', 'warning', message, 'see tsswarm cert ls'),
    subject: ADMINISTRATORS,
  }))
}

function describeProblem({ state, problem }: HostStatus, names: string): string {
  if (state === 'failed') return `no certificate for ${names}: ${problem}`
  if (state === 'valid') return `the renewal for ${names} ${problem.replace(/^its renewal /, '')}`
  return `the certificate for ${names} ${problem.replace(/^the certificate /, '')}`
}

/** Returns a problem without what differs from host to host: names, tokens, times and numbers. */
function getCause({ host, state, problem }: HostStatus): string {
  const text = problem.replaceAll(host.replace('*.', ''), '')
  return `${state} ${text.replace(/[\w-]{20,}|\d+|less than two/g, '')}`
}

function adviseRetry(view: View, first: HostStatus, group: readonly HostStatus[]): string {
  const { certificate, retryMs } = first
  const hasFailed =
    certificate?.failure !== undefined ||
    (certificate?.source === 'acme' && findAccount(view)?.failure !== undefined)
  if (!hasFailed) return retryMs > 0 ? 'the leader orders more as soon as it may' : ''
  const ordered = [...new Set(group.map(({ host }) => getOrderedName(view, host)))]
  const names = ordered.slice(0, NAMED_MAX).map((host) => (isWildcard(host) ? `'${host}'` : host))
  const which = ordered.length > NAMED_MAX ? ' some' : ''
  return `the leader tries again by itself; to try${which} now: tsswarm cert retry ${names.join(' ')}`
}

function checkTasks(view: View, statuses: readonly RouteStatus[]): RouteProblems {
  const ailing = statuses.filter(
    ({ route, healthy, problem }) => route.redirect === undefined && (healthy === 0 || problem),
  )
  const problems: Problem[] = []
  const effects = new Map<string, RouteEffect>()
  const stopped: RouteStatus[] = []
  for (const [service, own] of Map.groupBy(ailing, (status) => status.service)) {
    const name = nameOf(service)
    const { running, desired } = countReplicas(service, view.tasks.by('service', service.id))
    const portless = own.find(({ problem }) => problem !== '')
    if (portless !== undefined) {
      const advice = advisePort(portless)
      const message = `"${name}": ${portless.problem}`
      problems.push(newProblem('route-port', 'problem', message, advice, service))
    } else if (running < desired) effects.set(service.id, newEffect(own))
    else if (desired === 0 && service.spec?.mode?.kind === 'replicated') stopped.push(...own)
    else {
      const message = `${describeUnserved(own)}: "${name}" has no task that routers can reach`
      const advice = `see tsswarm service ps --no-trunc ${name}`
      const problem = newProblem('route-tasks', 'warning', message, advice, service)
      problems.push({ ...problem, follows: [keyOfFailure(service.id)], delayMs: WARNING_DELAY_MS })
    }
  }
  return { problems: [...problems, ...checkStopped(stopped)], effects }
}

function newEffect(statuses: readonly RouteStatus[]): RouteEffect {
  return {
    text: describeUnserved(statuses),
    findAdvice: (status) => {
      // A node rejects the task if a route names no port, and the image does not settle it.
      const portless = statuses.find(({ key }) => key === findDetail(status, 'no-route-port'))
      return portless && advisePort(portless)
    },
  }
}

function advisePort({ route: { host, path }, service }: RouteStatus): string {
  const target = host.startsWith('*') ? `'${host}${path}:PORT'` : `${host}${path}:PORT`
  return `replace the route, and repeat its options if it has any: tsswarm service update --route-add ${target} ${nameOf(service)}`
}

function checkStopped(statuses: readonly RouteStatus[]): readonly Problem[] {
  const services = [...new Set(statuses.map(({ service }) => service))]
  const [first, second] = services
  if (first === undefined) return []
  const names = formatNames(services.map((service) => `"${nameOf(service)}"`))
  const message = `${describeUnserved(statuses)}: ${names} ${second ? 'are' : 'is'} scaled to 0`
  const advice = `start a task: tsswarm service scale ${nameOf(first)}=1`
  return [newProblem('stopped-routes', 'warning', message, advice)]
}

function describeUnserved(statuses: readonly RouteStatus[]): string {
  const names = formatNames(statuses.map(({ key }) => key))
  return `${statuses.length === 1 ? `route ${names} has` : `routes ${names} have`} no healthy task`
}

/** A canary that starts or is being observed needs nobody. A paused one is a paused update. */
function checkCanary(service: Service): readonly Problem[] {
  const { canary } = service
  if (!canary?.isReady || canary.failure !== '' || isPaused(findCurrentStatus(service))) return []
  if (canary.settings?.isAutomatic === true && canary.awaited === '') return []
  const name = nameOf(service)
  const advice = `release it: tsswarm service promote ${name}; or end it: tsswarm service rollback ${name}`
  return [
    newProblem('canary', 'warning', `"${name}": its ${describeCanary(canary)}`, advice, service),
  ]
}

function newProblem(
  topic: string,
  severity: Problem['severity'],
  message: string,
  fix = '',
  service?: Service,
): Problem {
  const key = service === undefined ? topic : `${topic} ${service.id}`
  const subject = service === undefined ? SWARM : subjectOfService(service)
  return { key, check: 'routes', severity, subject, ...splitMessage(message), fix }
}
