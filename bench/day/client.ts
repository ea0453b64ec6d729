/**
 * The shop's customers. Ten times a second, they read a page and write a row to each database,
 * without waiting for earlier answers. As a browser does with the addresses of a name, they try the
 * next host if one takes no connection. They never send a request twice.
 */
import { once } from 'node:events'
import { request } from 'node:http'
import { connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { waitFor } from '../../deploy/quickstart/cluster.ts'
import { type Call, TABLES, type Table } from './tally.ts'

const PORT = 8_080
const PAUSE_MS = 100
const CONNECT_MS = 250
const ANSWER_MS = 5_000
const WAIT_MS = 180_000
const STEADY_CALLS = 60

export class Client {
  /** The requests that have ended, in that order. */
  readonly calls: Call[] = []
  readonly #addresses: readonly string[]
  #timer: NodeJS.Timeout | undefined
  #count = 0

  constructor(addresses: readonly string[]) {
    this.#addresses = addresses
  }

  async start(): Promise<void> {
    await this.#insist('PUT', '/tables')
    this.#timer = setInterval(() => {
      const id = ++this.#count
      for (const target of ['page', ...TABLES] as const) void this.#record(target, id)
    }, PAUSE_MS)
  }

  stop(): void {
    clearInterval(this.#timer)
  }

  /** Waits until the requests of two seconds have all succeeded. */
  async untilSteady(): Promise<void> {
    const first = this.calls.length
    await waitFor('answers without a failure', WAIT_MS, async () => {
      const good = this.calls
        .slice(first)
        .slice(-STEADY_CALLS)
        .filter(({ error }) => error === undefined)
      const hasAll = TABLES.every((table) => good.some(({ target }) => target === table))
      return (good.length === STEADY_CALLS && hasAll) || undefined
    })
  }

  async readRows(table: Table): Promise<ReadonlySet<number>> {
    return new Set((await this.#insist('GET', `/${table}`)).split(',').map(Number))
  }

  #insist(method: string, path: string): Promise<string> {
    return waitFor(`${method} ${path}`, WAIT_MS, () =>
      this.#send(method, path).catch(() => undefined),
    )
  }

  async #record(target: Call['target'], id: number): Promise<void> {
    const error = await this.#send(target === 'page' ? 'GET' : 'PUT', `/${target}/${id}`).then(
      () => undefined,
      String,
    )
    this.calls.push({ target, id, endMs: Date.now(), error })
  }

  async #send(method: string, path: string): Promise<string> {
    const socket = await this.#connect()
    const signal = AbortSignal.timeout(ANSWER_MS)
    return new Promise((resolve, reject) => {
      request({ method, path, signal, createConnection: () => socket }, (response) =>
        text(response).then(
          (body) => (response.statusCode === 200 ? resolve(body) : reject(new Error(body))),
          reject,
        ),
      )
        .on('error', reject)
        .end()
    })
  }

  async #connect(): Promise<Socket> {
    const first = this.#count % this.#addresses.length
    const hosts = [...this.#addresses.slice(first), ...this.#addresses.slice(0, first)]
    for (const host of [...hosts, ...hosts]) {
      const socket = connect(PORT, host)
      try {
        await once(socket, 'connect', { signal: AbortSignal.timeout(CONNECT_MS) })
        return socket
      } catch {
        socket.destroy()
      }
    }
    throw new Error('no host takes a connection')
  }
}
