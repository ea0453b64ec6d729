/**
 * Connects a manager's stream to a socket on this node: to its API, so that the manager's clients can
 * reach this node, or to a port of a task. The bytes are forwarded unchanged.
 */
import { addAbortListener, once } from 'node:events'
import { createConnection } from 'node:net'
import type { Duplex } from 'node:stream'
import type { TaskPorts } from '../../engine/runtime/runtime.ts'
import { SwarmError } from '../../lib/errors.ts'
import { noteStreamed } from '../../lib/io/buffer-garbage.ts'
import { writeStreamed } from '../../lib/io/carried-socket.ts'
import type { ForwardPort, FromContainer, ToContainer } from '../../proto/gen/container-streams.ts'
import type { BidiStream } from '../../proto/rpc.ts'

type Stream = BidiStream<ToContainer, FromContainer>
type Messages = AsyncIterator<ToContainer>

/** Connects the stream to the API socket. Resolves when either side closes. */
export async function connectApi(
  socketPath: string | undefined,
  stream: Stream,
  messages: Messages,
): Promise<void> {
  if (socketPath === undefined)
    throw new SwarmError('unimplemented', 'the API of this node has no unix socket (--api)')
  const socket = createConnection({ path: socketPath, allowHalfOpen: true })
  await once(socket, 'connect')
  await relay(socket, stream, messages)
}

/** Connects the stream to a port of a task. Resolves when either side closes. */
export async function forwardPort(
  ports: TaskPorts | undefined,
  wanted: ForwardPort,
  { stream, messages }: { readonly stream: Stream; readonly messages: Messages },
): Promise<void> {
  if (ports === undefined)
    throw new SwarmError(
      'failed-precondition',
      'it is a plain process without a network of its own: reach the port with "ssh -L" to its host',
    )
  const link = await ports.connect(wanted)
  // Both failures below end the stream early, which tells the client that its connection is lost.
  await stream.send({ body: { kind: 'started', started: { pid: 0 } } }).catch(() => link?.destroy())
  if (link !== undefined) await relay(link, stream, messages).catch(() => undefined)
}

async function relay(socket: Duplex, stream: Stream, messages: Messages): Promise<void> {
  const end = (): void => void socket.destroy()
  socket.on('error', end)
  using _listener = addAbortListener(stream.signal, end)
  // If sending fails, the socket is closed. That also ends the loop below.
  send(messages, socket).catch(end)
  for await (const data of socket) {
    noteStreamed(data.length)
    await stream.send({ body: { kind: 'output', output: { kind: 'stdout', data } } })
  }
}

/** It reads on after the socket has closed, because the stream's end waits behind unread messages. */
async function send(messages: Messages, socket: Duplex): Promise<void> {
  for (;;) {
    const { value, done } = await messages.next()
    if (done === true) break
    if (value.body?.kind !== 'input') continue
    const { data, end } = value.body.input
    if (data.length > 0) await writeStreamed(socket, data)
    if (end) break
  }
  socket.end()
}
