/**
 * Lists and inspects containers. A task's container has the same ID and name as the task.
 * Standalone containers have no task (`standalone.ts`), but most requests treat them like service
 * containers.
 *
 * Lists contain only this node's containers, as Docker clients expect. To look up a specific
 * container, a manager searches the whole cluster. A worker searches only its own containers
 * (docs/exec.md).
 */

import { json as readJson } from 'node:stream/consumers'
import { type NodeImage, sizeOf } from '../../../engine/runtime/node-image.ts'
import { ignoreNotFound, SwarmError } from '../../../lib/errors.ts'
import { isObject } from '../../../lib/json/json.ts'
import { formatTaskName } from '../../../manager/model/naming.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { TemplateHost } from '../../../rules/task-template.ts'
import { findImage, readFacts } from '../../containers/container-facts.ts'
import { CONTAINER_FILTERS, filterContainers } from '../../containers/container-filters.ts'
import { asTask } from '../../containers/standalone-task.ts'
import { getFromNode } from '../../node-connection.ts'
import { findObject, getFilters, isSet } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, json, type Route } from '../../route.ts'
import {
  type ContainerFacts,
  containerState,
  containerSummaryToJson,
  containerToJson,
} from '../../shape/container.ts'
import type { JsonObject } from '../../shape/shape.ts'
import { standaloneSummaryToJson, standaloneToJson } from '../../shape/standalone/standalone.ts'

/** How long another node can take to report a container's disk usage, in milliseconds. */
const MEASURE_MS = 20_000
const API_VERSION_HEALTH = 152

export const containerRoutes: readonly Route[] = [
  { method: 'GET', path: '/containers/json', answer: listContainers },
  { method: 'GET', path: '/containers/:id/json', answer: inspectContainer },
]

/**
 * Finds a container by its name or ID and returns its task. Containers of this node are considered
 * first, then those of the whole cluster. Throws SwarmError 'not-found' with Docker's message.
 */
