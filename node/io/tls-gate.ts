/**
 * TlsGate protects a TLS server from connection floods. It listens on the TCP port, waits for a
 * client's complete ClientHello, and then queues the connection for the TLS server. A client that
 * sends nothing ties up a socket for only five seconds. Connections whose handshake fails or times
 * out are closed. `handshake-queue.ts` decides which connection goes next, and which are dropped
 * under overload.
 */
import { once } from 'node:events'
import { createServer, type Server as NetServer, type Socket } from 'node:net'
import type { TLSSocket, Server as TlsServer } from 'node:tls'
import type { Log } from '../../lib/log.ts'
import type { Address } from './address.ts'
import { type Arrival, HandshakeQueue } from './handshake-queue.ts'
import { explainListenError } from './ports.ts'

const SWEEP_MS = 50
/** The listen backlog. The kernel's own limit may lower it. */
const BACKLOG = 4_096
const RECORD_HEADER_BYTES = 5
const RECORD_BYTES_MAX = 16 * 1024
const HANDSHAKE_RECORD = 22
/**
 * The minimum time between two warnings about connections that were dropped before they completed a
 * TLS handshake.
 */
const REPORT_MS = 60_000
const HTTP_REQUEST = /^[A-Z]{3,10} [/*]/
const HTTP_ANSWER =
  'HTTP/1.0 400 Bad Request\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n{"message":"this port takes TLS connections only","reason":"tls-only"}\n'

export type TlsGateOptions = {
  readonly server: TlsServer
  /**
   * The TLS server names (SNI) that members of the cluster send. Connections with one of these
   * names have priority. If undefined, all connections have the same priority.
   */
  readonly names: readonly string[] | undefined
  /**
   * Only a limited number of TLS handshakes run at once. After this many milliseconds, a slow
   * handshake stops counting toward that limit, but keeps running (see `handshake-queue.ts`).
   */
  readonly turnMs: number
  readonly log: Log
}

type Waiting = Arrival<Socket>

export class TlsGate {
  readonly #options: TlsGateOptions
  readonly #listener: NetServer
  readonly #arrivals: HandshakeQueue<Socket>
  /**
   * The connections that are queued or handshaking, keyed by client address and port. The socket
   * cannot be the key, because the TLS server wraps it in a new object.
   */
  readonly #byRemoteAddr: Map<string, Waiting> = new Map()
  /**
   * Maps each connection to a function that prepares it for handover to the TLS server. The
   * function stops reading from the socket and pushes back the bytes already read. The TLS server
   * then sees the stream from the beginning.
   */
  readonly #handovers: WeakMap<Socket, () => void> = new WeakMap()
  #sweepTimer: NodeJS.Timeout | undefined
  /**
   * The number of connections dropped per client address because too many TLS handshakes were
   * pending. The counts reset each time they are logged.
   */
  #dropped: Map<string, number> = new Map()
  #reportedMs: number = Number.NEGATIVE_INFINITY

