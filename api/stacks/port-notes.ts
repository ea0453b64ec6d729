/** Says which published ports a deployment closes to the internet. `data-notes.ts` calls it. */
import { listPorts } from '../../manager/model/networks.ts'
import { formatNames } from '../../manager/model/routes/status.ts'
import {
  findPortDatabase,
  hasPrivatePort,
  listOpenDatabasePorts,
  listOpenNodes,
} from '../../manager/model/specs/private-ports.ts'
import type { View } from '../../manager/store/view.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import { nameOf } from '../../proto/object-name.ts'
import {
  findPublicPorts,
  formatPublicPorts,
  PUBLIC_PORTS_LABEL,
} from '../../rules/docker/public-ports.ts'

/** Returns whether `listPortWarnings` can have something to say about the spec. */
export function hasPortWarnings(spec: ServiceSpec | undefined): boolean {
  return (
    hasPrivatePort(spec) ||
    listOpenDatabasePorts(spec).length > 0 ||
    findPublicPorts(spec?.annotations?.labels) !== undefined
  )
}

/** Every deployment repeats them, because `docker stack deploy` shows none for a new service. */
export function listPortWarnings(view: View, services: readonly Service[]): readonly string[] {
  return services.filter(({ spec }) => hasPortWarnings(spec)).flatMap((each) => warn(view, each))
}

function warn(view: View, service: Service): readonly string[] {
  const { spec } = service
  const name = nameOf(service)
  const named = findPublicPorts(spec?.annotations?.labels) ?? []
  const ports = listPorts(service)
  const describe = (some: readonly PortConfig[]): string => {
    const database = some.map((port) => findPortDatabase(spec?.task?.container, port)).find(Boolean)
    const numbers = [...new Set(some.map((port) => `${port.publishedPort || port.targetPort}`))]
    const subject = `${formatNames(numbers)} of ${name}${database ? ` (${database})` : ''}`
    return numbers.length === 1 ? `port ${subject} is` : `ports ${subject} are`
  }
  const closed = ports.filter((port) => port.isPrivate)
  const open = listOpenDatabasePorts(spec).filter(({ targetPort }) => !named.includes(targetPort))
  const unknown = named.filter((number) => !ports.some(({ targetPort }) => targetPort === number))
  const wanted = formatPublicPorts([
    ...named.filter((number) => !unknown.includes(number)),
    ...closed.map(({ targetPort }) => targetPort),
  ])
  return [
    closed[0] &&
      `${describe(closed)} closed on public addresses and to clients from the internet${describeOpenNodes(view)}: to open it, use --public-ports ${wanted}, or "x-tsswarm.public_ports: [${wanted}]" in a Compose file. With Docker's client, set the service label ${PUBLIC_PORTS_LABEL}=${wanted}`,
    open[0] &&
      `${describe(open)} open to the internet: to close it, run "tsswarm service update --public-ports ${formatPublicPorts(named)} ${name}"`,
    unknown[0] &&
      `${name} names ${formatNames(unknown.map(String))} among its public ports, but publishes no such port of its container`,
  ].filter((text) => typeof text === 'string')
}

/** A token that may not read nodes sees none of them. */
function describeOpenNodes(view: View): string {
  const [any] = view.nodes.list()
  if (any === undefined) return ', except on any node that still runs an older release'
  const names = listOpenNodes(view)
  return names.length === 0 ? '' : `, but stays open on ${formatNames(names)} until an upgrade`
}
