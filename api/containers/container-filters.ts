/** Filters containers for `docker ps`, as described in Docker's documentation. */

import { getNodeImage, type NodeImage } from '../../engine/runtime/node-image.ts'
import { formatReference, parseReference } from '../../lib/docker/image-reference.ts'
import { matchesNetworkId } from '../../lib/docker/predefined-networks.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { PORT_MAX, PORT_RANGE } from '../../lib/port.ts'
import { formatTaskName } from '../../manager/model/naming.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { fullNameOf } from '../../rules/stack/map-build.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import {
  checkValues,
  type Filters,
  findFlag,
  passes,
  passesLabels,
  passesPattern,
} from '../query.ts'
import {
  type ContainerFacts,
  containerState,
  listContainerLabels,
  listExposedPorts,
  listShownNetworks,
} from '../shape/container.ts'
import type { FactsReader } from './container-facts.ts'

export const CONTAINER_FILTERS: readonly string[] = [
  ...['id', 'name', 'label', 'status', 'ancestor', 'health', 'exited', 'volume', 'is-task'],
  ...['network', 'before', 'since', 'publish', 'expose', 'isolation'],
]

const STATES = ['created', 'restarting', 'running', 'removing', 'paused', 'exited', 'dead']
const HEALTH_STATES = ['starting', 'healthy', 'unhealthy', 'none']

/**
 * Returns the containers that match all filters. `tasks` must list all tasks on this node, newest
 * first.
 */
export function filterContainers(
  filters: Filters,
  tasks: readonly Task[],
  { images, factsOf }: FactsReader,
): readonly Task[] {
  checkValues(filters, 'status', STATES)
  checkValues(filters, 'health', HEALTH_STATES)
  const notCode = filters.get('exited')?.find((value) => !/^-?\d+$/.test(value))
  if (notCode !== undefined) throw refusal(`invalid filter 'exited=${notCode}'`)
  const isTask = findFlag(filters, 'is-task')
  const positions = (name: string): readonly number[] =>
    (filters.get(name) ?? []).map((reference) => findPosition(tasks, reference))
  const before = Math.max(-1, ...positions('before'))
  const since = Math.min(tasks.length, ...positions('since'))
  return tasks.filter(
    (task, at) =>
      at > before &&
      at < since &&
      passes(filters, 'id', (value) => task.id.startsWith(value)) &&
      (passesPattern(filters, 'name', formatTaskName(task)) ||
        passesPattern(filters, 'name', `/${formatTaskName(task)}`)) &&
      passes(filters, 'status', (value) => stateOf(task, factsOf(task)) === value) &&
      passes(filters, 'ancestor', (value) =>
        isFromImage(task, value, { images, imageId: factsOf(task).imageId }),
      ) &&
      passes(filters, 'exited', (value) => hasExitedWith(task, value)) &&
      passes(filters, 'volume', (value) => hasVolume(task, value)) &&
      passes(filters, 'network', (value) =>
        listShownNetworks(task, factsOf(task)).some(
          ({ id, name }) => name === value || matchesNetworkId(id, value),
        ),
      ) &&
      passes(filters, 'publish', (value) =>
        (task.status?.hostPorts ?? []).some((port) =>
          isPort(value, 'publish', { number: port.publishedPort, protocol: port.protocol }),
        ),
      ) &&
      passes(filters, 'expose', (value) =>
        listExposedPorts(task, factsOf(task)).some((port) => {
          const [number, protocol = 'tcp'] = port.split('/')
          return isPort(value, 'expose', { number: Number(number), protocol })
        }),
      ) &&
      // On Linux, every container has the isolation mode `default`.
      passes(filters, 'isolation', (value) => value === 'default') &&
      (isTask === undefined || isTask !== isStandaloneId(task.id)) &&
      passes(filters, 'health', (value) => (task.status?.health?.state ?? 'none') === value) &&
      passesLabels(filters, 'label', listContainerLabels(task, factsOf(task))),
  )
}

function stateOf(task: Task, { standalone }: ContainerFacts): string {
  return standalone?.status?.state ?? containerState(task)
}

function findPosition(tasks: readonly Task[], reference: string): number {
  const named = tasks.findIndex((task) => formatTaskName(task) === reference.replace(/^\//, ''))
  const at = named >= 0 ? named : tasks.findIndex(({ id }) => id.startsWith(reference))
  if (at < 0 || reference === '') throw refusal(`No such container: ${reference}`)
  return at
}

/**
 * Returns whether the task's container was created from the image named by `value`, which is a name
 * or an ID.
 */
function isFromImage(
  task: Task,
  value: string,
  { images, imageId }: { readonly images: readonly NodeImage[]; readonly imageId: string },
): boolean {
  const image = task.spec?.container?.image ?? ''
  if (image === value) return true
  try {
    const { digest: _, ...named } = parseReference(image)
    if (image !== '' && formatReference({ ...named, digest: undefined }) === fullNameOf(value))
      return true
    return imageId !== '' && getNodeImage(images, value).id === imageId
  } catch (error) {
    // No container can match, because the image in the filter is not on this node, or the image
    // name is invalid.
    if (error instanceof SwarmError) return false
    throw error
  }
}

function hasExitedWith(task: Task, exitCode: string): boolean {
  const { status } = task
  return containerState(task) === 'exited' && String(status?.container?.exitCode) === exitCode
}

function hasVolume({ spec }: Task, value: string): boolean {
  return (spec?.container?.mounts ?? []).some(
    ({ source, target }) => source === value || target === value,
  )
}

/** Returns whether a port matches the value of a filter, such as `80`, `8000-8080` or `53/udp`. */
function isPort(
  value: string,
  filter: string,
  port: { readonly number: number; readonly protocol: string },
): boolean {
  const [, first = '', last = first, protocol = 'tcp'] = PORT_RANGE.exec(value) ?? []
  if (first === '' || Number(last) > PORT_MAX || Number(first) > Number(last))
    throw refusal(`invalid filter '${filter}=${value}'`)
  return port.protocol === protocol && port.number >= Number(first) && port.number <= Number(last)
}
