/** Finds the routes, their settings and the routers in the stored state (docs/routes.md). */

import { SwarmError } from '../../../lib/errors.ts'
import type { Node, Service, Task } from '../../../proto/gen/objects.ts'
import {
  emptyRoutingSpec,
  type Route,
  type Routing,
  type RoutingSpec,
} from '../../../proto/gen/routes.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { matchesNodeLabel } from '../../../rules/routes/route.ts'
import type { Middlewares } from '../../../rules/routes/route-options.ts'
import { isRouted, parseServiceRoutes } from '../../../rules/routes/service-routes.ts'
import type { View } from '../../store/view.ts'

/** A service's routes. If its labels cannot be read, it has none, and `error` says why. */
export type ServiceRoutes = { readonly routes: readonly Route[]; readonly error: string }

const NO_ROUTES: ServiceRoutes = { routes: [], error: '' }
const parsed = new WeakMap<object, ServiceRoutes & { readonly middlewares: Middlewares }>()

export function findRouting(view: View): Routing | undefined {
  for (const routing of view.routings.list()) return routing
  return undefined
}

export function getRoutingSpec(view: View): RoutingSpec {
  return findRouting(view)?.spec ?? emptyRoutingSpec
}

export function listRoutedServices(view: View): Iterable<Service> {
  return view.services.by('routed', 'routed')
}

/**
 * Returns the routes in a stored spec. Requests with bad routes are refused, but a stored spec
 * may have any label.
 */
export function readRoutes(spec: ServiceSpec | undefined, middlewares: Middlewares): ServiceRoutes {
  const labels = spec?.annotations?.labels
  if (labels === undefined) return NO_ROUTES
  const known = parsed.get(labels)
  if (known?.middlewares === middlewares) return known
  if (!isRouted(labels)) return NO_ROUTES
  let result: ServiceRoutes
  try {
    result = { routes: parseServiceRoutes(labels, middlewares), error: '' }
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    result = { routes: [], error: error.message }
  }
  parsed.set(labels, { ...result, middlewares })
  return result
}

export function listRoutes(view: View, spec: ServiceSpec | undefined): readonly Route[] {
  return readRoutes(spec, getRoutingSpec(view).middlewares).routes
}

/** Returns whether the settings choose this node to answer for routes. */
export function isChosenRouter({ nodeLabel }: RoutingSpec, node: Node): boolean {
  if (nodeLabel === '') return !node.isSpareRouter
  return matchesNodeLabel(nodeLabel, (key) => node.spec?.annotations?.labels.get(key))
}

/** Returns whether the node is chosen to answer for routes, and its daemon can do so. */
export function isRouter(spec: RoutingSpec, node: Node): boolean {
  return node.description?.router !== undefined && isChosenRouter(spec, node)
}

export function listRouters(view: View): readonly Node[] {
  const spec = getRoutingSpec(view)
  return [...view.nodes.list()].filter((node) => isRouter(spec, node))
}

/** Returns the only TCP port that the task's image exposes, or 0. */
export function getExposedPort({ status }: Task): number {
  const [port = 0, ...others] = status?.container?.exposedPorts ?? []
  return others.length === 0 ? port : 0
}
