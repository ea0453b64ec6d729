/**
 * Handles writes to the settings of routes and to their certificates. Administrators send some of
 * them, and the leader sends the results of its orders (`manager/certificates`).
 */

import { isEqual } from '../../lib/equal.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import {
  emptyHostCertificate,
  emptyRouting,
  emptyRoutingSpec,
  type HostCertificate,
  type IssuedCertificate,
  type Routing,
  type RoutingChange,
  type RoutingUpdate,
} from '../../proto/gen/routes.ts'
import { getRouteKey } from '../../rules/routes/route.ts'
import { parseRoutingSpec } from '../../rules/routes/routing-spec.ts'
import { getDataPathAddr, nameOfNode } from '../model/node.ts'
import { findAccount, getNextOrderMs, ORDERS_PERIOD_MS } from '../model/routes/acme.ts'
import { listOrderingTokens } from '../model/routes/order-shares.ts'
import {
  findRouting,
  getRoutingSpec,
  listRoutedServices,
  listRoutes,
  readRoutes,
} from '../model/routes/routes.ts'
import { formatNames } from '../model/routes/status.ts'
import type { Change } from '../store/change.ts'
import { Draft } from '../store/draft.ts'
import type { Handle, Handled, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { checkBehindLogin, checkClaims, checkRouterPorts } from './validate-routes.ts'

const USER_CERTIFICATES_MAX = 1_000

export const handleRoutingChange: Handle<RoutingChange> = (view, { body }, context) => {
  switch (body?.kind) {
    case 'update':
      return { changes: updateSettings(view, body.update, context), reply: {} }
    case 'addCertificate':
      return addCertificate(view, body.addCertificate, context)
    case 'removeCertificateId': {
      const { id } = getCertificate(view, body.removeCertificateId)
      return { changes: [{ kind: 'remove', table: 'certificates', id }], reply: { id } }
    }
    case 'retryCertificateId':
      return { changes: retry(view, body.retryCertificateId), reply: {} }
    case 'putCertificate':
      return { changes: putCertificate(view, body.putCertificate, context), reply: {} }
    case 'putKeys':
      requireCurrent(findRouting(view), body.putKeys.meta?.version ?? 0)
      return { changes: [putRouting(view, body.putKeys, context)], reply: {} }
    case undefined:
      throw refusal('this version does not know the type of the request')
    default:
      return body satisfies never
  }
}

function updateSettings(
  view: View,
  update: RoutingUpdate,
  context: HandlerContext,
): readonly Change[] {
  const routing = findRouting(view) ?? emptyRouting
  requireCurrent(routing, update.version)
  const spec = parseRoutingSpec(update.spec ?? emptyRoutingSpec)
  const owner = [...view.nodes.list()].find((node) =>
    [node.status?.addr, getDataPathAddr(node)].includes(spec.floatingAddress),
  )
  if (spec.floatingAddress !== '' && owner !== undefined)
    throw refusal(
      `${spec.floatingAddress} is the address of node ${nameOfNode(owner)}: a floating address must belong to no host`,
    )
  const isSameAcme = isEqual(spec.acme, routing.spec?.acme)
  const acmeChangedMs = isSameAcme ? routing.acmeChangedMs : context.wallMs
  const draft = new Draft(view)
  const next = { ...routing, spec, acmeChangedMs, restoredAddress: '', restoredHook: '' }
  draft.apply([putRouting(view, next, context)])
  const services = [...listRoutedServices(view)]
  for (const { spec: used } of services) {
    const wasBroken = readRoutes(used, getRoutingSpec(view).middlewares).error !== ''
    const { error } = readRoutes(used, spec.middlewares)
    if (error !== '' && !wasBroken)
      throw refusal(`service ${used?.annotations?.name} would lose its routes: ${error}`)
  }
  checkLoginsStay(view, draft.view)
  checkClaims(draft.view, services)
  checkRouterPorts(draft.view, view.services.list())
  for (const service of view.services.list()) checkBehindLogin(draft.view, service)
  return draft.changes
}

/** A middleware is replaced as a whole, so one more option could otherwise open all its sites. */
function checkLoginsStay(before: View, after: View): void {
  const opened = [...listRoutedServices(before)].flatMap(({ spec }) => {
    const guarded = listRoutes(before, spec).filter(({ logins }) => logins.length > 0)
    return listRoutes(after, spec)
      .filter(({ logins }) => logins.length === 0)
      .map(getRouteKey)
      .filter((key) => guarded.some((route) => getRouteKey(route) === key))
  })
  if (opened.length > 0)
    throw refusal(
      `${formatNames(opened)} would lose the login of a middleware: a middleware is replaced as a whole, so repeat its login=; to open a site, first take the middleware off its route`,
    )
}

function putRouting(view: View, routing: Routing, { random }: HandlerContext): Change {
  const id = findRouting(view)?.id
  const object = { ...routing, id: id ?? newId(random) }
  return { kind: id === undefined ? 'create' : 'update', table: 'routings', object }
}

/** Adds a user's certificate. It replaces the one for the same hosts. */
function addCertificate(view: View, issued: IssuedCertificate, context: HandlerContext): Handled {
  const own = [...view.certificates.list()].filter(({ source }) => source === 'user')
  const same = own.find((each) => isEqual(each.issued?.hosts.toSorted(), issued.hosts.toSorted()))
  if (same === undefined && own.length >= USER_CERTIFICATES_MAX)
    throw refusal(`a swarm may have at most ${USER_CERTIFICATES_MAX} certificates of its users`)
  const id = same?.id ?? newId(context.random)
  const name = issued.hosts[0] ?? ''
  const object: HostCertificate = { ...emptyHostCertificate, id, source: 'user', name, issued }
  const kind = same === undefined ? 'create' : 'update'
  return { changes: [{ kind, table: 'certificates', object }], reply: { id } }
}

/** Ends the wait after a failure. The limit on refused validations still holds. */
function retry(view: View, id: string): readonly Change[] {
  const certificate = getCertificate(view, id)
  const routing = findRouting(view)
  const changes: Change[] = []
  if (certificate.failure !== undefined) {
    const object = { ...certificate, failure: { ...certificate.failure, retryMs: 0 } }
    changes.push({ kind: 'update', table: 'certificates', object })
  }
  if (routing?.account?.failure !== undefined && certificate.source === 'acme') {
    const account = { ...routing.account, failure: { ...routing.account.failure, retryMs: 0 } }
    changes.push({ kind: 'update', table: 'routings', object: { ...routing, account } })
  }
  if (changes.length > 0) return changes
  throw refusal(
    `no order for ${certificate.name} has failed: to replace its certificate, remove it`,
    'failed-precondition',
  )
}

function putCertificate(
  view: View,
  certificate: HostCertificate,
  context: HandlerContext,
): readonly Change[] {
  const stored = [...view.certificates.by('name', certificate.name)].find(
    ({ source }) => source !== 'user',
  )
  requireCurrent(stored, certificate.meta?.version ?? 0)
  const object = { ...certificate, id: stored?.id ?? newId(context.random) }
  const isNewOrder = stored?.order === undefined && certificate.order !== undefined
  return [
    { kind: stored === undefined ? 'create' : 'update', table: 'certificates', object },
    ...(isNewOrder ? [countOrder(view, certificate, context)] : []),
  ]
}

/** Counts an order in the same log entry that begins it, so that no leader can miss it. */
function countOrder(
  view: View,
  { name, issued }: HostCertificate,
  context: HandlerContext,
): Change {
  const [routing, account, { wallMs }] = [findRouting(view), findAccount(view), context]
  const tokenIds = listOrderingTokens(view, name)
  if (!routing || !account || wallMs < getNextOrderMs(account, issued !== undefined, tokenIds))
    throw refusal('the account may not begin an order now', 'failed-precondition')
  const orderedMs = [...account.orderedMs.filter((ms) => ms + ORDERS_PERIOD_MS > wallMs), wallMs]
  const tokenOrders = [
    ...account.tokenOrders.filter((each) => each.wallMs + ORDERS_PERIOD_MS > wallMs),
    ...tokenIds.map((tokenId) => ({ tokenId, wallMs })),
  ]
  return putRouting(view, { ...routing, account: { ...account, orderedMs, tokenOrders } }, context)
}

function requireCurrent(stored: Pick<Routing, 'meta'> | undefined, version: number): void {
  if ((stored?.meta?.version ?? 0) !== version)
    throw new SwarmError('aborted', 'update out of sequence: read the object again')
}

function getCertificate(view: View, id: string): HostCertificate {
  const certificate = view.certificates.get(id)
  if (certificate === undefined) throw refusal(`certificate ${id} not found`, 'not-found')
  return certificate
}
