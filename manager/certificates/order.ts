/**
 * The steps of one ACME order (RFC 8555). Each step begins with what is stored, and reads the
 * order's state from the authority. A new leader therefore resumes an order like any other step.
 */
import { HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import {
  type CertificateOrder,
  emptyCertificateOrder,
  type HostCertificate,
} from '../../proto/gen/routes.ts'
import { HTTP_PORT, isWildcard } from '../../rules/routes/route.ts'
import { getAcmeChangedMs } from '../model/routes/acme.ts'
import { getRoutingSpec } from '../model/routes/routes.ts'
import { forgetAccount } from './account.ts'
import { type Attempt, ask, fail, newProblem, store } from './attempt.ts'
import type { Authority, Call, Challenge, OrderState, ProbeAnswer, Problem, Step } from './calls.ts'
import { newFailure, SLOW, withRefusal, withRenewal } from './schedule.ts'

const POLL_MS = SECOND_MS
const ORDER_MAX_MS = HOUR_MS
/** How long a check may fail before that counts. Routers need time to start and learn the account. */
const ROUTERS_START_MS = 15 * SECOND_MS
const PROPAGATION_MAX_MS = 10 * MINUTE_MS
/** How long the authority may refuse the calls of an open order before the order is given up. */
const REFUSED_MAX_MS = 30 * SECOND_MS
const NO_HOOK = newProblem(
  'a wildcard needs a DNS hook ("tsswarm route update --acme-dns-hook"), or your own certificate ("tsswarm cert add")',
  false,
)

type Ordering = Attempt & { readonly authority: Authority; readonly order: CertificateOrder }

/** Checks that the authority will reach this swarm, and stores the key of a new order. */
export function beginOrder(attempt: Attempt, authority: Authority): Step {
  const { view, certificate } = attempt
  const { directory, dnsHook, resolver } = authority.spec
  const begin = (checked: Attempt): Step =>
    ask(checked, [{ kind: 'create-key' }, 'key'], ({ keyPem }, { wallMs }) =>
      store(checked, { order: { ...emptyCertificateOrder, keyPem, directory, startedMs: wallMs } }),
    )
  if (isWildcard(certificate.name)) return dnsHook === '' ? fail(attempt, NO_HOOK) : begin(attempt)
  const nodeAddresses = new Set([...view.nodes.list()].map(({ status }) => status?.addr ?? ''))
  const probe: Call = {
    kind: 'probe',
    host: certificate.name,
    resolver,
    thumbprint: authority.account.thumbprint,
    nodeAddresses,
    httpPort: getRoutingSpec(view).httpPort || HTTP_PORT,
  }
  return ask(attempt, [probe, 'probed'], ({ answers }, later) => {
    const reason = findObstacle(certificate.name, answers, nodeAddresses)
    if (reason === undefined) return begin(later)
    const changedMs = Math.max(certificate.meta?.updatedMs ?? 0, getAcmeChangedMs(view))
    const isEarly = later.wallMs < Math.max(changedMs, attempt.leadingMs) + ROUTERS_START_MS
    if (isEarly && answers.length > 0 && certificate.failure === undefined)
      return { kind: 'wait', untilMs: later.wallMs + POLL_MS }
    return fail(later, newProblem(reason, true))
  })
}

/**
 * Returns why the authority's validation would fail. Silence from an address that is no node's does
 * not count, because many networks cannot reach their own public address.
 */
function findObstacle(
  host: string,
  answers: readonly ProbeAnswer[],
  nodeAddresses: ReadonlySet<string>,
): string | undefined {
  if (answers.length === 0)
    return `${host} has no address in DNS: add an A or AAAA record that points to a router`
  const other = answers.find(({ answer }) => answer === 'other')
  if (other !== undefined)
    return `${host} points to ${other.address}, where another server answers: point it to a router of this swarm`
  const silent = answers.filter(
    ({ answer, address }) => answer === 'unknown' && nodeAddresses.has(address),
  )
  // The authority may choose a live address, so a node that is down must not stop all renewals.
  if (silent.length < answers.length) return undefined
  return `${host} points to ${silent[0]?.address}, where no router answers on the HTTP port: see "tsswarm doctor"`
}

export function continueOrder(
  attempt: Attempt,
  authority: Authority,
  order: CertificateOrder,
): Step {
  const ordering = { ...attempt, authority, order }
  if (order.url === '') return createOrder(ordering, attempt.certificate.issued)
  const read: Call = { kind: 'read-order', authority, url: order.url }
  return ask(ordering, [read, 'order'], (result, later) => advance(later, result.order), failCall)
}

function createOrder(ordering: Ordering, replaced: HostCertificate['issued']): Step {
  const { authority, certificate, order, made } = ordering
  const replaces = replaced?.directory === order.directory ? replaced.ariId : ''
  const isFirst = made.has('create-key') && !made.has('create-order')
  const mayExist = !isFirst || certificate.failure !== undefined
  const call: Call = { kind: 'create-order', authority, host: certificate.name, replaces, mayExist }
  return ask(
    ordering,
    [call, 'url'],
    ({ url }, { wallMs }) => store(ordering, { order: { ...order, url, startedMs: wallMs } }),
    (later, problem) =>
      // The authority refuses `replaces` if another order has replaced the certificate already.
      replaces !== '' && !problem.isTemporary && problem.type !== 'rateLimited'
        ? createOrder(later, undefined)
        : failOrder(later, problem),
  )
}

function advance(ordering: Ordering, state: OrderState): Step {
  const { authority, certificate, order, made } = ordering
  const { keyPem } = order
  if (state.status === 'valid') return download(ordering, state.certificateUrl)
  if (state.status === 'invalid') return refuse(ordering, state.error)
  if (state.status === 'ready' && !made.has('finalize'))
    return callAndPoll(ordering, {
      kind: 'finalize',
      authority,
      url: state.finalizeUrl,
      host: certificate.name,
      keyPem,
    })
  const type = isWildcard(certificate.name) ? 'dns-01' : 'http-01'
  const challenge = state.challenges.find((each) => each.type === type)
  // Let's Encrypt shows a challenge as pending during its validation, and counts each answer.
  const isAnswered = made.has('answer-challenge') || challenge?.status === 'processing'
  if (state.status !== 'pending' || state.isAuthorized || isAnswered)
    return poll(ordering, state.retryAfterMs)
  if (challenge === undefined)
    return failOrder(
      ordering,
      newProblem(`the authority does not offer the challenge ${type}`, false),
    )
  if (type === 'http-01')
    return callAndPoll(ordering, { kind: 'answer-challenge', authority, url: challenge.url })
  if (authority.spec.dnsHook === '') return fail(ordering, NO_HOOK)
  return answerInDns(ordering, challenge)
}

/** Sets the TXT record unless it is there, and answers once the name servers have it. */
function answerInDns(ordering: Ordering, { url, txtValue }: Challenge): Step {
  const { authority, order, wallMs } = ordering
  if (order.txtValue !== txtValue)
    return ask(ordering, [newHookCall(ordering, 'present', txtValue), 'done'], (_, later) =>
      store(ordering, { order: { ...order, txtValue, startedMs: later.wallMs } }),
    )
  const name = getTxtName(ordering)
  const read: Call = { kind: 'read-txt', name, resolver: authority.spec.resolver }
  return ask(ordering, [read, 'txt'], ({ values }) => {
    if (values.includes(txtValue))
      return callAndPoll(ordering, { kind: 'answer-challenge', authority, url })
    if (wallMs < order.startedMs + PROPAGATION_MAX_MS) return poll(ordering, 0)
    const reason = `the TXT record ${name} did not appear in ten minutes: check the DNS hook`
    return failOrder(ordering, newProblem(reason, false))
  })
}

function getTxtName({ certificate }: Attempt): string {
  return `_acme-challenge.${certificate.name.slice('*.'.length)}`
}

/** The hook gets the same arguments as the `exec` provider of lego, so such scripts work. */
function newHookCall(ordering: Ordering, action: 'present' | 'cleanup', value: string): Call {
  const argv = [ordering.authority.spec.dnsHook, action, `${getTxtName(ordering)}.`, value]
  return { kind: 'run-hook', argv }
}

/** Removes the order's TXT record before its last step. A record that stays does no harm. */
function cleanUp(ordering: Ordering, last: Step): Step {
  const { txtValue } = ordering.order
  if (txtValue === '') return last
  return ask(
    ordering,
    [newHookCall(ordering, 'cleanup', txtValue), 'done'],
    () => last,
    () => last,
  )
}

function callAndPoll(ordering: Ordering, call: Call): Step {
  return ask(
    ordering,
    [call, 'done'],
    (_, { wallMs }) => ({ kind: 'wait', untilMs: wallMs + POLL_MS }),
    (later, problem) =>
      // Both types mean that an earlier call has arrived.
      ['conflict', 'orderNotReady'].includes(problem.type)
        ? poll(later, 0)
        : failCall(later, problem),
  )
}

/** Returns how long this leader has worked on the order without a failure. */
function getWaitedMs({ certificate, order, leadingMs, wallMs }: Ordering): number {
  const { failedMs = 0, retryMs = 0 } = certificate.failure ?? {}
  // A user can end the wait after a failure early.
  const resumedMs = retryMs <= wallMs ? Math.max(failedMs, retryMs) : failedMs
  return wallMs - Math.max(order.startedMs, leadingMs, resumedMs)
}

/** Waits longer the longer the authority takes. */
function poll(ordering: Ordering, retryAfterMs: number): Step {
  const waitedMs = getWaitedMs(ordering)
  if (waitedMs > ORDER_MAX_MS)
    return failOrder(
      ordering,
      newProblem('the authority did not finish the order in an hour', false),
    )
  const waitMs = Math.max(POLL_MS, waitedMs / 10, retryAfterMs)
  return { kind: 'wait', untilMs: ordering.wallMs + Math.min(waitMs, MINUTE_MS) }
}

function download(ordering: Ordering, url: string): Step {
  const { authority, order } = ordering
  const call: Call = { kind: 'download', authority, url, keyPem: order.keyPem }
  return ask(
    ordering,
    [call, 'issued'],
    (result, { wallMs }) => {
      const issued = withRenewal({ ...result.issued, directory: order.directory }, wallMs)
      return cleanUp(
        ordering,
        store(ordering, { issued, order: undefined, failure: undefined, refusedMs: [] }),
      )
    },
    failCall,
  )
}

function refuse(ordering: Ordering, error: string): Step {
  const { view, certificate, wallMs } = ordering
  const reason = `the authority refused to validate ${certificate.name}: ${error || 'it gave no reason'}`
  const failure = newFailure(certificate.failure, reason, { view, wallMs, pace: SLOW })
  const refusedMs = withRefusal(certificate, wallMs)
  return cleanUp(ordering, store(ordering, { order: undefined, failure, refusedMs }))
}

/** Handles a failed call for an open order. Giving the order up could waste a certificate. */
function failCall(ordering: Ordering, problem: Problem): Step {
  const { type, isTemporary } = problem
  if (isTemporary || type === 'accountDoesNotExist') return failOrder(ordering, problem)
  if (type === 'rateLimited') return fail(ordering, { ...problem, isTemporary: true })
  // An earlier call may have arrived in the meantime, or the authority's own replicas may lag.
  const waitedMs = getWaitedMs(ordering)
  if (waitedMs > REFUSED_MAX_MS) return failOrder(ordering, problem)
  return { kind: 'wait', untilMs: ordering.wallMs + Math.max(POLL_MS, waitedMs) }
}

function failOrder(ordering: Ordering, problem: Problem): Step {
  if (problem.type === 'accountDoesNotExist')
    return forgetAccount(ordering, ordering.authority, problem)
  return problem.isTemporary ? fail(ordering, problem) : cleanUp(ordering, fail(ordering, problem))
}
