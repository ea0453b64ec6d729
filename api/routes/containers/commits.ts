/** Handles `docker commit`, which creates an image from a container on this node. */
import { isCode, SwarmError } from '../../../lib/errors.ts'
import { isObject, type JsonObject, objectAt, parseJson, textsAt } from '../../../lib/json/json.ts'
import { emitContainerEvent } from '../../containers/emit-event.ts'
import { findStandalone } from '../../containers/standalone-task.ts'
import { isSet } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, json, type Route } from '../../route.ts'
import { isBlank } from '../../shape/shape.ts'
import { newImageName } from '../images/image-transfers.ts'
import { findContainer, listOwn } from './containers.ts'

/** The container settings that carry over to the committed image. */
const SETTINGS = [
  ...['User', 'ExposedPorts', 'Env', 'Cmd', 'Volumes', 'WorkingDir', 'Entrypoint', 'Labels'],
  ...['StopSignal', 'Healthcheck', 'Shell', 'OnBuild'],
]

/**
 * The container settings that are maps. `docker commit` gives the new image both the container's
 * entries and those in the commit request.
 */
const ADDED = ['ExposedPorts', 'Volumes', 'Labels']

export const commitRoutes: readonly Route[] = [
  { method: 'POST', path: '/commit', answer: commitContainer, isPatient: true },
]

async function commitContainer(api: Api, ask: ApiRequest): Promise<Answer> {
  const {
    container = '',
    repo = '',
    tag = '',
    comment = '',
    author = '',
  } = Object.fromEntries(ask.query)
  const task = await findContainer(api, container)
  if (!listOwn(api).some(({ id }) => id === task.id))
    throw new SwarmError(
      'failed-precondition',
      `container ${task.id} is on another node: send the request to that node`,
    )
  const { images, standalone } = api.backend
  const held = findStandalone(api, task)
  const request = {
    comment,
    author,
    name: newImageName(repo, tag),
    changes: ask.query.getAll('changes').filter((change) => change !== ''),
    config: mergeSettings(pickSettings(parseJson(held?.config ?? '')), pickSettings(ask.body)),
  }
  // By default, a running container is paused during the commit, so that its files do not change.
  const isPaused =
    held?.status?.state === 'running' &&
    (!ask.query.has('pause') || isSet(ask.query, 'pause')) &&
    (await pauseIfRunning(api, task.id))
  try {
    const id = await images.commit(task.id, request, new AbortController().signal)
    emitContainerEvent(api, task.id, 'commit', { comment, imageID: id })
    return json({ Id: id }, 201)
  } finally {
    if (isPaused) await standalone.resume(task.id)
  }
}

/** Pauses the container. Returns false if it has already exited or is already paused. */
async function pauseIfRunning({ backend }: Api, id: string): Promise<boolean> {
  try {
    await backend.standalone.pause(id)
    return true
  } catch (error) {
    if (isCode(error, 'already-exists')) return false
    throw error
  }
}

function pickSettings(config: unknown): JsonObject {
  if (!isObject(config)) return {}
  return Object.fromEntries(
    Object.entries(config).filter(
      ([name, value]) => SETTINGS.includes(name) && !isUnset(name, value),
    ),
  )
}

/**
 * Returns whether a setting is empty. A map is empty only if it has no keys. For example,
 * `ExposedPorts: {"80/tcp": {}}` is not empty.
 */
function isUnset(name: string, value: unknown): boolean {
  return ADDED.includes(name) && isObject(value) ? Object.keys(value).length === 0 : isBlank(value)
}

/**
 * Merges a commit request's settings into the container's. As in Docker, the request's ports,
 * volumes, labels and environment variables are added to the existing ones.
 */
function mergeSettings(container: JsonObject, request: JsonObject): JsonObject {
  const nameOf = (variable: string): string => variable.replace(/=.*$/s, '')
  const own = textsAt(request, 'Env')
  const names = new Set(own.map(nameOf))
  const env = [...textsAt(container, 'Env').filter((each) => !names.has(nameOf(each))), ...own]
  const merged = { ...container, ...request, ...(env.length === 0 ? {} : { Env: env }) }
  const both = ADDED.filter((name) => Object.hasOwn(merged, name)).map((name) => [
    name,
    { ...objectAt(container, name), ...objectAt(request, name) },
  ])
  return { ...merged, ...Object.fromEntries(both) }
}
