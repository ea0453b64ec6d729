/**
 * Listens for the connections that HAProxy passes on for the API's host. The socket is in the root
 * directory of HAProxy's workers. Other users cannot reach it, because only root may enter the
 * router's directory. `node/manager/api-relay.ts` takes each connection to a manager.
 */
import { once } from 'node:events'
import { chmodSync, rmSync } from 'node:fs'
import { createServer, type Server, type Socket } from 'node:net'
import { join } from 'node:path'
import { JAIL } from '../../../engine/router/config.ts'
import { API_CLIENTS_SOCKET } from '../../../engine/router/process.ts'

const CONNECTIONS_MAX = 4_096

export class ApiClients {
  readonly #jail: string
  readonly #onClient: (client: Socket) => void
  #server: Server | undefined

  constructor(routerDirectory: string, onClient: (client: Socket) => void) {
    this.#jail = join(routerDirectory, JAIL)
    this.#onClient = onClient
  }

  /** The router's directory must exist. */
  async open(): Promise<void> {
    if (this.#server !== undefined) return
    const path = join(this.#jail, API_CLIENTS_SOCKET)
    rmSync(path, { force: true })
    const server = createServer({ allowHalfOpen: true }, this.#onClient)
    server.maxConnections = CONNECTIONS_MAX
    await once(server.listen(path), 'listening')
    // A failed accept affects only the client that connects.
    this.#server = server.on('error', () => undefined)
    chmodSync(path, 0o666)
    chmodSync(this.#jail, 0o711)
  }

  close(): void {
    this.#server?.close()
    this.#server = undefined
  }
}
