/**
 * Derives the domains whose sites get the cookies of a login, for the table of claims (`table.ts`).
 * Only the login service knows its cookie's domain. So each domain counts that the swarm has a sign
 * of: the one above the service's host, the one that it shares with a protected site, and the one
 * that its arguments or variables name.
 */
import type { Service } from '../../../proto/gen/objects.ts'
import type { RouteLogin } from '../../../proto/gen/routes.ts'
import { ANY_HOST } from '../../../rules/routes/route.ts'
import { parsePreviewLogin } from '../../../rules/routes/routing-spec.ts'
import type { View } from '../../store/view.ts'
import { readSpecAuthors } from '../history/spec-authors.ts'
import { listRouteClaims } from '../routes/claims.ts'
import { findLoginService, listOfferedLogins } from '../routes/logins.ts'
import { getRoutingSpec, listRoutes } from '../routes/routes.ts'
import { findStackName } from '../stacks.ts'
import { type Owner, ownerOf } from './owner.ts'

export type CookieClaim = {
  readonly domain: string
  /** That of the login service. */
  readonly owner: Owner
  /** Whether all previews are behind the login, and so get its cookies anyway. */
  readonly isOfPreviews: boolean
}

type Site = { readonly host: string; readonly service: Service }

const SETTING = /cookie[-_.]?domains?[= ]([\w.,-]{1,1000})/gi
/** A wider domain has no cookies. */
const LABELS_MIN = 2

export function listCookieClaims(view: View): readonly CookieClaim[] {
  const find = (login: RouteLogin) => findLoginService(view, login) ?? []
  const offered = new Set(listOfferedLogins(view).flatMap(find))
  const ofPreviews = parsePreviewLogin(getRoutingSpec(view).previewLogin).flatMap(find)
  const routes = listRouteClaims(view)
  const uses = Map.groupBy(
    routes.flatMap(({ route: { host, logins }, service }) =>
      logins.flatMap(find).map((login) => ({ login, host, service })),
    ),
    ({ login }) => login,
  )
  const sites = Map.groupBy(
    (uses.size === 0 ? [] : routes).flatMap(({ route, service }) =>
      listDomains(route.host).map((domain) => ({ domain, service })),
    ),
    ({ domain }) => domain,
  )
  return [...new Set([...offered, ...uses.keys()])].flatMap((login) => {
    const guarded = uses.get(login) ?? []
    const users = new Set(guarded.map(({ service }) => service))
    const isInside = ({ service }: Pick<Site, 'service'>): boolean =>
      service === login ||
      (findStackName(login) !== undefined && findStackName(service) === findStackName(login))
    // A token must not take a domain from its other users, with a login or with a protected site.
    const isTrusted = offered.has(login) || isOfAdministrator(view, login)
    const isFree = (domain: string): boolean =>
      (sites.get(domain) ?? []).every((site) => isInside(site) || users.has(site.service))
    const signs = guarded.filter((site) => isInside(site) || isOfAdministrator(view, site.service))
    return [...listPossibleDomains(view, login, signs)]
      .filter((domain) => isTrusted || isFree(domain))
      .map((domain) => ({
        domain,
        owner: ownerOf(login.spec),
        isOfPreviews: ofPreviews.includes(login),
      }))
  })
}

/** Returns the domains whose cookies a host gets, the narrowest first. */
export function listDomains(host: string): readonly string[] {
  const labels = host.split('.')
  return labels.slice(0, 1 - LABELS_MIN).map((_, at) => labels.slice(at).join('.'))
}

function listPossibleDomains(view: View, login: Service, sites: readonly Site[]): Set<string> {
  const { command = [], args = [], env = [] } = login.spec?.task?.container ?? {}
  const named = [...[...command, ...args, ...env].join(' ').matchAll(SETTING)].flatMap(
    ([, list = '']) => list.split(',').map((each) => each.toLowerCase().replace(/^\./, '')),
  )
  const hosts = new Set(listRoutes(view, login.spec).map(({ host }) => host))
  const ofSites = [...new Set(sites.map(({ host }) => host))].map(listDomains)
  return new Set(
    [...hosts]
      .filter((host) => host !== ANY_HOST)
      .map(listDomains)
      .flatMap((own) => [
        ...own.slice(0, 2).slice(-1),
        ...own.filter((domain) => named.includes(domain)),
        ...ofSites.flatMap((theirs) => own.find((domain) => theirs.includes(domain)) ?? []),
      ]),
  )
}

function isOfAdministrator(view: View, service: Service): boolean {
  return readSpecAuthors(view, service, service.specVersion).ofNames.length === 0
}
