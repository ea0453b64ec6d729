/** Derives the owners of host names for the table of claims (`table.ts`). */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { newRememberedLabels } from '../../../lib/docker/route-labels.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import { emptyServiceSpec, type ServiceSpec } from '../../../proto/gen/specs.ts'
import type { StackRoute } from '../../../proto/gen/stack-settings.ts'
import { ANY_HOST, getWildcard, isWildcard } from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { listOtherHosts } from '../routes/certificates.ts'
import { indexByHost, listRouteClaims } from '../routes/claims.ts'
import { getRoutingSpec, listRoutes } from '../routes/routes.ts'
import { findRoutedService } from '../stack-settings/route-labels.ts'
import { listStackServices } from '../stacks.ts'

/** The labels of the services that share a claim. It is a caller's if all are in its scope. */
export type Owner = readonly ReadonlyMap<string, string>[]

export type HostClaim = { readonly host: string; readonly owner: Owner } & (
  | {
      /** A `remembered` route waits in the settings of a stack for its service. */
      readonly kind: 'route' | 'remembered'
      readonly route: Route
    }
  | { readonly kind: 'certificate' | 'api' }
)

/** Lists the claims that a new route on this host would take requests from. */
export type HostClaims = (host: string) => readonly HostClaim[]

/** No scope includes an object without labels. */
const SWARM: Owner = [new Map()]
const specs = new WeakMap<StackRoute, ServiceSpec>()

export function newHostClaims(view: View): HostClaims {
  const routes = listRouteClaims(view)
  const routed = new Set(routes.map(({ route }) => route.host))
  const isRouted = (host: string): boolean =>
    routed.has(host) || (host.includes('.') && routed.has(getWildcard(host)))
  const ofAll = routes.filter(({ route }) => route.host === ANY_HOST)
  const owner = [...new Set(ofAll.map(({ service }) => labelsOf(service)))]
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
  const running = routes.map(
    ({ route, service }): HostClaim => ({
      kind: 'route',
      host: route.host,
      owner: [labelsOf(service)],
      route,
    }),
  )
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

/** Keeping the spec lets `listRoutes` parse each stored route only once. */
function getSpec(route: StackRoute): ServiceSpec {
  const spec = specs.get(route) ?? {
    ...emptyServiceSpec,
    annotations: { name: '', labels: newRememberedLabels([route.text]) },
  }
  specs.set(route, spec)
  return spec
}

/** A route that has reached its service is among that service's routes. */
function listRemembered(view: View): readonly HostClaim[] {
  return [...view.stackSettings.list()].flatMap(({ stack, routes }) => {
    const waiting = routes.filter((route) => findRoutedService(view, stack, route) === undefined)
    if (waiting.length === 0) return []
    const services = listStackServices(view, stack)
    const owner = services.length > 0 ? services.map(labelsOf) : [new Map([[STACK_LABEL, stack]])]
    return waiting
      .flatMap((route) => listRoutes(view, getSpec(route)))
      .map((route): HostClaim => ({ kind: 'remembered', host: route.host, owner, route }))
  })
}

function labelsOf({ spec }: Service): ReadonlyMap<string, string> {
  return spec?.annotations?.labels ?? new Map()
}
