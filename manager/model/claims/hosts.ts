/** Derives the owners of host names and of the paths below them, for the table of claims (`table.ts`). */
import { newRememberedLabels } from '../../../lib/docker/route-labels.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import { emptyServiceSpec, type ServiceSpec } from '../../../proto/gen/specs.ts'
import type { StackRoute } from '../../../proto/gen/stack-settings.ts'
import { ANY_HOST, getWildcard, isWildcard } from '../../../rules/routes/route.ts'
import { ROUTED_KEY } from '../../store/claim-keys.ts'
import type { View } from '../../store/view.ts'
import { listOtherHosts } from '../routes/certificates.ts'
import { indexByHost, listRouteClaims } from '../routes/claims.ts'
import { getRoutingSpec, listRoutes } from '../routes/routes.ts'
import { findRoutedService } from '../stack-settings/route-labels.ts'
import { getStackOwner, listFormer, type Owner, ownerOf, SWARM } from './owner.ts'

export type HostClaim = { readonly host: string; readonly owner: Owner } & (
  | {
      /**
       * A `remembered` route waits in the settings of a stack for its service. A `former` one
       * returns in a rollback.
       */
      readonly kind: 'route' | 'remembered' | 'former'
      readonly route: Route
    }
  | { readonly kind: 'certificate' | 'api' }
)

/** Lists the claims that a new route on this host would take requests from. */
export type HostClaims = (host: string) => readonly HostClaim[]

const specs = new WeakMap<StackRoute, ServiceSpec>()

export function newHostClaims(view: View): HostClaims {
  const routes = listRouteClaims(view)
  const routed = new Set(routes.map(({ route }) => route.host))
  const isRouted = (host: string): boolean =>
    routed.has(host) || (host.includes('.') && routed.has(getWildcard(host)))
  const ofAll = routes.filter(({ route }) => route.host === ANY_HOST)
  const owner = [...new Set(ofAll.flatMap(({ service }) => ownerOf(service.spec)))]
  const served = listOtherHosts(
    ofAll.map(({ route }) => route),
    [...view.certificates.list()],
  )
  const listCertified = indexByHost(
    [...new Set(served)]
      .filter((host) => !isRouted(host))
      .map((host): HostClaim => ({ kind: 'certificate', host, owner })),
    ({ host }) => host,
  )
  const running = routes.map(({ route, service }) => toClaim('route', ownerOf(service.spec), route))
  const listRouted = indexByHost([...running, ...listRemembered(view)], ({ host }) => host)
  const { apiHost } = getRoutingSpec(view)
  return (host) => [
    ...listRouted(host),
    // A host with a route has left the route `*`, even if a wildcard certificate covers it.
    ...(isRouted(host) && !isWildcard(host) ? [] : listCertified(host)),
    // The routers never give the API's requests to a wildcard.
    ...(host === apiHost ? [{ kind: 'api', host, owner: SWARM } as const] : []),
  ]
}

export function newFormerHostClaims(view: View): HostClaims {
  const claims = listFormer(view, ROUTED_KEY).flatMap(({ spec, owner }) =>
    listRoutes(view, spec).map((route) => toClaim('former', owner, route)),
  )
  return indexByHost(claims, ({ host }) => host)
}

/** Keeping the spec lets `listRoutes` parse each stored route only once. */
export function listRememberedRoutes(view: View, stored: readonly StackRoute[]): readonly Route[] {
  return stored.flatMap((route) => {
    const spec = specs.getOrInsertComputed(route, () => ({
      ...emptyServiceSpec,
      annotations: { name: '', labels: newRememberedLabels([route.text]) },
    }))
    return listRoutes(view, spec)
  })
}

/** A route that has reached its service is among that service's routes. */
function listRemembered(view: View): readonly HostClaim[] {
  return [...view.stackSettings.list()].flatMap(({ stack, routes }) => {
    const waiting = routes.filter((route) => findRoutedService(view, stack, route) === undefined)
    if (waiting.length === 0) return []
    const owner = getStackOwner(view, stack)
    return listRememberedRoutes(view, waiting).map((route) => toClaim('remembered', owner, route))
  })
}

function toClaim(kind: 'route' | 'remembered' | 'former', owner: Owner, route: Route): HostClaim {
  return { kind, host: route.host, owner, route }
}
