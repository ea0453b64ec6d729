/**
 * Prints the task table for `service ps` and `node ps`. Tasks are sorted by name. Tasks with the
 * same name are listed newest first, and the older ones are marked with ` \_ `. The names (`web.1`,
 * or `web.<node id>` for global services) are built here, because the API does not provide them.
 */

import { at, type Json, listAt, numberAt, objectAt, textAt, timeAt } from '../lib/json/json.ts'
import { extensionsOf } from '../rules/docker/extensions.ts'
import type { Client } from './client.ts'
import type { Flags, World } from './command.ts'
import { describeFollowedTag } from './follow/tag-lines.ts'
import { describeSchedule } from './schedule/status.ts'
import { describeAutoscaling } from './service/autoscale.ts'
import { describeCanary } from './service/canary-progress.ts'
import { colourOfState } from './service/task-progress.ts'
import { describeWaits } from './service/waits.ts'
import { formatAgo } from './text/ago.ts'
import { type ListColumn, printListing } from './text/list.ts'
import { capitalize, compareNatural, ellipsis, shortId } from './text/table.ts'
import type { TemplateObject } from './text/template.ts'

const ERROR_LENGTH_MAX = 30
/** Matches what containerd, runc and the node put before the reason why a container cannot start. */
const WRAPPERS =
  /^(?:(?:failed to create shim(?: task)?|OCI runtime create failed|runc create failed|unable to start container process|error during container init|invalid mount config for type "\w+"): )+/
const COLUMNS: readonly ListColumn[] = [
  { cell: '{{.ID}}', weight: 3 },
  { cell: '{{.Name}}', weight: 8, widthMin: 14, cut: 'middle' },
  { cell: '{{.Image}}', weight: 2, widthMin: 12, cut: 'middle' },
  { cell: '{{.Node}}', weight: 6, widthMin: 10, cut: 'middle' },
  { cell: '{{.DesiredState}}', weight: 1 },
  { cell: '{{.CurrentState}}', weight: 7, widthMin: 21, colourOf: colourOfState },
  { cell: '{{.Error}}', weight: 5, widthMin: 26 },
  { cell: '{{.Ports}}', weight: 4, widthMin: 14 },
]

/** The names of services and nodes by ID. */
export type Names = {
  readonly services: ReadonlyMap<string, string>
  readonly nodes: ReadonlyMap<string, string>
  /**
   * Maps the ID of each service that is waiting for a dependency to a message such as `waits for
   * shop_db to be healthy`. A service with a canary has the canary's state.
   */
  readonly waits: ReadonlyMap<string, string>
  readonly autoscaled: readonly Json[]
  /** Says for each service what it follows. The text is empty if it follows nothing. */
  readonly follows?: ReadonlyMap<string, string>
}

export async function fetchNames(client: Client): Promise<Names> {
  const [services, nodes] = await Promise.all([client.get('/services'), client.get('/nodes')])
  return {
    services: new Map(
      listAt(services).map((item) => [textAt(item, 'ID'), textAt(item, 'Spec', 'Name')]),
    ),
    nodes: new Map(listAt(nodes).map((item) => [textAt(item, 'ID'), nodeName(item)])),
    follows: new Map(
      listAt(services).map((item) => [textAt(item, 'ID'), describeFollowedTag(item)]),
    ),
    waits: new Map(
      listAt(services)
        .map(
          (item) =>
            [
              textAt(item, 'ID'),
              describeWaits(item) || describeSchedule(item) || describeCanary(item),
            ] as const,
        )
        .filter(([, text]) => text !== ''),
    ),
    autoscaled: listAt(services).filter(
      (item) => extensionsOf<'service'>(item).Autoscaling !== undefined,
    ),
  }
}

/**
 * Prints a line for each service that is waiting for other services, because the task table does
 * not show dependencies. Does the same for a canary, a schedule and autoscaling. `asked`
 * has the IDs of services that may have no task.
 */
