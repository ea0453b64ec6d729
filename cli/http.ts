/**
 * A minimal HTTP/1.1 client that makes one request per connection. It exists because loading Node's
 * HTTP client takes longer than running a whole command (docs/performance.md). It
 * supports only the necessary parts of RFC 9112: bodies with a Content-Length, chunked bodies, and
 * bodies that end when the connection closes.
 */
import type { Duplex } from 'node:stream'
import { NEWLINE } from '../lib/lines.ts'

const HEAD_BYTES_MAX = 65_536

export type HttpRequest = {
  readonly method: string
  /** The request's path and query string. */
  readonly target: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: string | undefined
}

export type HttpReply = {
  readonly status: number
  /** The headers, keyed by lowercase name. */
  readonly headers: ReadonlyMap<string, string>
  /**
   * The response body. The connection is closed after its last byte. Iterating throws if the
   * connection ends before the body is complete.
   */
  readonly body: AsyncIterable<Buffer>
}

/**
 * Sends the request and returns the reply. If the connection fails, it throws the original error.
 */
export async function exchange(socket: Duplex, request: HttpRequest): Promise<HttpReply> {
  const source = new ByteSource(socket)
  socket.write(encodeHead(request))
  if (request.body !== undefined) socket.write(request.body)
  try {
    for (;;) {
      const { status, headers } = await readHead(source)
      // Informational replies (status 1xx) are skipped, because the final reply follows them.
      if (status >= 200)
        return { status, headers, body: readThenClose(socket, bodyOf(source, status, headers)) }
    }
  } catch (error) {
    socket.destroy()
    throw error
  }
}

/**
 * Sends a connection upgrade request. After a successful upgrade, the caller reads from the
 * response body and writes to the socket. If the daemon refuses, its response is returned as usual.
 */
export async function upgrade(socket: Duplex, request: HttpRequest): Promise<HttpReply> {
  const source = new ByteSource(socket)
  const headers = { ...request.headers, Connection: 'Upgrade', Upgrade: 'tcp' }
  socket.write(encodeHead({ ...request, headers }))
  if (request.body !== undefined) socket.write(request.body)
  try {
    const { status, headers: given } = await readHead(source)
    const body = status === 101 ? source.rest() : bodyOf(source, status, given)
    return { status, headers: given, body: readThenClose(socket, body) }
  } catch (error) {
    socket.destroy()
    throw error
  }
}

/**
 * Sends a request with a body of unknown length and returns the response. The daemon may refuse the
 * request before the body is complete. If reading `body` fails, the connection is closed and the
 * error is rethrown.
 */
export async function uploadTo(
  socket: Duplex,
  request: HttpRequest,
  body: AsyncIterable<Uint8Array | string>,
): Promise<HttpReply> {
  const replied = exchange(socket, {
    ...request,
    headers: { ...request.headers, 'Transfer-Encoding': 'chunked' },
  })
  const failed = sendChunks(socket, body).then(
    // A completed upload must not win the `Promise.race` against the reply, so this callback
    // returns a promise that never resolves.
    () => new Promise<never>(() => undefined),
    (error: unknown) => {
      socket.destroy()
      throw error
    },
  )
  replied.catch(() => undefined)
  return Promise.race([failed, replied])
}

async function sendChunks(socket: Duplex, body: AsyncIterable<Uint8Array | string>): Promise<void> {
  for await (const piece of body) {
    if (socket.destroyed) return
    const data = Buffer.from(piece)
    if (data.length === 0) continue
    socket.write(`${data.length.toString(16)}\r\n`)
    socket.write(data)
    await new Promise<void>((resolve) => socket.write('\r\n', () => resolve()))
  }
  socket.write('0\r\n\r\n')
}

function encodeHead({ method, target, headers, body }: HttpRequest): string {
  const all = {
    ...headers,
    Connection: headers['Connection'] ?? 'close',
    ...(body === undefined ? {} : { 'Content-Length': String(Buffer.byteLength(body)) }),
  }
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`)
  return `${method} ${target} HTTP/1.1\r\n${lines.join('')}\r\n`
}

async function readHead(
  source: ByteSource,
): Promise<{ readonly status: number; readonly headers: ReadonlyMap<string, string> }> {
  const first = await source.line()
  const status = /^HTTP\/1\.[01] (\d{3})(?: |$)/.exec(first)?.[1]
  if (status === undefined) throw new Error(`the response is not valid HTTP: ${first.slice(0, 80)}`)
  const headers = new Map<string, string>()
  for (let line = await source.line(); line !== ''; line = await source.line()) {
    const at = line.indexOf(':')
    headers.set(line.slice(0, at).toLowerCase(), line.slice(at + 1).trim())
  }
  return { status: Number(status), headers }
}

async function* bodyOf(
  source: ByteSource,
  status: number,
  headers: ReadonlyMap<string, string>,
): AsyncGenerator<Buffer> {
  if (status === 204 || status === 304) return
  if (headers.get('transfer-encoding')?.toLowerCase() === 'chunked') yield* readChunks(source)
  else if (headers.has('content-length')) yield* source.take(Number(headers.get('content-length')))
  else yield* source.rest()
}

async function* readChunks(source: ByteSource): AsyncGenerator<Buffer> {
  for (;;) {
    const line = await source.line()
    const size = /^[0-9a-f]+/i.exec(line)?.[0]
    if (size === undefined) throw new Error('the response is not valid HTTP: a chunk has no size')
    const length = Number.parseInt(size, 16)
    if (length === 0) return
    yield* source.take(length)
    await source.line()
  }
}

async function* readThenClose(socket: Duplex, body: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  try {
    yield* body
  } finally {
    socket.destroy()
  }
}

/** A buffered reader that reads a line or a given number of bytes from a connection. */
class ByteSource {
  readonly #chunks: AsyncIterator<Buffer>
  #pending: Buffer = Buffer.alloc(0)

  constructor(socket: Duplex) {
    this.#chunks = socket[Symbol.asyncIterator]()
  }

  async line(): Promise<string> {
    let end = this.#pending.indexOf(NEWLINE)
    while (end < 0) {
      if (this.#pending.length > HEAD_BYTES_MAX)
        throw new Error('the response is not valid HTTP: a line is not terminated')
      await this.#require()
      end = this.#pending.indexOf(NEWLINE)
    }
    const line = this.#pending.toString('latin1', 0, end).replace(/\r$/, '')
    this.#pending = this.#pending.subarray(end + 1)
    return line
  }

  async *take(count: number): AsyncGenerator<Buffer> {
    for (let left = count; left > 0;) {
      if (this.#pending.length === 0) await this.#require()
      const part = this.#pending.subarray(0, left)
      this.#pending = this.#pending.subarray(part.length)
      left -= part.length
      yield part
    }
  }

  async *rest(): AsyncGenerator<Buffer> {
    do {
      const part = this.#pending
      this.#pending = Buffer.alloc(0)
      if (part.length > 0) yield part
    } while (await this.#readMore())
  }

  async #require(): Promise<void> {
    if (!(await this.#readMore()))
      throw new Error('the connection closed before the response was complete')
  }

  async #readMore(): Promise<boolean> {
    const { value, done } = await this.#chunks.next()
    if (done) return false
    this.#pending = this.#pending.length === 0 ? value : Buffer.concat([this.#pending, value])
    return true
  }
}
