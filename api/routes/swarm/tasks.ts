/**
 * Lists and inspects tasks (`/tasks`). Clients cannot change tasks, because only services control
 * them.
 */
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { formatTaskName } from '../../../manager/model/naming.ts'
import { listTaskAddresses } from '../../../manager/model/networks.ts'
import { isTaskDirty } from '../../../manager/model/outdated-task.ts'
import { PendingTasks } from '../../../manager/model/placement/pending-tasks.ts'
import { describeTaskWait } from '../../../manager/model/start-order.ts'
import type { View } from '../../../manager/store/view.ts'
import type { NetworkAddress, Task } from '../../../proto/gen/objects.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'
import type { HealthJson } from '../../../rules/api/services.ts'
import { type Filters, findObject, getFilters, passes, passesLabels } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, jsonText, type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { healthToJson } from '../../shape/healthcheck.ts'
import { attachmentToJson } from '../../shape/network.ts'
import { shownDesiredState, taskToJson } from '../../shape/objects.ts'
import type { JsonObject } from '../../shape/shape.ts'
import { newPortErrors } from '../../swarm/closed-ports.ts'
import { JsonCache } from '../../swarm/json-cache.ts'
import { findNode } from './nodes.ts'
import { findService } from './services.ts'

const FILTERS = [
  'id',
  'name',
  'label',
  'service',
  'node',
  'desired-state',
  'runtime',
  '_up-to-date',
]
/** Task states that exist in Docker but not in tsswarm. Filters accept them anyway. */
const OTHER_STATES = ['allocated']

const cache = new JsonCache(taskToJson)

export const taskRoutes: readonly Route[] = [
  { method: 'GET', path: '/tasks', answer: listTasks },
  { method: 'GET', path: '/tasks/:id', answer: inspectTask },
  serve('GET /tasks/:id/health', (api, ask, { id }) => showHealth(api, ask, id)),
]

/** Finds a task by name, ID or ID prefix. */
export function findTask(view: View, reference: string): Task {
  return findObject(
    {
      kind: 'task',
      get: (id) => view.tasks.get(id),
      list: () => view.tasks.list(),
      hasName: (task, name) => formatTaskName(task) === name,
    },
    reference,
  )
}

async function inspectTask(api: Api, ask: ApiRequest): Promise<Answer> {
  const view = await readView(api, ask)
  const task = newTaskErrors(view)(findTask(view, ask.params['id'] ?? ''))
  return jsonText(cache.text(task, attachmentsOf(view, task)))
}

/**
 * Returns a container's health. For a local container specified by its full ID, the result includes
 * all details and works without a leader. For other containers, it includes only what the cluster
 * state records.
 */
async function showHealth(api: Api, ask: ApiRequest, reference: string): Promise<HealthJson> {
  const own = api.backend.findHealth(reference)
  if (own !== undefined) return healthToJson(own)
  const task = findTask(await readView(api, ask), reference)
  const known = task.status?.health
  if (known !== undefined) return healthToJson(known)
  throw new SwarmError(
    'not-found',
    `the health of task "${task.id}" is unknown: it has no health check, or no check has finished yet`,
  )
}

async function listTasks(api: Api, ask: ApiRequest): Promise<Answer> {
  const filters = getFilters(ask.query, FILTERS)
  for (const state of filters.get('desired-state') ?? []) checkState(state)
  const view = await readView(api, ask)
  // As in Docker, filtering by a nonexistent service is an error. Returning an empty list would
  // hide typos.
  const services = filters.get('service')?.map((value) => findService(view, value).id)
  const nodes = filters.get('node')?.map((value) => findNode(view, value).id)
  const tasks = [...candidates(view, services, nodes)].filter(
    (task) =>
      (services?.includes(task.serviceId) ?? true) &&
      (nodes?.includes(task.nodeId) ?? true) &&
      passes(filters, 'id', (value) => task.id.startsWith(value)) &&
      passes(filters, 'name', (value) => formatTaskName(task).startsWith(value)) &&
      passes(filters, 'runtime', (value) => value === 'container') &&
      passes(filters, 'desired-state', (value) => shownDesiredState(task) === value) &&
      passesLabels(filters, 'label', task.serviceAnnotations?.labels) &&
      passesUpToDate(filters, view, task),
  )
  return jsonText(cache.list(tasks.map(newTaskErrors(view)), (task) => attachmentsOf(view, task)))
}

/**
 * Returns a function that adds details to a task's error message: why the task is waiting, or
 * which of its ports failed to open.
 */
export function newTaskErrors(view: View): (task: Task) => Task {
  const pending = new PendingTasks(view)
  const writePorts = newPortErrors(view)
  return (task) => explainWait(view, pending.explain(writePorts(task)))
}

/**
 * Sets the task's error message to an explanation if the task's service is still waiting for other
 * services.
 */
function explainWait(view: View, task: Task): Task {
  const { status } = task
  const error = status?.error === '' ? describeTaskWait(view, task) : ''
  return status === undefined || error === '' ? task : { ...task, status: { ...status, error } }
}

/**
 * Returns a task's `NetworksAttachments` field, which describes each of its networks. As in Docker,
 * the ingress network comes first.
 */
function attachmentsOf(view: View, task: Task): JsonObject {
  if (task.networks.length === 0) return {}
  const rank = ({ networkId }: NetworkAddress): number =>
    view.networks.get(networkId)?.spec?.ingress === true ? 0 : 1
  const attachments = listTaskAddresses(task)
    .toSorted((a, b) => rank(a) - rank(b))
    .map((on) => attachmentToJson(view.networks.get(on.networkId), on))
  return { NetworksAttachments: attachments }
}

/**
 * Preselects the tasks that might match the filters, sorted by ID. To save time, uses an index if
 * the filters name exactly one service or one node.
 */
function candidates(
  view: View,
  services: readonly string[] | undefined,
  nodes: readonly string[] | undefined,
): Iterable<Task> {
  if (services?.[0] !== undefined && services.length === 1)
    return view.tasks.by('service', services[0])
  if (nodes?.[0] !== undefined && nodes.length === 1) return view.tasks.by('node', nodes[0])
  return view.tasks.list()
}

/**
 * Applies the `_up-to-date` filter, which selects tasks by whether they match their service's
 * current spec. Clients use it while waiting for an update to finish.
 */
function passesUpToDate(filters: Filters, view: View, task: Task): boolean {
  return passes(filters, '_up-to-date', (value) => {
    const service = view.services.get(task.serviceId)
    const isUpToDate =
      service !== undefined && !isTaskDirty(task, service, view.nodes.get(task.nodeId))
    return isUpToDate === (value === 'true' || value === '1')
  })
}

function checkState(text: string): void {
  if (!Object.hasOwn(TaskStateNumber, text) && !OTHER_STATES.includes(text))
    throw refusal(`invalid filter 'desired-state=${text}'`)
}
