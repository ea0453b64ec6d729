/**
 * Sends signals to a container's main process (`docker kill` and `docker stop`). This works for
 * service containers on any node, and for standalone containers on this node. As in Docker, if the
 * signal ends a task, the service's restart policy decides whether the task is replaced.
 */

import type { StandaloneStop } from '../../../engine/standalone/model/requests.ts'
import { refusal } from '../../../lib/errors.ts'
import { parseSignal } from '../../../rules/signal.ts'
import { requestOnce } from '../../containers/container-messages.ts'
import { findStandalone } from '../../containers/standalone-task.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, done, type Route } from '../../route.ts'
import { containerState } from '../../shape/container.ts'
import { findContainer, getRunning } from './containers.ts'

export const signalRoutes: readonly Route[] = [
  { method: 'POST', path: '/containers/:id/kill', answer: killContainer, isPatient: true },
  { method: 'POST', path: '/containers/:id/stop', answer: stopContainer, isPatient: true },
]

async function killContainer(api: Api, { params, query }: ApiRequest): Promise<Answer> {
  const number = parseSignal(query.get('signal') || 'SIGKILL')
  const standalone = findStandalone(api, await findContainer(api, params['id'] ?? ''))
  if (standalone !== undefined) {
    await api.backend.standalone.signal(standalone.id, number)
    return done(204)
  }
  const { id: taskId, nodeId } = await getRunning(api, params['id'] ?? '')
  const signalContainer = { taskId, number }
  await requestOnce(api, nodeId, { kind: 'signalContainer', signalContainer })
  return done(204)
}

async function stopContainer(api: Api, { params, query }: ApiRequest): Promise<Answer> {
  const { signal, graceMs: wantedMs } = getStop(query)
  const task = await findContainer(api, params['id'] ?? '')
  if (findStandalone(api, task) !== undefined) {
    const isChanged = await api.backend.standalone.stop(task.id, { signal, graceMs: wantedMs })
    return done(isChanged ? 204 : 304)
  }
  if (containerState(task) !== 'running') return done(304)
  const graceMs = wantedMs ?? task.spec?.container?.stopGraceMs
  const stopContainer = { taskId: task.id, signal, graceMs }
  await requestOnce(api, task.nodeId, { kind: 'stopContainer', stopContainer })
  return done(204)
}

/** Parses the parameters of `docker stop` and `docker restart`: the signal and the grace period. */
export function getStop(query: URLSearchParams): StandaloneStop {
  const name = query.get('signal') ?? ''
  const signal = name === '' ? undefined : parseSignal(name)
  return { signal, graceMs: getGraceMs(query) }
}

/**
 * Returns the grace period before the container is killed, in milliseconds. The `t` parameter gives
 * it in seconds. A negative value means that the container is never killed.
 */
function getGraceMs(query: URLSearchParams): number | undefined {
  const text = query.get('t') ?? ''
  if (text === '') return undefined
  const seconds = Number(text)
  if (!/^-?\d{1,9}$/.test(text)) throw refusal(`t: "${text}" is not a number of seconds`)
  return seconds < 0 ? Number.MAX_SAFE_INTEGER : seconds * 1_000
}
