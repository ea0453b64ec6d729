/**
 * Decides which free hosts a token may route (docs/claims.md). A token with domains gets only those.
 * Another token with a scope gets no host that would receive the cookies of somebody else's login.
 */
import { refusal } from '../../../lib/errors.ts'
import type { Token } from '../../../proto/gen/access.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import {
  getWildcard,
  HOST_LABEL,
  HOST_LENGTH_MAX,
  isWildcard,
} from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { listDomains } from '../claims/cookie-domains.ts'
import { owns } from '../claims/owner.ts'
import { CLAIMS } from '../claims/table.ts'
import { isHeldBack } from '../cluster-version.ts'
import { listAddedRoutes } from '../routes/claims.ts'
import { listRoutes } from '../routes/routes.ts'
import { findPreview } from '../stack-settings/previews.ts'
import { findStackName, listStackServices } from '../stacks.ts'
import { type ApiCaller, isInScope, isScoped, newDenial, type Scope } from './access.ts'
import { listOwners } from './ownership.ts'

type States = { readonly caller: ApiCaller; readonly before: View; readonly after: View }
export type ExposedHost = { readonly token: Token; readonly host: string; readonly domain: string }

export function checkTokenDomains(view: View, { role, domains }: Token): void {
  if (domains.length === 0) return
  if (role === 'admin') throw refusal('the role admin may do everything, so it takes no domains')
  for (const domain of domains) {
    const labels = domain.replace(/^\*\./, '').split('.')
    if (domain.length > HOST_LENGTH_MAX || !labels.every((label) => HOST_LABEL.test(label)))
      throw refusal(
        `invalid domain "${domain}": write a host in lower case, or *.example.com for all hosts below example.com`,
      )
  }
  if (isHeldBack(view, 'token-domains'))
    throw refusal(
      'some managers would ignore the domains of a token: upgrade all managers first',
      'failed-precondition',
    )
}

/** Throws if the spec adds a route on a host that the caller may not have. */
export function checkDomains(
  { caller, before, after }: States,
  was: ServiceSpec | undefined,
  is: ServiceSpec,
): void {
  const { domains = [] } = caller
  for (const host of new Set(listAddedRoutes(before, was, is).map((route) => route.host))) {
    if (caller.hasLostDomains && !hasHost(before, findStackName({ spec: is }), host))
      throw refusal(
        `that token may not add a route on the new host ${host}, because its domains are not known any more`,
        'permission-denied',
      )
    if (includesHost(domains, host)) continue
    if (domains.length > 0)
      throw newDenial(
        caller,
        `may not add a route on ${host}, because it is limited to the domains ${domains.join(', ')}: choose a host there`,
      )
    const domain = isScoped(caller) && findForeignDomain(before, caller, host, isPreview(after, is))
    if (!domain) continue
    const claims = [...CLAIMS.hosts(before)(host), ...CLAIMS.formerHosts(before)(host)]
    // `requests/claimed-names.ts` decides about a host that somebody has.
    if (claims.some((claim) => claim.host === host && claim.kind !== 'remembered')) continue
    throw newDenial(
      caller,
      `may not add a route on ${host}, which can get the cookies of a login for ${domain}: choose a host outside that domain, or use a token with --domain ${host}`,
    )
  }
}

/** Lists the hosts whose token could collect the cookies of a login, although nobody has allowed it. */
export function listExposedHosts(view: View): readonly ExposedHost[] {
  if (CLAIMS.cookieDomains(view).length === 0) return []
  const routes = CLAIMS.routes(view)
  return listOwners(view).flatMap((token) => {
    for (const { route, service } of routes) {
      const { host } = route
      if (!isInScope(token, service.spec?.annotations?.labels)) continue
      if (includesHost(token.domains, host)) continue
      const domain = findForeignDomain(view, token, host, isPreview(view, service.spec))
      if (domain !== undefined) return { token, host, domain }
    }
    return []
  })
}

function includesHost(domains: readonly string[], host: string): boolean {
  return domains.some((each) => (isWildcard(each) ? host.endsWith(each.slice(1)) : each === host))
}

function hasHost(view: View, stack: string | undefined, host: string): boolean {
  return (stack === undefined ? [] : listStackServices(view, stack)).some(({ spec }) =>
    listRoutes(view, spec).some((route) => route.host === host),
  )
}

function isPreview(view: View, spec: ServiceSpec | undefined): boolean {
  return findPreview(view, findStackName({ spec })) !== undefined
}

function findForeignDomain(
  view: View,
  scope: Scope,
  host: string,
  isOfPreview: boolean,
): string | undefined {
  const around = listDomains(host)
  return CLAIMS.cookieDomains(view).find(
    (claim) =>
      (around.includes(claim.domain) || getWildcard(claim.domain) === host) &&
      !(isOfPreview && claim.isOfPreviews) &&
      !owns(scope, claim),
  )?.domain
}
