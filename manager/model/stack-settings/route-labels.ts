/**
 * Puts the routes that a stack remembers into the specs of its services. They become labels, like
 * all routes, so nothing else has to know where they come from.
 */
import { formatFields } from '../../../lib/docker/csv.ts'
import {
  isRememberedLabel,
  isRouteLabel,
  newRememberedLabels,
  ROUTE_PORT_LABEL,
} from '../../../lib/docker/route-labels.ts'
import { refusal, withErrorContext } from '../../../lib/errors.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import type { StackRoute, StackSettings } from '../../../proto/gen/stack-settings.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import { getRouteName, parseRoute, parseRouteFields } from '../../../rules/routes/parse-route.ts'
import { getRouteKey, HTTP_PORT, needsExposedPort } from '../../../rules/routes/route.ts'
import { stripStack } from '../../../rules/stack/export/names.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { isJob } from '../mode.ts'
import { isRouterPort } from '../routes/claims.ts'
import { getRoutingSpec, listRoutes } from '../routes/routes.ts'
import { findStackName, listStackServices } from '../stacks.ts'

/** Returns the services that can have routes, as the Compose file names them. */
export function listRoutable(view: View, stack: string): readonly string[] {
  return listStackServices(view, stack)
    .filter((service) => !isJob(service))
    .map(({ spec }) => stripStack(spec?.annotations?.name ?? '', stack))
}

export function findRoutedService(
  view: View,
  stack: string,
  { service }: StackRoute,
): Service | undefined {
  const [found] = view.services.by('name', nameKey(`${stack}_${service}`))
  return found && findStackName(found) === stack ? found : undefined
}

/** Returns the route as its service has it now, with the port that was chosen. */
export function findActiveRoute(view: View, stack: string, route: StackRoute): Route | undefined {
  const name = getRouteName(route.text)
  const spec = findRoutedService(view, stack, route)?.spec
  return listRoutes(view, spec).find((each) => getRouteKey(each) === name)
}

export function parseStackRoute(view: View, { text }: StackRoute): Route {
  return withErrorContext(`route ${JSON.stringify(text.split(',', 1)[0]?.slice(0, 100))}`, () =>
    parseRoute(text, getRoutingSpec(view).middlewares),
  )
}

/**
 * Returns the spec with exactly the stack's present routes. They replace routes of the same name,
 * and the service's published ports that the routers need.
 */
export function withStackRoutes(
  view: View,
  { stack, routes }: StackSettings,
  spec: ServiceSpec,
): ServiceSpec {
  if (spec.annotations === undefined) return spec
  const { name, labels: given } = spec.annotations
  const own = routes.filter(({ service }) => nameKey(`${stack}_${service}`) === nameKey(name))
  if (own.length === 0 && ![...given.keys()].some(isRememberedLabel)) return spec
  const names = new Set(own.map(({ text }) => getRouteName(text)))
  const kept = [...given].filter(
    ([key, text]) =>
      !isRememberedLabel(key) && !(isRouteLabel(key) && names.has(getRouteName(text))),
  )
  const port = choosePort(view, spec)
  const texts = own.map((route) => {
    if (!needsExposedPort(parseStackRoute(view, route))) return route.text
    const chosen = port ?? (findActiveRoute(view, stack, route)?.port || undefined)
    const [target = '', ...options] = parseRouteFields(route.text)
    if (chosen === undefined)
      throw refusal(
        `route ${getRouteName(route.text)} names no port, and service ${name} has the ports ${listTargets(spec).join(', ')}: write ${route.service}=${target}:PORT`,
      )
    return chosen === 0 ? route.text : formatFields([`${target}:${chosen}`, ...options])
  })
  const labels = new Map([...kept, ...newRememberedLabels(texts)])
  const { endpoint } = spec
  const ports = (endpoint?.ports ?? []).filter((each) => !isRouterPort(view, each))
  if (endpoint === undefined || own.length === 0 || ports.length === endpoint.ports.length)
    return { ...spec, annotations: { name, labels } }
  if (port !== undefined) labels.set(ROUTE_PORT_LABEL, String(port))
  return { ...spec, annotations: { name, labels }, endpoint: { ...endpoint, ports } }
}

/** Returns 0 if only the image can tell the port, and undefined if there are several. */
export function choosePort(view: View, spec: ServiceSpec): number | undefined {
  const httpPorts = [HTTP_PORT, getRoutingSpec(view).httpPort || HTTP_PORT]
  const published = listTcp(spec).find(({ publishedPort }) => httpPorts.includes(publishedPort))
  const known = published?.targetPort ?? Number(spec.annotations?.labels.get(ROUTE_PORT_LABEL))
  if (known > 0) return known
  const targets = listTargets(spec)
  if (targets.length <= 1) return targets[0] ?? 0
  return targets.find((target) => target === HTTP_PORT)
}

function listTargets(spec: ServiceSpec): readonly number[] {
  return [...new Set(listTcp(spec).map(({ targetPort }) => targetPort))]
}

function listTcp({ endpoint }: ServiceSpec): readonly PortConfig[] {
  return (endpoint?.ports ?? []).filter(({ protocol }) => protocol === 'tcp')
}