export function warnOfWaits(
  world: World,
  tasks: readonly Json[],
  names: Names,
  asked: readonly string[] = [],
): void {
  const ids = new Set([...asked, ...tasks.map((task) => textAt(task, 'ServiceID'))])
  for (const [id, text] of [...names.waits, ...(names.follows ?? [])])
    if (ids.has(id) && text !== '') world.warn(`${names.services.get(id) ?? id} ${text}`)
  for (const service of names.autoscaled.filter((each) => ids.has(textAt(each, 'ID'))))
    for (const text of describeAutoscaling(service, world.nowMs()))
      world.warn(`${textAt(service, 'Spec', 'Name')} ${text}`)
}

/** Returns the node's name, falling back to its hostname. */
export function nodeName(node: Json): string {
  return textAt(node, 'Spec', 'Name') || textAt(node, 'Description', 'Hostname')
}

/**
 * Returns the task's name: `web.1` or `web.<node id>`. If the service is unknown, its ID is used.
 */
export function taskName(task: Json, services: ReadonlyMap<string, string>): string {
  const serviceId = textAt(task, 'ServiceID')
  const service = services.get(serviceId) ?? serviceId
  // Tasks of global services have no slot number. Test for undefined rather than 0, because a job's
  // slots are numbered from 0.
  const isNumbered = at(task, 'Slot') !== undefined
  return `${service}.${isNumbered ? numberAt(task, 'Slot') : textAt(task, 'NodeID')}`
}

export function printTasks(
  world: World,
  flags: Flags,
  given: { readonly tasks: readonly Json[]; readonly names: Names },
): void {
  const names: Pick<Names, 'services' | 'nodes'> = flags.has('no-resolve')
    ? { services: new Map(), nodes: new Map() }
    : given.names
  const tasks = given.tasks
    .map((task) => ({
      task,
      name: `${taskName(task, names.services)}${extensionsOf<'task'>(task).Canary ? ' (canary)' : ''}`,
    }))
    .sort(
      (a, b) =>
        compareNatural(a.name, b.name) ||
        (timeAt(b.task, 'CreatedAt') ?? 0) - (timeAt(a.task, 'CreatedAt') ?? 0) ||
        // If two tasks were created in the same millisecond, the one whose desired state is
        // `running` or `ready` counts as newer.
        Number(isWanted(b.task)) - Number(isWanted(a.task)),
    )
  const isFull = flags.has('no-trunc')
  const rowsWith = (errorLengthMax: number): readonly TemplateObject[] =>
    tasks.map(({ task, name }, position) => {
      const isOlder = position > 0 && tasks[position - 1]?.name === name
      const nodeId = textAt(task, 'NodeID')
      return {
        ...rowOf(task, { isFull, errorLengthMax, nowMs: world.nowMs() }),
        Name: isOlder ? ` \\_ ${name}` : name,
        Node: names.nodes.get(nodeId) ?? nodeId,
      }
    })
  printListing(world, flags, {
    rows: rowsWith(isFull ? Number.POSITIVE_INFINITY : ERROR_LENGTH_MAX),
    longRows: rowsWith(Number.POSITIVE_INFINITY),
    columns: COLUMNS,
    quiet: '{{.ID}}',
    configKey: 'tasksFormat',
    objects: tasks.map(({ task, name }) => ({
      ...objectAt(task),
      Name: name,
      NodeName: given.names.nodes.get(textAt(task, 'NodeID')) ?? '',
    })),
  })
}

