/**
 * Decides what the leader must do next so that each host has a certificate
 * (docs/contributing/routes.md#certificates). The decision depends only on the stored state and the
 * time. `issuer.ts` runs the steps.
 */

import { HOUR_MS } from '../../lib/clock.ts'
import {
  emptyHostCertificate,
  type HostCertificate,
  type IssuedCertificate,
} from '../../proto/gen/routes.ts'
import { isLocalHost } from '../../rules/routes/route.ts'
import { findAccount, getAcmeChangedMs, getAcmeSpec, getNextOrderMs } from '../model/routes/acme.ts'
import {
  getOrderedName,
  listCertifiedHosts,
  newCertificateFinder,
} from '../model/routes/certificates.ts'
import { findDemand } from '../model/routes/on-demand.ts'
import { listOrderingTokens } from '../model/routes/order-shares.ts'
import { findRouting } from '../model/routes/routes.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { createAccountKey, createLocalCa, register } from './account.ts'
import { type Attempt, ask, store } from './attempt.ts'
import type { Authority, Step } from './calls.ts'
import { beginOrder, continueOrder } from './order.ts'
import {
  getNextValidationMs,
  getRetryMs,
  withAdvice,
  withoutAdvice,
  withRenewal,
} from './schedule.ts'

/** The next work for one host. */
export type Work = {
  /** Two pieces of work with the same key never run at once. */
  readonly key: string
  readonly certificate: HostCertificate
  /** The wall-clock time from which the work is due. */
  readonly dueMs: number
  readonly begin: (attempt: Attempt) => Step
}

type Plan = Pick<Work, 'dueMs' | 'begin'> & { readonly key?: string }

/** Lists the next work for every host and for every certificate that no route needs. */
export function listWork(view: View, wallMs: number): readonly Work[] {
  const findCertificate = newCertificateFinder(view)
  const demand = findDemand(view, wallMs)
  const hosts = [...listCertifiedHosts(view), ...(demand?.admitted ?? [])]
  const ordered = [
    ...getAcmeSpec(view).wildcards,
    ...hosts.map((host) => getOrderedName(view, host)),
    // A host's own certificate is renewed until its wildcard has one.
    ...hosts.filter((host) => findCertificate(host)?.name === host),
  ]
  const needed = [...new Set(ordered)]
    .map((host) => findCertificate(host) ?? newCertificate(host))
    .filter(({ source }) => source !== 'user')
  const names = new Set(needed.map(({ name }) => name))
  const unused = [...view.certificates.list()].filter(
    ({ source, name }) => source !== 'user' && !names.has(name),
  )
  const toWork = (certificate: HostCertificate, plan: Plan): Work => ({
    key: certificate.name,
    certificate,
    ...plan,
  })
  return [
    ...needed.flatMap(
      (each) =>
        isolate('certificates', each.id || each.name, () =>
          toWork(each, each.source === 'local' ? planLocal(view, each) : planAcme(view, each)),
        ) ?? [],
    ),
    ...unused.map((each) => toWork(each, planRemoval(each, demand !== undefined))),
  ]
}

function newCertificate(name: string): HostCertificate {
  return { ...emptyHostCertificate, name, source: isLocalHost(name) ? 'local' : 'acme' }
}

function planLocal(view: View, { name: host, issued, failure }: HostCertificate): Plan {
  const ca = findRouting(view)?.localCa
  const retryMs = failure?.retryMs ?? 0
  if (ca === undefined) return { key: 'the local CA', dueMs: retryMs, begin: createLocalCa }
  return {
    dueMs: Math.max(issued?.renewMs ?? 0, retryMs),
    begin: (attempt) =>
      ask(attempt, [{ kind: 'issue-local', host, ca }, 'issued'], (result, { wallMs }) =>
        store(attempt, { issued: withRenewal(result.issued, wallMs), failure: undefined }),
      ),
  }
}

function planAcme(view: View, certificate: HostCertificate): Plan {
  if (certificate.id === '') return { dueMs: 0, begin: (attempt) => store(attempt, {}) }
  const [spec, account] = [getAcmeSpec(view), findAccount(view)]
  const changedMs = getAcmeChangedMs(view)
  const key = 'the account'
  const retryMs = getRetryMs(certificate.failure, changedMs)
  if (account === undefined) return { key, dueMs: retryMs, begin: createAccountKey }
  const authority = { spec, account }
  const accountMs = getRetryMs(account.failure, changedMs)
  const registration = { key, dueMs: accountMs, begin: (at: Attempt) => register(at, authority) }
  if (account.url === '') return registration
  const plan = planOrder(view, certificate, authority, retryMs)
  // A contact that the authority refuses must not hold up a renewal.
  return account.email !== spec.email && accountMs <= plan.dueMs ? registration : plan
}

function planOrder(
  view: View,
  certificate: HostCertificate,
  authority: Authority,
  retryMs: number,
): Plan {
  const { issued, order } = certificate
  const { directory } = authority.spec
  if (order !== undefined && order.directory !== directory)
    return { dueMs: 0, begin: (attempt) => store(attempt, { order: undefined }) }
  if (order !== undefined)
    return { dueMs: retryMs, begin: (attempt) => continueOrder(attempt, authority, order) }
  const current = issued?.directory === directory ? issued : undefined
  const dueMs = Math.max(
    current?.renewMs ?? 0,
    retryMs,
    getNextValidationMs(certificate),
    getNextOrderMs(
      authority.account,
      issued !== undefined,
      listOrderingTokens(view, certificate.name),
    ),
  )
  if (current === undefined || current.askMs === 0 || dueMs <= current.askMs)
    return { dueMs, begin: (attempt) => beginOrder(attempt, authority) }
  return { dueMs: current.askMs, begin: (attempt) => askForAdvice(attempt, authority, current) }
}

function askForAdvice(attempt: Attempt, authority: Authority, issued: IssuedCertificate): Step {
  // RFC 9773 forbids the question about an expired certificate.
  if (attempt.wallMs >= issued.expiresMs) return store(attempt, { issued: { ...issued, askMs: 0 } })
  return ask(
    attempt,
    [{ kind: 'read-advice', authority, ariId: issued.ariId }, 'advice'],
    ({ advice }, { wallMs, random }) => {
      const fraction = random.integer(1_000) / 1_000
      return store(attempt, { issued: withAdvice(issued, advice, { wallMs, fraction }) })
    },
    ({ wallMs }) => store(attempt, { issued: withoutAdvice(issued, wallMs) }),
  )
}

/**
 * An authority's certificate is kept until it expires, so a stack that is removed and deployed
 * again needs no order. So is any that the route `*` may use. An open order
 * and refused validations are remembered for an hour.
 */
function planRemoval(
  { id, source, issued, order, refusedMs }: HostCertificate,
  isOnDemand: boolean,
): Plan {
  const keptMs = [...refusedMs, ...(order ? [order.startedMs] : [])].map((ms) => ms + HOUR_MS)
  return {
    dueMs: source === 'local' && !isOnDemand ? 0 : Math.max(issued?.expiresMs ?? 0, ...keptMs),
    begin: () => ({
      kind: 'write',
      change: { body: { kind: 'removeCertificateId', removeCertificateId: id } },
    }),
  }
}
