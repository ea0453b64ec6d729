/**
 * Proxies a connection from a manager to this node's local API socket, so that API clients of the
 * manager can reach this node. The bytes are forwarded unchanged.
 */
import { once } from 'node:events'
import { createConnection } from 'node:net'
import { SwarmError } from '../../lib/errors.ts'
import type { FromContainer, ToContainer } from '../../proto/gen/container-streams.ts'
import type { BidiStream } from '../../proto/rpc.ts'

/**
 * Copies bytes in both directions between the manager's stream and the API socket. Resolves when
 * either side closes.
 */
export async function connectApi(
  socketPath: string | undefined,
  stream: BidiStream<ToContainer, FromContainer>,
  messages: AsyncIterator<ToContainer>,
): Promise<void> {
  if (socketPath === undefined)
    throw new SwarmError('unimplemented', 'the API of this node has no unix socket (--api)')
  const socket = createConnection({ path: socketPath, allowHalfOpen: true })
  const end = (): void => void socket.destroy()
  socket.on('error', end)
  stream.signal.addEventListener('abort', end, { once: true })
  try {
    await once(socket, 'connect')
    const sending = send(messages, socket)
    // If sending to the API fails, close the socket. That also ends the read loop below.
    sending.catch(end)
    for await (const data of socket)
      await stream.send({ body: { kind: 'output', output: { kind: 'stdout', data } } })
  } finally {
    stream.signal.removeEventListener('abort', end)
    socket.destroy()
  }
}

async function send(
  messages: AsyncIterator<ToContainer>,
  socket: ReturnType<typeof createConnection>,
): Promise<void> {
  for (;;) {
    const { value, done } = await messages.next()
    if (done === true) break
    if (value.body?.kind !== 'input') continue
    const { data, end } = value.body.input
    if (data.length > 0 && !socket.write(data)) await once(socket, 'drain')
    if (end) break
  }
  socket.end()
}
