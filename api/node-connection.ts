/**
 * Opens a connection to another node's HTTP API. The data is tunnelled over the target node's
 * existing connection to a manager, and delivered to the target's local API socket.
 */
import { request as httpRequest, type IncomingMessage } from 'node:http'
import { type Duplex, Readable, Writable } from 'node:stream'
import { SwarmError } from '../lib/errors.ts'
import { joinStreams } from '../lib/io/duplex.ts'
import type { ContainerStream } from './backend.ts'
import type { Api } from './route.ts'

export async function connectApi(api: Pick<Api, 'backend'>, id: string): Promise<Duplex> {
  const stream = await api.backend.openContainer(id)
  await stream.send({ body: { kind: 'connectApi', connectApi: {} } })
  return toDuplex(stream)
}

/** Sends a GET request to another node's API. The request has an administrator's rights there. */
export async function getFromNode(
  api: Api,
  id: string,
  options: { readonly path: string; readonly signal: AbortSignal },
): Promise<IncomingMessage> {
  const connection = await connectApi(api, id)
  return new Promise((resolve, reject) => {
    httpRequest({ ...options, createConnection: () => connection }, resolve)
      .on('error', (cause) => reject(toConnectionError(id, cause)))
      .on('close', () => connection.destroy())
      .end()
  })
}

/** Explains why a request to another node got no reply. Node.js reports that as a plain error. */
export function toConnectionError(node: string, cause: unknown): SwarmError {
  if (cause instanceof SwarmError) return cause
  const message = `the connection to node ${node} ended before it answered: try again, or check the node with tsswarm doctor`
  return new SwarmError('unavailable', message, { cause })
}

function toDuplex(stream: ContainerStream): Duplex {
  const read = async function* (): AsyncGenerator<Uint8Array, void> {
    for await (const { body } of stream) {
      if (body?.kind === 'refusal')
        throw new SwarmError('unavailable', `the node refused the request: ${body.refusal.message}`)
      if (body?.kind === 'output') yield body.output.data
    }
  }
  const say = (data: Uint8Array, end: boolean): Promise<void> =>
    stream.send({ body: { kind: 'input', input: { data, end } } })
  const answer = (work: Promise<void>, done: (error?: Error) => void): void => {
    work.then(
      () => done(),
      (error: unknown) => done(error instanceof Error ? error : new Error(String(error))),
    )
  }
  const writable = new Writable({
    write: (data: Buffer, _encoding, done) => answer(say(data, false), done),
    final: (done) => answer(say(new Uint8Array(), true), done),
  })
  const duplex = joinStreams(Readable.from(read(), { objectMode: false }), writable)
  duplex.once('close', () => stream.close())
  return duplex
}