export async function findContainer(api: Api, given: string): Promise<Task> {
  const reference = given.replace(/^\//, '')
  const own = find(listOwn(api), reference)
  if (own !== undefined) return own
  // Try a stale read first, because it works without a leader. Fall back to a linearizable read if
  // the container is not found.
  for (const consistency of ['stale', 'linearizable'] as const) {
    if (!api.backend.local().isManager) break
    const view = await api.backend.read(consistency)
    const task = find(
      [...view.tasks.list()].filter(({ status }) => status?.container !== undefined),
      reference,
    )
    if (task !== undefined) return task
  }
  throw new SwarmError('not-found', `No such container: ${given}`)
}

/**
 * Returns a Task object for each container on this node. A standalone container has no real task,
 * so it is converted to the same form.
 */
export function listOwn({ backend }: Api): readonly Task[] {
  const { nodeId } = backend.local()
  const standalone = backend.standalone.list().map((container) => asTask(container, nodeId))
  return [...backend.listContainers(), ...standalone]
}

export function newestFirst(containers: readonly Task[]): readonly Task[] {
  return containers.toSorted((a, b) => (b.meta?.createdMs ?? 0) - (a.meta?.createdMs ?? 0))
}

/** Returns the task of a container. Throws an error if the container is not running. */
export async function getRunning(api: Api, reference: string): Promise<Task> {
  const task = await findContainer(api, reference)
  if (containerState(task) === 'running') return task
  // `already-exists` is used because it maps to the HTTP status 409, which Docker returns for a
  // container that is not running.
  throw new SwarmError('already-exists', `container ${task.id} is not running`)
}

function find(tasks: readonly Task[], reference: string): Task | undefined {
  try {
    const hasName = (task: Task, name: string): boolean => formatTaskName(task) === name
    const get = (id: string): Task | undefined => tasks.find((task) => task.id === id)
    return findObject({ kind: 'container', get, list: () => tasks, hasName }, reference)
  } catch (error) {
    return ignoreNotFound(error)
  }
}

async function listContainers(api: Api, ask: ApiRequest): Promise<Answer> {
  const filters = getFilters(ask.query, CONTAINER_FILTERS)
  const limit = Number(ask.query.get('limit') ?? 0)
  const areOthers = ['status', 'exited', 'before', 'since'].some((name) => filters.has(name))
  const isAll = isSet(ask.query, 'all') || limit > 0 || areOthers
  const facts = await readFacts(api)
  const all = newestFirst(listOwn(api))
  const tasks = filterContainers(filters, all, facts).filter(
    (task) => isAll || containerState(task) === 'running',
  )
  const shown: JsonObject[] = []
  // Measure the containers' disk usage one at a time, because each measurement reads many files.
  for (const task of limit > 0 ? tasks.slice(0, limit) : tasks)
    shown.push({
      ...summaryToJson(task, { ...facts.factsOf(task), nowMs: api.wallMs() }),
      ...(ask.version >= API_VERSION_HEALTH ? { Health: summarizeHealth(api, task) } : {}),
      ...(isSet(ask.query, 'size') ? await measure(api, task, facts.images) : {}),
      ...(isSet(ask.query, 'exitcode') && { ExitCode: task.status?.container?.exitCode ?? 0 }),
    })
  return json(shown)
}

function summarizeHealth({ backend }: Api, { id, status }: Task): JsonObject {
  const health = backend.findHealth(id) ?? status?.health
  return { Status: health?.state ?? 'none', FailingStreak: health?.failingStreak ?? 0 }
}

export function summaryToJson(
  task: Task,
  facts: ContainerFacts & { readonly nowMs: number },
): JsonObject {
  return facts.standalone === undefined
    ? containerSummaryToJson(task, facts)
    : standaloneSummaryToJson(facts.standalone, facts)
}

/** Returns the size of the files written by a container, and its total size including the image. */
export async function measure(
  { backend }: Api,
  task: Task,
  images: readonly NodeImage[],
): Promise<JsonObject> {
  const written = await backend.images.measure(task.id)
  const image = findImage(images, task)
  return { SizeRw: written, SizeRootFs: written + (image === undefined ? 0 : sizeOf(image)) }
}

/** Asks the container's node for the disk usage, because only that node has the files. */
async function measureElsewhere(api: Api, { id, nodeId }: Task): Promise<JsonObject> {
  const signal = AbortSignal.timeout(MEASURE_MS)
  try {
    const reply = await getFromNode(api, nodeId, { path: `/containers/${id}/json?size=1`, signal })
    const body = await readJson(reply)
    return isObject(body) ? { SizeRw: body['SizeRw'], SizeRootFs: body['SizeRootFs'] } : {}
  } catch (cause) {
    const message = `size: node ${nodeId} did not report the size of container ${id}`
    throw new SwarmError('unavailable', message, { cause })
  }
}

async function inspectContainer(api: Api, ask: ApiRequest): Promise<Answer> {
  const task = await findContainer(api, ask.params['id'] ?? '')
  const health = api.backend.findHealth(task.id) ?? task.status?.health
  const { images, factsOf } = await readFacts(api)
  const isHere = task.nodeId === api.backend.local().nodeId
  const sizes = isSet(ask.query, 'size')
    ? await (isHere ? measure(api, task, images) : measureElsewhere(api, task))
    : {}
  const facts = factsOf(task)
  if (facts.standalone !== undefined)
    return json({ ...standaloneToJson(facts.standalone, facts), ...sizes })
  const host = await findHost(api, task.nodeId)
  return json({ ...containerToJson(task, { ...facts, health, host }), ...sizes })
}

/**
 * Returns the node details, such as the hostname, needed to expand templates in a container's
 * settings.
 */
async function findHost(api: Api, nodeId: string): Promise<TemplateHost> {
  const local = api.backend.local()
  if (local.nodeId === nodeId) return { hostname: local.hostname, platform: local.platform }
  const view: View = await api.backend.read('stale')
  const description = view.nodes.get(nodeId)?.description
  return {
    hostname: description?.hostname ?? '',
    platform: description?.platform ?? { architecture: '', os: '' },
  }
}
