/**
 * The keeper's server for daemon requests. It listens on a unix socket that only the keeper's user
 * can open. It passes each request to a handler, returns the reply, and broadcasts events to all
 * connections. A failed request gets an error reply and does not affect other requests.
 */
import { rmSync } from 'node:fs'
import { createServer, type Server, type Socket } from 'node:net'
import type { Log } from '../../lib/log.ts'
import {
  decodeRequest,
  encodeError,
  encodeFrame,
  FrameReader,
  type KeeperEvent,
  type KeeperRequest,
} from './protocol.ts'

/**
 * The maximum number of connections to the keeper. The daemon uses one and an operator's tool may
 * use another, so reaching this limit indicates a bug.
 */
const CONNECTIONS_MAX = 16

export type Handler = (request: KeeperRequest) => Promise<object>

export class KeeperServer {
  readonly #server: Server
  readonly #connections: Set<Socket> = new Set()
  readonly #handler: Handler
  readonly #log: Log

  constructor(handler: Handler, log: Log) {
    this.#handler = handler
    this.#log = log
    this.#server = createServer((socket) => this.#accept(socket))
    this.#server.maxConnections = CONNECTIONS_MAX
  }

  /**
   * Listens on the socket at `path`. Any existing file is replaced, so the caller must ensure that
   * no other keeper is running.
   */
  listen(path: string): Promise<void> {
    rmSync(path, { force: true })
    const mask = process.umask(0o177)
    return new Promise((resolve, reject) => {
      this.#server.once('error', reject)
      this.#server.listen(path, () => {
        process.umask(mask)
        this.#server.on('error', (error) => this.#log.warn({ error }, 'connection not accepted'))
        resolve()
      })
    })
  }

  send(event: KeeperEvent): void {
    const frame = encodeFrame({ event })
    for (const socket of this.#connections) socket.write(frame)
  }

  /** Whether a daemon or an operator's tool is connected. */
  get isConnected(): boolean {
    return this.#connections.size > 0
  }

  /** Stops accepting requests. Requests in progress are still answered. */
  close(): void {
    this.#server.close()
    for (const socket of this.#connections) socket.end()
  }

  #accept(socket: Socket): void {
    const reader = new FrameReader()
    this.#connections.add(socket)
    socket.on('close', () => this.#connections.delete(socket))
    socket.on('error', (error) => this.#log.warn({ error }, 'connection failed'))
    socket.on('data', (bytes: Buffer) => {
      try {
        for (const fields of reader.push(bytes)) {
          void this.#answer(socket, fields.integer('id'), () =>
            this.#handler(fields.object('request', decodeRequest)),
          )
        }
      } catch (error) {
        this.#log.warn({ error }, 'connection closed after an invalid request')
        socket.destroy()
      }
    })
  }

  async #answer(socket: Socket, id: number, handle: () => Promise<object>): Promise<void> {
    let answer: object
    try {
      answer = { id, result: await handle() }
    } catch (error) {
      answer = { id, error: encodeError(error) }
    }
    if (socket.writable) socket.write(encodeFrame(answer))
  }
}
