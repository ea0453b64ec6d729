/**
 * Makes gRPC calls over a connection that the peer opened. A BuildKit client opens a connection and
 * then acts as the server on it. grpc-js can only call servers that it dials itself, so this file
 * writes gRPC messages directly to HTTP/2 streams.
 */
import { type ClientHttp2Session, connect, constants, type IncomingHttpHeaders } from 'node:http2'
import { unescape as decodePercents } from 'node:querystring'
import type { Duplex } from 'node:stream'
import { CODES, SwarmError } from '../../../lib/errors.ts'
import { FrameSplitter } from '../../../lib/frame-splitter.ts'
import type { Method } from '../../../proto/wire.ts'

/** The gRPC message prefix: one byte for the compression flag and four bytes for the length. */
const PREFIX_BYTES = 5
const MESSAGE_BYTES_MAX = 16 << 20
/**
 * The HTTP/2 flow-control window. The peer can send this many bytes ahead of what this side has
 * read.
 */
const WINDOW_BYTES = 4 << 20

export type Metadata = Readonly<Record<string, string | string[]>>

/**
 * A streaming gRPC call. Iterating over it yields the responses, and throws a SwarmError if the
 * call fails.
 */
export type ReverseCall<Request, Response> = AsyncIterable<Response> & {
  send(request: Request): void
  end(): void
}

export class ReverseChannel {
  readonly closed: Promise<void>
  readonly #session: ClientHttp2Session

  constructor(connection: Duplex) {
    const settings = { initialWindowSize: WINDOW_BYTES }
    const session = connect('http://session', { createConnection: () => connection, settings })
    session.once('connect', () => session.destroyed || session.setLocalWindowSize(WINDOW_BYTES))
    // Ignore errors of the HTTP/2 session. Each open gRPC call fails too, and reports the failure
    // to its caller.
    session.on('error', () => undefined)
    // Destroy the HTTP/2 session when the client half-closes the socket. Otherwise the HTTP server
    // would leave the socket open.
    connection.once('end', () => session.destroy())
    this.closed = new Promise((resolve) => session.once('close', resolve))
    this.#session = session
  }

  open<Request, Response>(
    method: Method<Request, Response, boolean, boolean>,
    { metadata = {}, signal }: { readonly metadata?: Metadata; readonly signal: AbortSignal },
  ): ReverseCall<Request, Response> {
    if (this.#session.closed || this.#session.destroyed) throw newConnectionLost()
    const headers = { ':method': 'POST', ':path': method.path, 'content-type': 'application/grpc' }
    const stream = this.#session.request({ ...headers, te: 'trailers', ...metadata }, { signal })
    // The gRPC status is in the trailers, or in the headers if the call fails immediately.
    let last: IncomingHttpHeaders = {}
    for (const event of ['response', 'trailers'])
      stream.once(event, (given: IncomingHttpHeaders) => {
        last = given
      })
    stream.on('error', () => undefined)
    return {
      send: (request) => {
        if (stream.writable) stream.write(frame(method.encodeRequest(request)))
      },
      end: () => stream.end(),
      async *[Symbol.asyncIterator]() {
        try {
          for await (const bytes of splitMessages(stream)) yield method.decodeResponse(bytes)
        } catch (error) {
          throw error instanceof SwarmError ? error : newConnectionLost(error)
        } finally {
          stream.close(constants.NGHTTP2_CANCEL)
        }
        checkStatus(last)
      },
    }
  }

  async call<Request, Response>(
    method: Method<Request, Response, false, false>,
    request: Request,
    signal: AbortSignal,
  ): Promise<Response> {
    const call = this.open(method, { signal })
    call.send(request)
    call.end()
    let response: Response | undefined
    for await (const each of call) response = each
    if (response === undefined) throw newConnectionLost()
    return response
  }
}

function frame(message: Uint8Array): Buffer {
  const prefix = Buffer.alloc(PREFIX_BYTES)
  prefix.writeUInt32BE(message.length, 1)
  return Buffer.concat([prefix, message])
}

/** Yields the gRPC messages in a stream. Throws a SwarmError if a message is too large. */
export async function* splitMessages(
  chunks: AsyncIterable<Buffer>,
): AsyncGenerator<Uint8Array, void> {
  const splitter = new FrameSplitter(PREFIX_BYTES, MESSAGE_BYTES_MAX)
  for await (const chunk of chunks)
    for (const message of splitter.add(chunk)) yield message.subarray(PREFIX_BYTES)
}

function checkStatus({ 'grpc-status': status, 'grpc-message': text }: IncomingHttpHeaders): void {
  if (status === undefined) throw newConnectionLost()
  if (status === '0') return
  throw new SwarmError(CODES[Number(status)] ?? 'unknown', decodePercents(String(text ?? '')))
}

function newConnectionLost(cause?: unknown): SwarmError {
  return new SwarmError('cancelled', 'the connection to the client was lost', { cause })
}
