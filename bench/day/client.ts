/** Collects the results of the requests of `customers.ts`, and reads the shop's rows back. */
import { Worker } from 'node:worker_threads'
import { waitFor } from '../../deploy/quickstart/cluster.ts'
import { send } from './request.ts'
import { type Call, TABLES, type Table } from './tally.ts'

const WAIT_MS = 180_000
const STEADY_CALLS = 60

export class Client {
  /** The requests that have ended, in that order. */
  readonly calls: Call[] = []
  readonly #addresses: readonly string[]
  #customers: Worker | undefined

  constructor(addresses: readonly string[]) {
    this.#addresses = addresses
  }

  async start(): Promise<void> {
    await this.#insist('PUT', '/tables')
    this.#customers = new Worker(new URL('customers.ts', import.meta.url), {
      argv: [...this.#addresses],
    })
    this.#customers.on('message', (call: Call) => this.calls.push(call))
  }

  stop(): void {
    void this.#customers?.terminate()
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
      send(this.#addresses, method, path).catch(() => undefined),
    )
  }
}
