/**
 * Sends log lines to a server over TCP, TLS or a Unix socket. It connects on the first batch, and
 * reconnects on the next batch after a failure. If the server stops accepting data, the sender
 * waits, keeping only one batch in memory.
 */
import { addAbortListener } from 'node:events'
import { connect, isIP, type Socket } from 'node:net'
import { connect as connectTls, createSecureContext, type SecureContext } from 'node:tls'
import { readNamedFile } from '../../../lib/io/named-file.ts'
import { withTimeout } from '../../../lib/io/timeout.ts'
import { listTrustedAuthorities } from '../../../lib/io/trusted-authorities.ts'
import { systemCodeOf } from '../../../lib/system-error.ts'
import { decodePem } from '../../../lib/text-file.ts'
import type { LogTarget } from '../../../rules/log-target.ts'
import type { Batch, LogSender } from './log-sender.ts'

const CONNECT_MS = 10_000
const RESETS = ['ECONNRESET', 'EPIPE']
const CONTEXTS_MAX = 16

/** All senders share their TLS contexts, because one with the host's CAs is large and slow to make. */
const contexts = new Map<string, SecureContext>()

export class ConnectionSender implements LogSender {
  readonly #target: LogTarget
  #socket: Socket | undefined
  #openedMs = 0
  /**
   * The last batch sent to the log server, kept for resending after a connection reset. Empty if
   * the protocol has acknowledgements.
   */
  #last: readonly Uint8Array[] = []
  #lost: readonly Uint8Array[] = []
  /** Aborts when the current connection ends. */
  #ended = new AbortController()
  /** The server's replies to the current batch. Undefined if no acknowledgement is expected. */
  #received: string | undefined
  #onReceived: () => void = () => undefined

  constructor(target: LogTarget) {
    this.#target = target
  }

  get hasLost(): boolean {
    return this.#lost.length > 0
  }

  async send({ packets, acks }: Batch): Promise<void> {
    const { reconnectMs = Number.POSITIVE_INFINITY, writeMs, ackMs } = this.#target
    if (performance.now() - this.#openedMs > reconnectMs) this.close()
    // The log server may have closed the connection before Node.js noticed, and data written now
    // would be lost. `setImmediate` lets Node.js handle the close event first.
    await new Promise((resolve) => setImmediate(resolve))
    const socket = this.#socket ?? (await this.#open())
    this.#received = acks.length > 0 ? '' : undefined
    try {
      const written = new Promise<void>((resolve, reject) => {
        socket.write(Buffer.concat([...this.#lost, ...packets]), (error) =>
          error ? reject(error) : resolve(),
        )
      })
      await this.#withTimeout(written, writeMs, 'does not accept log lines')
      if (acks.length > 0)
        await this.#withTimeout(this.#untilAcked(acks), ackMs, 'does not acknowledge log lines')
      this.#lost = []
      this.#last = acks.length > 0 ? [] : packets
    } catch (error) {
      this.close()
      throw error
    } finally {
      this.#received = undefined
    }
  }

  close(): void {
    this.#socket?.destroy()
    this.#socket = undefined
  }

  async #open(): Promise<Socket> {
    const socket = this.#dial()
    const ended = new AbortController()
    const fail = (error: Error): void => {
      if (this.#socket === socket) {
        this.#socket = undefined
        // After a connection reset, mark the last batch for resending, because the log server may
        // not have read it. A server that has read everything closes the connection normally.
        if (RESETS.includes(systemCodeOf(error))) this.#lost = this.#last
      }
      ended.abort(error)
    }
    socket.on('error', fail)
    socket.on('end', () => fail(new Error('the server closed the connection')))
    socket.on('close', () => fail(new Error('the connection broke')))
    socket.on('data', (bytes) => {
      if (this.#received === undefined) return
      this.#received += bytes.toString('latin1')
      this.#onReceived()
    })
    this.#ended = ended
    const isTls = this.#target.address.kind === 'tls'
    const opened = new Promise<void>((resolve) =>
      socket.once(isTls ? 'secureConnect' : 'connect', () => resolve()),
    )
    try {
      await this.#withTimeout(opened, CONNECT_MS, 'does not answer')
    } catch (error) {
      socket.destroy()
      throw error
    }
    this.#socket = socket
    this.#openedMs = performance.now()
    return socket
  }

  #dial(): Socket {
    const { address, tls } = this.#target
    if ('path' in address) return connect(address.path)
    const { host, port } = address
    if (address.kind === 'tcp') return connect({ host, port, keepAlive: true })
    return connectTls({
      host,
      port,
      servername: isIP(host) ? '' : host,
      rejectUnauthorized: !tls.isUnchecked,
      secureContext: getContext(tls),
    })
  }

  /** Waits for `work`, and throws if the connection ends first or `ms` have passed. */
  async #withTimeout<T>(work: Promise<T>, ms: number, complaint: string): Promise<T> {
    // Each wait has its own promise. A promise that lives as long as the connection would keep
    // every race with it in memory.
    const end = Promise.withResolvers<never>()
    const { signal } = this.#ended
    using _listener = addAbortListener(signal, () => end.reject(signal.reason))
    const newError = (): Error => new Error(`the server ${complaint}`)
    return await withTimeout(Promise.race([work, end.promise]), ms, newError)
  }

  async #untilAcked(acks: readonly string[]): Promise<void> {
    while (!acks.every((ack) => this.#received?.includes(ack)))
      await new Promise<void>((resolve) => {
        this.#onReceived = resolve
      })
  }
}

function getContext({ caPath, certPath, keyPath }: LogTarget['tls']): SecureContext {
  const [ca, cert, key] = [caPath, certPath, keyPath].map((path) =>
    path === '' ? undefined : decodePem(readNamedFile(path, `TLS file ${path}`)),
  )
  const files = JSON.stringify([ca, cert, key])
  const known = contexts.get(files)
  if (known !== undefined) return known
  const context = createSecureContext({ ca: ca ?? [...listTrustedAuthorities()], cert, key })
  if (contexts.size >= CONTEXTS_MAX) contexts.clear()
  contexts.set(files, context)
  return context
}