  constructor(options: TlsGateOptions) {
    this.#options = options
    this.#arrivals = new HandshakeQueue(options.turnMs)
    this.#listener = createServer((socket) => this.#accept(socket))
    options.server.on('secureConnection', (socket: TLSSocket) => this.#finish(socket))
    options.server.on('tlsClientError', (error: Error, socket: TLSSocket) => {
      options.log.debug(
        { error: error.message, addr: socket.remoteAddress },
        'TLS handshake failed',
      )
      socket.destroy()
    })
  }

  /** Starts listening and resolves with the port number. */
  async listen({ host, port }: Address): Promise<number> {
    const listener = this.#listener
    await once(listener.listen({ host, port, backlog: BACKLOG }), 'listening').catch(
      async (error: Error) => {
        throw await explainListenError(error, { host, port })
      },
    )
    // Accepting a connection can fail when the process has too many open files. Only log the error,
    // because existing connections are not affected.
    listener.on('error', (error) => {
      this.#options.log.warn({ error: error.message }, 'connection not accepted')
    })
    const address = listener.address()
    return typeof address === 'object' && address !== null ? address.port : port
  }

  /** Stops listening, and closes all connections that have not finished their TLS handshake. */
  close(): Promise<void> {
    clearInterval(this.#sweepTimer)
    for (const { connection } of this.#byRemoteAddr.values()) connection.destroy()
    return new Promise((resolve) => this.#listener.close(() => resolve()))
  }

  #accept(socket: Socket): void {
    const end = remoteAddrOf(socket)
    const now = performance.now()
    const { arrival, evicted } = this.#arrivals.add(socket, socket.remoteAddress ?? '', now)
    this.#byRemoteAddr.set(end, arrival)
    socket.on('error', () => socket.destroy())
    socket.once('close', () => {
      if (this.#byRemoteAddr.get(end) === arrival) this.#byRemoteAddr.delete(end)
      this.#arrivals.delete(arrival)
      this.#startHandshakes()
    })
    this.#handovers.set(
      socket,
      readHello(socket, (hello) => this.#receiveHello(arrival, hello)),
    )
    this.#drop(evicted)
    this.#sweepTimer ??= setInterval(() => this.#sweep(), SWEEP_MS).unref()
  }

  #receiveHello(arrival: Waiting, hello: Buffer): void {
    const { names } = this.#options
    const isNamed = names?.some((name) => hello.includes(name)) ?? true
    this.#drop(this.#arrivals.receiveHello(arrival, isNamed, performance.now()))
    this.#startHandshakes()
  }

  #startHandshakes(): void {
    for (;;) {
      const next = this.#arrivals.next(performance.now())
      if (next === undefined) return
      this.#drop(next.evicted)
      const { connection } = next.arrival
      if (connection.destroyed) continue
      this.#handovers.get(connection)?.()
      this.#options.server.emit('connection', connection)
    }
  }

  #finish(socket: TLSSocket): void {
    const end = remoteAddrOf(socket)
    const arrival = this.#byRemoteAddr.get(end)
    if (arrival === undefined) return
    this.#byRemoteAddr.delete(end)
    this.#arrivals.delete(arrival)
    this.#startHandshakes()
  }

  #sweep(): void {
    for (const { connection } of this.#arrivals.expire(performance.now())) connection.destroy()
    this.#startHandshakes()
    if (!this.#arrivals.isEmpty) return
    clearInterval(this.#sweepTimer)
    this.#sweepTimer = undefined
  }

  #drop(evicted: readonly Waiting[]): void {
    for (const { connection, from } of evicted) {
      connection.destroy()
      this.#dropped.set(from, (this.#dropped.get(from) ?? 0) + 1)
    }
    const now = performance.now()
    if (this.#dropped.size === 0 || now - this.#reportedMs < REPORT_MS) return
    const [addr, count] = [...this.#dropped].reduce((a, b) => (b[1] > a[1] ? b : a))
    this.#options.log.warn(
      { addr, count },
      'too many connections without a handshake, closed some of them',
    )
    this.#dropped = new Map()
    this.#reportedMs = now
  }
}

/**
 * Waits for a client's TLS ClientHello and then calls `onHello`. Keeps reading the socket
 * afterwards, to notice if the client disconnects.
 *
 * The caller must call the returned function before the TLS handshake. That function stops the
 * reading and pushes all received bytes back into the socket.
 */
function readHello(socket: Socket, onHello: (hello: Buffer) => void): () => void {
  let heard: Buffer = Buffer.alloc(0)
  let isWhole = false
  const stop = (): void => {
    socket.off('data', onData).off('end', onEnd)
  }
  const onData = (chunk: Buffer): void => {
    heard = heard.length === 0 ? chunk : Buffer.concat([heard, chunk])
    const state = checkHello(heard)
    if (state === 'refused') {
      stop()
      if (HTTP_REQUEST.test(heard.toString('latin1', 0, 12))) socket.resume().end(HTTP_ANSWER)
      else socket.destroy()
    } else if (state === 'whole' && !isWhole) {
      isWhole = true
      onHello(heard)
    }
  }
  const onEnd = (): void => {
    socket.destroy()
  }
  socket.on('data', onData).once('end', onEnd)
  return () => {
    stop()
    socket.pause()
    if (heard.length > 0) socket.unshift(heard)
  }
}

/**
 * Classifies the first bytes from a client as a partial or a whole TLS ClientHello. Other protocols
 * and oversized messages are classified as refused.
 */
function checkHello(heard: Buffer): 'partial' | 'whole' | 'refused' {
  if (heard[0] !== HANDSHAKE_RECORD) return 'refused'
  if (heard.length < RECORD_HEADER_BYTES) return 'partial'
  const length = heard.readUInt16BE(3)
  // After its ClientHello, a TLS client sends nothing until it gets an answer. So data that exceeds
  // the maximum size of a ClientHello cannot be TLS. Refuse such a client.
  if (length > RECORD_BYTES_MAX || heard.length > RECORD_HEADER_BYTES + RECORD_BYTES_MAX)
    return 'refused'
  return heard.length >= RECORD_HEADER_BYTES + length ? 'whole' : 'partial'
}

function remoteAddrOf(socket: Socket): string {
  return `${socket.remoteAddress}/${socket.remotePort}`
}
