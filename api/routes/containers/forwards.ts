/**
 * Connects a client to a port of a service's task, for `tsswarm service forward` (docs/forward.md).
 * Each connection is a request of its own, so its rights are checked and its task is chosen anew.
 * Without an upgrade, the request only checks that a connection would work.
 */
import type { Duplex } from 'node:stream'
import { SwarmError } from '../../../lib/errors.ts'
import { noteStreamed } from '../../../lib/io/buffer-garbage.ts'
import { writeStreamed } from '../../../lib/io/carried-socket.ts'
import { withTimeout } from '../../../lib/io/timeout.ts'
import { checkGrants, listNeededGrants } from '../../../manager/model/access/grants.ts'
import { formatTaskName } from '../../../manager/model/naming.ts'
import { isNodeReady, nameOfNode } from '../../../manager/model/node.ts'
import { compareAge, getState } from '../../../manager/model/task.ts'
import type { View } from '../../../manager/store/view.ts'
import type { FromContainer } from '../../../proto/gen/container-streams.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { isWanted } from '../../../proto/task-state.ts'
import type { Reply } from '../../../rules/api/operations.ts'
import type { ContainerStream } from '../../backend.ts'
import { nextMessage } from '../../containers/container-messages.ts'
import type { ApiRequest } from '../../request.ts'
import type { Api, Route, TakeoverRoute } from '../../route.ts'
import { readInput, serve } from '../../serve.ts'
import { findService } from '../swarm/services.ts'

const KEY = 'POST /services/:id/forward'
const ANSWER_MS = 20_000

type Opened = {
  readonly target: Reply<typeof KEY>
  readonly stream: ContainerStream
  readonly messages: AsyncIterator<FromContainer>
}

export const forwardRoute: Route = serve(KEY, async (api, ask) => {
  const { target, stream } = await open(api, ask, true)
  stream.close()
  return target
})

export const forwardTakeover: TakeoverRoute = {
  path: '/tsswarm/v1/services/:id/forward',
  permission: 'container:exec',
  take: async (api, ask) => {
    const opened = await open(api, ask, false)
    return { contentType: 'application/octet-stream', run: (client) => relay(client, opened) }
  },
}

async function open(api: Api, ask: ApiRequest, onlyCheck: boolean): Promise<Opened> {
  const { id, port } = readInput(KEY, ask)
  const { caller } = ask
  const { view, task } = await findTask(api, id)
  const node = view.nodes.get(task.nodeId)
  const target = { Task: formatTaskName(task), Node: node ? nameOfNode(node) : task.nodeId }
  checkGrants(caller, listNeededGrants(view, caller, task.spec), `enter container ${target.Task}`)
  const forwardPort = { taskId: task.id, port, caller: caller.tokenId || caller.name, onlyCheck }
  const stream = await api.backend.openContainer(task.nodeId)
  try {
    const messages = stream[Symbol.asyncIterator]()
    await stream.send({ body: { kind: 'forwardPort', forwardPort } })
    await withTimeout(nextMessage(messages), ANSWER_MS, () => {
      const message = `no answer within ${ANSWER_MS / 1_000} s: run "tsswarm doctor"`
      return new SwarmError('unavailable', message)
    })
    return { target, stream, messages }
  } catch (cause) {
    stream.close()
    if (!(cause instanceof SwarmError)) throw cause
    throw new SwarmError(cause.code, `task ${target.Task} on ${target.Node}: ${cause.message}`, {
      cause,
    })
  }
}

/** This manager's own copy needs no leader, but it may lack a task that has just started. */
async function findTask(api: Api, reference: string): Promise<{ view: View; task: Task }> {
  const read = async (consistency: 'stale' | 'linearizable') => {
    const view = await api.backend.read(consistency)
    return { view, task: chooseTask(view, reference) }
  }
  return read('stale').catch(() => read('linearizable'))
}

/**
 * Chooses the first replica that runs, so that all connections of a client reach the same task. A task
 * that should stop is the last choice. During a drain, a database runs on until its volume can move.
 */
function chooseTask(view: View, reference: string): Task {
  const isReachable = ({ nodeId }: Task): boolean => {
    const node = view.nodes.get(nodeId)
    return node === undefined || isNodeReady(node)
  }
  const rank = ({ desiredState }: Task): number => (isWanted(desiredState) ? 0 : 1)
  const [task] = [...view.tasks.by('service', findService(view, reference).id)]
    .filter((each) => getState(each) === 'running')
    .filter(isReachable)
    .toSorted((a, b) => rank(a) - rank(b) || a.slot - b.slot || compareAge(a, b))
  if (task !== undefined) return task
  throw new SwarmError(
    'already-exists',
    `service ${reference} has no running task: "tsswarm service ps ${reference}" shows why`,
  )
}

/** The bytes say themselves how the connection ended (`lib/io/carried-socket.ts`). */
async function relay(client: Duplex, { stream, messages }: Opened): Promise<void> {
  const close = (): void => stream.close()
  const send = async (): Promise<void> => {
    for await (const data of client.iterator({ destroyOnReturn: false })) {
      noteStreamed(data.length)
      // After the stream has ended, the input is dropped until the client closes.
      await stream.send({ body: { kind: 'input', input: { data, end: false } } }).catch(close)
    }
  }
  client.once('close', close)
  send().then(close, close)
  for (;;) {
    const body = await nextMessage(messages).catch(() => undefined)
    if (body?.kind !== 'output') return close()
    await writeStreamed(client, body.output.data)
  }
}
