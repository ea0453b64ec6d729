/**
 * Reports the resource usage and processes of containers (`docker stats` and `docker top`). The
 * container's node samples usage once a second. Each result includes the previous sample, because
 * Docker clients display the difference.
 */

import { addAbortListener } from 'node:events'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { maySeeValues, newDenial, SEE_VALUES } from '../../../manager/model/access/access.ts'
import { type ContainerUsage, emptyContainerUsage } from '../../../proto/gen/container-streams.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { nextMessage, requestOnce } from '../../containers/container-messages.ts'
import { emitContainerEvent } from '../../containers/emit-event.ts'
import { isSet } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, encodeJsonLine, json, type Route } from '../../route.ts'
import { containerState } from '../../shape/container.ts'
import { usageToJson } from '../../shape/usage.ts'
import { findContainer, getRunning } from './containers.ts'

const PLAIN_PS_ARGS = ['', '-ef', 'aux']

export const usageRoutes: readonly Route[] = [
  { method: 'GET', path: '/containers/:id/stats', answer: showUsage },
  { method: 'GET', path: '/containers/:id/top', answer: listProcesses },
]

async function showUsage(api: Api, ask: ApiRequest): Promise<Answer> {
  const task = await findContainer(api, ask.params['id'] ?? '')
  const isStreamed = !ask.query.has('stream') || isSet(ask.query, 'stream')
  const isOnce = isSet(ask.query, 'one-shot')
  if (isStreamed && isOnce) throw refusal('cannot have stream=true and one-shot=true')
  if (isStreamed)
    return {
      kind: 'stream',
      contentType: 'application/json',
      open: (signal) => streamUsage(api, task, signal),
    }
  let before: ContainerUsage | undefined
  for await (const usage of measure(api, task, new AbortController().signal)) {
    if (isOnce || before !== undefined) return json(usageToJson(task, usage, before))
    before = usage
  }
  return json(usageToJson(task, emptyContainerUsage, undefined))
}

async function* streamUsage(api: Api, task: Task, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  let before: ContainerUsage | undefined
  for await (const usage of measure(api, task, signal)) {
    yield encodeJsonLine(usageToJson(task, usage, before))
    before = usage
  }
}

/**
 * Yields the resource usage of a running container once a second until the container ends. For a
 * container that is not running, it yields a single result in which all values are zero, as in
 * Docker.
 */
async function* measure(api: Api, task: Task, signal: AbortSignal): AsyncGenerator<ContainerUsage> {
  const { id: taskId, nodeId } = task
  if (containerState(task) !== 'running') {
    yield emptyContainerUsage
    return
  }
  const stream = await api.backend.openContainer(nodeId)
  using _listener = addAbortListener(signal, () => stream.close())
  try {
    await stream.send({ body: { kind: 'readUsage', readUsage: { taskId } } })
    const messages = stream[Symbol.asyncIterator]()
    for (;;) {
      const body = await nextMessage(messages)
      if (body?.kind === 'exit') return
      if (body?.kind === 'usage') yield body.usage
    }
  } finally {
    stream.close()
  }
}

async function listProcesses(api: Api, ask: ApiRequest): Promise<Answer> {
  const { id: taskId, nodeId } = await getRunning(api, ask.params['id'] ?? '')
  const psArgs = ask.query.get('ps_args') ?? ''
  if (!PLAIN_PS_ARGS.includes(psArgs) && !maySeeValues(ask.caller))
    throw newDenial(
      ask.caller,
      `may give ps only -ef or aux, because it can print variables: this needs one of ${SEE_VALUES.join(', ')}`,
    )
  const order = { kind: 'readProcesses', readProcesses: { taskId, psArgs } } as const
  const body = await requestOnce(api, nodeId, order)
  if (body?.kind !== 'processes')
    throw new SwarmError('internal', 'the node did not return its processes')
  emitContainerEvent(api, taskId, 'top')
  const { titles, processes } = body.processes
  return json({ Titles: titles, Processes: processes.map(({ cells }) => cells) })
}
