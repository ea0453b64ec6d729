/**
 * Relays the daemon's API to containers that mount the Docker socket. A restarted daemon creates a
 * new socket file, but a container's bind mount would still point to the old one. So containers
 * mount a socket owned by the keeper, which outlives the daemon. The keeper forwards each
 * connection to the daemon's current socket. While the daemon is down, new connections wait for it
 * to come back.
 */
import {
  chmodSync,
  chownSync,
  existsSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { createServer, type Server, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Log } from '../../lib/log.ts'
import { tryConnect } from '../io/try-connect.ts'

const CONNECTIONS_MAX = 256
const MODE = 0o600
const MODE_BITS = 0o777
const RETRY_MS = 200
const ATTEMPTS_MAX = 150

export class ApiRelay {
  readonly #path: string
  readonly #log: Log
  #server: Server | undefined
  #target = ''

  /**
   * Containers mount the socket at `path`, and this class forwards their connections to the
   * daemon's API. The API's address is saved next to `path`, so forwarding can resume after a
   * restart.
   */
  constructor(path: string, log: Log) {
    this.#path = path
    this.#log = log
  }

  /**
   * Recreates the socket through which containers reach the daemon's API, after the helper process
   * restarts. Containers that mounted the old socket need a restart to connect again.
   */
  async reopen(): Promise<void> {
    if (existsSync(this.#targetFile)) await this.open(readFileSync(this.#targetFile, 'utf8'))
  }

  /**
   * Opens the relay socket and forwards its connections to the daemon's socket `target`. The relay
   * socket gets the same owner and mode as `target`.
   */
  async open(target: string): Promise<void> {
    this.#target = target
    writeFileSync(this.#targetFile, target, { mode: MODE })
    this.#server ??= await this.#listen()
    const found = statSync(target, { throwIfNoEntry: false })
    if (found === undefined) return
    chownSync(this.#path, found.uid, found.gid)
    chmodSync(this.#path, found.mode & MODE_BITS)
  }

  end(): void {
    this.#server?.close()
  }

  get #targetFile(): string {
    return `${this.#path}.target`
  }

  async #listen(): Promise<Server> {
    rmSync(this.#path, { force: true })
    const server = createServer({ allowHalfOpen: true }, (client) => void this.#relay(client))
    server.maxConnections = CONNECTIONS_MAX
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    server.once('error', reject)
    const mask = process.umask(MODE_BITS & ~MODE)
    server.listen(this.#path, resolve)
    process.umask(mask)
    await promise
    server.on('error', (error) => this.#log.warn({ error }, 'API connection not accepted'))
    return server
  }

  async #relay(client: Socket): Promise<void> {
    client.on('error', () => client.destroy())
    const daemon = await this.#connect(client)
    if (daemon === undefined) {
      this.#log.warn({ target: this.#target }, 'no daemon answered an API request from a container')
      client.destroy()
      return
    }
    daemon.on('error', () => client.destroy())
    for (const [from, to] of [
      [client, daemon],
      [daemon, client],
    ] as const) {
      from.pipe(to)
      // When the client or the daemon disconnects, the relay flushes its buffered data to the
      // remaining peer and then closes that connection too.
      from.once('close', () => to.destroySoon())
    }
  }

  async #connect(client: Socket): Promise<Socket | undefined> {
    for (let attempt = 0; attempt < ATTEMPTS_MAX && !client.destroyed; attempt++) {
      const daemon = await tryConnect(this.#target)
      if (daemon !== undefined) return daemon
      await sleep(RETRY_MS)
    }
    return undefined
  }
}
