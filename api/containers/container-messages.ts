/**
 * Exchanges messages with the node on which a container runs. If the node refuses a request, its
 * reply is converted to an error.
 */
import { addAbortListener } from 'node:events'
import { CODES, SwarmError } from '../../lib/errors.ts'
import type {
  ContainerRefusal,
  FromContainer,
  ToContainer,
} from '../../proto/gen/container-streams.ts'
import type { ContainerStream } from '../backend.ts'
import type { Api } from '../route.ts'

/**
 * Sends a request to a container's node and returns the reply. Use this only for requests with a
 * single reply.
 */
export async function requestOnce(
  api: Api,
  nodeId: string,
  order: ToContainer['body'],
): Promise<FromContainer['body']> {
  const stream = await api.backend.openContainer(nodeId)
  try {
    await stream.send({ body: order })
    return await nextMessage(stream[Symbol.asyncIterator]())
  } finally {
    stream.close()
  }
}

/**
 * Returns the next message from the container's node. Throws if the node refused the request or the
 * connection was lost.
 */
export async function nextMessage(
  messages: AsyncIterator<FromContainer>,
): Promise<FromContainer['body']> {
  const { value, done: isOver } = await messages.next()
  if (isOver === true) throw new SwarmError('unavailable', 'the connection to the node was lost')
  const { body } = value
  if (body?.kind === 'refusal') throw newRefusal(body.refusal)
  return body
}

export function newRefusal({ code, message }: ContainerRefusal): SwarmError {
  return new SwarmError(CODES.find((known) => known === code) ?? 'unknown', message)
}

/** Yields the node's output until its end or `signal`, and then closes the stream. */
export async function* outputOf(
  stream: ContainerStream,
  messages: AsyncIterator<FromContainer>,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  addAbortListener(signal, () => stream.close())
  try {
    for (;;) {
      const body = await nextMessage(messages)
      if (body?.kind === 'exit') return
      if (body?.kind === 'output') yield body.output.data
    }
  } finally {
    stream.close()
  }
}

/** Sends an archive as input, and returns the node's output when it has taken all of it. */
export async function sendArchive(
  stream: ContainerStream,
  body: AsyncIterable<Uint8Array>,
): Promise<Uint8Array> {
  const sending = sendInput(stream, body)
  // Ignore errors from sending the archive. Sending can fail because the container's node
  // rejected the archive, and then the node's reply has the more useful error.
  sending.catch(() => undefined)
  const messages = stream[Symbol.asyncIterator]()
  const ended = awaitEnd(messages)
  // Wait for the node's reply, but stop if the upload fails, for example because the client
  // disconnected. After a failed upload, the node would never reply, because it is still waiting
  // for the rest of the archive.
  return Promise.race([ended, sending.then(() => ended)])
}

async function sendInput(stream: ContainerStream, body: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const data of body)
    await stream.send({ body: { kind: 'input', input: { data, end: false } } })
  await stream.send({ body: { kind: 'input', input: { data: new Uint8Array(), end: true } } })
}

/** With `exit`, the node confirms that it has received the whole archive. */
async function awaitEnd(messages: AsyncIterator<FromContainer>): Promise<Uint8Array> {
  const output: Uint8Array[] = []
  for (;;) {
    const body = await nextMessage(messages)
    if (body?.kind === 'exit') return Buffer.concat(output)
    if (body?.kind === 'output') output.push(body.output.data)
  }
}
