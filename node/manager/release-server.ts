/**
 * Sends the manager's own release to new servers, which ask for it with curl and a join token
 * (`cli/machine/cloud-init.ts`). It speaks HTTP/1.1 on the cluster port.
 */
import { createReadStream } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { fileURLToPath } from 'node:url'
import { MINUTE_MS } from '../../lib/clock.ts'
import { isCode, messageOf, refusal } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { IssuerShellOptions } from '../certificates/issuer-shell.ts'

export type ReleaseServerOptions = {
  readonly stateDirectory: string
  readonly keeper: IssuerShellOptions['keeper']
  /** Throws unless a node could join with this token. */
  readonly checkToken: (token: string) => unknown
  readonly log: Log
}

const BUILDER = fileURLToPath(new URL('../../cli/release/main.ts', import.meta.url))
const ARCHITECTURES = new Map([
  ['/release/x86_64', 'x64'],
  ['/release/aarch64', 'arm64'],
])
const DOWNLOADS_MAX = 8
const DOWNLOAD_MS = 15 * MINUTE_MS

export class ReleaseServer {
  readonly #options: ReleaseServerOptions
  /** Builds take turns, because each needs some hundred megabytes. */
  #building: Promise<unknown> = Promise.resolve()
  #downloads = 0

  constructor(options: ReleaseServerOptions) {
    this.#options = options
  }

  /** Answers one request. `admit` frees the connection from the limits for strangers. */
  serve(socket: Socket, admit: () => void): void {
    createServer()
      .once('request', (request, response) => {
        response.setHeader('connection', 'close')
        this.#answer(request, response, admit).catch((error: unknown) => {
          if (response.headersSent) socket.destroy()
          else
            response
              .writeHead(isCode(error, 'invalid-argument') ? 403 : 503)
              .end(`${messageOf(error)}\n`)
        })
      })
      .emit('connection', socket)
  }

  async #answer(
    { headers, url = '', socket }: IncomingMessage,
    response: ServerResponse,
    admit: () => void,
  ): Promise<void> {
    const { checkToken, log } = this.#options
    checkToken(headers.authorization?.replace('Bearer ', '') ?? '')
    const architecture = ARCHITECTURES.get(url)
    if (architecture === undefined) throw refusal('there are releases only for x86_64 and aarch64')
    if (this.#downloads >= DOWNLOADS_MAX) throw new Error('the manager is busy with other servers')
    admit()
    this.#downloads += 1
    try {
      const built = this.#building.then(() => this.#build(architecture))
      this.#building = built.catch(() => undefined)
      await pipeline(createReadStream(await built), response, {
        signal: AbortSignal.timeout(DOWNLOAD_MS),
      })
      log.info({ addr: socket.remoteAddress, architecture }, 'sent the release to a new server')
    } catch (error) {
      log.warn({ addr: socket.remoteAddress, error }, 'could not send the release to a new server')
      throw error
    } finally {
      this.#downloads -= 1
    }
  }

  async #build(architecture: string): Promise<string> {
    const { keeper, stateDirectory } = this.#options
    const cache = `XDG_CACHE_HOME=${join(stateDirectory, 'cache')}`
    const argv = ['env', cache, 'nice', process.execPath, '--no-warnings', BUILDER, architecture]
    const { exitCode, stdout, stderr } = await keeper.run(argv, { timeoutMs: DOWNLOAD_MS })
    if (exitCode !== 0) throw new Error(`the manager cannot build its release: ${stderr}`)
    return stdout
  }
}