function rowOf(
  task: Json,
  given: { readonly isFull: boolean; readonly errorLengthMax: number; readonly nowMs: number },
): TemplateObject {
  const { isFull, errorLengthMax, nowMs } = given
  const id = textAt(task, 'ID')
  const image = textAt(task, 'Spec', 'ContainerSpec', 'Image')
  const error = textAt(task, 'Status', 'Err')
  const state = capitalize(textAt(task, 'Status', 'State'))
  return {
    ID: isFull ? id : shortId(id),
    Name: '',
    Image: isFull ? image : withoutDigest(image),
    Node: '',
    DesiredState: capitalize(textAt(task, 'DesiredState')),
    CurrentState:
      `${state} ${formatAgo(timeAt(task, 'Status', 'Timestamp'), nowMs).toLowerCase()}`.trimEnd() +
      formatPreparation(at(task, 'Status')),
    Error:
      error === '' ? '' : `"${ellipsis(isFull ? error : withCauseFirst(error), errorLengthMax)}"`,
    Ports: formatPorts(listAt(task, 'Status', 'PortStatus', 'Ports')),
  }
}

/** Moves the cause to the start of a task's error, because a table cuts off the end. */
export function withCauseFirst(error: string): string {
  return error
    .replace(/^task: non-zero exit \((\d+)\): (.+)/s, '$2 (exit $1)')
    .replace(/^dockerexec: unhealthy container/, 'unhealthy')
    .replace(WRAPPERS, '')
    .replace(/^exec: ("[^"]*"): executable file not found/, '$1 not found')
}

/** Returns the details of a preparing task in parentheses, such as the progress of its pull. */
function formatPreparation(status: Json): string {
  const [, details] = textAt(status, 'Message').split(/: (.+)/)
  return textAt(status, 'State') === 'preparing' && details ? ` (${details})` : ''
}

/**
 * Returns a task's published ports as a comma-separated list of entries such as `*:8080->80/tcp`.
 * If a port is bound to one address, that address replaces the asterisk.
 */
export function formatPorts(ports: readonly Json[]): string {
  return ports
    .filter((port) => numberAt(port, 'PublishedPort') !== 0)
    .map((port) => {
      const { host, protocol } = bindingOf(port)
      return `${host}:${numberAt(port, 'PublishedPort')}->${numberAt(port, 'TargetPort')}/${protocol}`
    })
    .join(',')
}

/**
 * Returns the published ports of a service, sorted by protocol and number. Consecutive ports are
 * combined: `*:8080-8081->80-81/tcp`.
 */
export function formatPortRanges(ports: readonly Json[]): string {
  const ranges: PortRange[] = []
  const sorted = ports
    .map((port) => ({
      ...bindingOf(port),
      published: numberAt(port, 'PublishedPort'),
      target: numberAt(port, 'TargetPort'),
    }))
    .filter(({ published }) => published !== 0)
    .sort((a, b) => compareNatural(a.protocol, b.protocol) || a.published - b.published)
  for (const port of sorted) {
    const last = ranges.at(-1)
    const isNext =
      last?.protocol === port.protocol &&
      last.host === port.host &&
      last.published + last.length === port.published &&
      last.target + last.length === port.target
    if (isNext) last.length += 1
    else ranges.push({ ...port, length: 1 })
  }
  return ranges
    .map(({ host, published, target, protocol, length }) => {
      const spanFrom = (first: number): string =>
        length === 1 ? String(first) : `${first}-${first + length - 1}`
      return `${host}:${spanFrom(published)}->${spanFrom(target)}/${protocol}`
    })
    .join(', ')
}

type PortRange = {
  readonly host: string
  readonly protocol: string
  readonly published: number
  readonly target: number
  length: number
}

function bindingOf(port: Json): { readonly host: string; readonly protocol: string } {
  const { Address, Interface } = extensionsOf<'port'>(port)
  const place = Address || Interface || '*'
  return {
    host: place.includes(':') ? `[${place}]` : place,
    protocol: textAt(port, 'Protocol') || 'tcp',
  }
}

/**
 * Removes the digest from an image name such as `nginx:1.27@sha256:…`. A name with a digest but no
 * tag is left unchanged.
 */
export function withoutDigest(image: string): string {
  const at = image.indexOf('@sha256:')
  return at > 0 && image.slice(0, at).includes(':') ? image.slice(0, at) : image
}

function isWanted(task: Json): boolean {
  const desiredState = textAt(task, 'DesiredState')
  return desiredState === 'running' || desiredState === 'ready'
}
