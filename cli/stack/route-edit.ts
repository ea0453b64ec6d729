/** Reads `--route` and `--route-rm` of the stack commands, and checks them before any build. */
import type { Project } from '../../lib/compose/project.ts'
import { formatFields } from '../../lib/docker/csv.ts'
import { formatServiceName } from '../../lib/docker/names.ts'
import { refusal, type SwarmError, withErrorContext } from '../../lib/errors.ts'
import { at, listAt, objectAt } from '../../lib/json/json.ts'
import { splitVariable } from '../../lib/variable.ts'
import type { RouteEdit } from '../../rules/api/stacks.ts'
import { listTcpPorts } from '../../rules/routes/exposed-port.ts'
import { getRouteName, parseRoute, parseRouteFields } from '../../rules/routes/parse-route.ts'
import type { Flags } from '../command.ts'
import { usageError } from '../usage-error.ts'
import type { StoredSettings } from './stored-settings.ts'

const SERVICE = /^[\w.-]+=/

type Source = { readonly project: Project; readonly stack: string; readonly stored: StoredSettings }

type PreparedRoutes = {
  readonly edit: RouteEdit | undefined
  readonly faults: readonly SwarmError[]
}

/** Returns undefined if neither flag is given. */
export function readRouteFlags(flags: Flags): RouteEdit | undefined {
  const Add = flags.list('route').map((text) => {
    if (!SERVICE.test(text))
      throw usageError('--route needs SERVICE=ROUTE, such as web=shop.example.com')
    const [Service, Route] = splitVariable(text)
    // Only the daemon knows the middlewares, so it checks the options.
    withErrorContext(`--route ${Service}`, () =>
      parseRoute(formatFields(parseRouteFields(Route).slice(0, 1)), new Map()),
    )
    return { Service, Route }
  })
  const Remove = flags.list('route-rm').map((text) => text.replace(SERVICE, ''))
  return Add.length + Remove.length === 0 ? undefined : { Add, Remove }
}

/** Returns the change of the routes for a deployment. A route that lacks its service is a fault. */
export function prepareRoutes(flags: Flags, source: Source): PreparedRoutes {
  const { project, stack, stored } = source
  const edit = readRouteFlags(flags)
  const { Add = [], Remove = [] } = edit ?? {}
  const gone = [...Add.map(({ Route }) => Route), ...Remove].map(getRouteName)
  const waiting = stored.Services.length === 0 ? stored.Routes : []
  const keys = Object.keys(objectAt(project.model, 'services'))
  const known = [...new Set([...keys, ...(flags.has('prune') ? [] : stored.Services)])]
  const nameOf = (key: string): string => formatServiceName(stack, key).toLowerCase()
  const isKnown = ({ Service }: { readonly Service: string }): boolean =>
    known.some((key) => nameOf(key) === nameOf(Service))
  const faults = [...Add, ...waiting.filter(({ Name }) => !gone.includes(Name))]
    .filter((each) => !isKnown(each))
    .map(({ Service, Route }) =>
      refusal(
        `route ${getRouteName(Route)}: stack ${stack} has no service ${Service}: choose one of ${known.join(', ')}`,
      ),
    )
  const withPorts = Add.filter(isKnown).map(({ Service, Route }) => ({
    Service,
    Route: withExposedPort(project, Service, Route),
  }))
  return { edit: edit && { Add: withPorts, Remove }, faults }
}

/** The managers choose among a service's `ports`, but `expose` is not part of its spec. */
function withExposedPort({ model }: Project, key: string, route: string): string {
  const service = at(model, 'services', key)
  const [port, other] = listTcpPorts(listAt(service, 'expose').map(String))
  const [target = '', ...options] = parseRouteFields(route)
  const isOpen = !/:\d+$/.test(target) && listAt(service, 'ports').length === 0
  if (!isOpen || port === undefined || other !== undefined) return route
  return formatFields([`${target}:${port}`, ...options])
}
