/**
 * Resolves names outside the cluster by querying external name servers, and caches the answers.
 * Concurrent identical queries share one request. In-flight queries are limited, both in total and
 * per client, and queries over the limit fail immediately.
 */
import type { Random } from '../../../lib/random.ts'
import { AnswerCache } from './answer-cache.ts'
import { exchange, type Transport } from './exchange.ts'

const IN_FLIGHT_MAX = 512
const IN_FLIGHT_PER_CLIENT_MAX = 64
/**
 * A name server that fails to answer is moved to the end of the server list for this many
 * milliseconds.
 */
const AVOID_MS = 30_000

export type ForwarderOptions = {
  readonly random: Random
  readonly nowMs: () => number
  /** The destination port on every name server, normally 53. */
  readonly port: number
}

export type Forwarding = {
  /** The IP address of the client that sent the query. */
  readonly asker: string
  /** The name servers' IP addresses, in the order to try them. */
  readonly servers: readonly string[]
  readonly transport: Transport
}

export class Forwarder {
  readonly #options: ForwarderOptions
  readonly #cache = new AnswerCache()
  /**
   * The in-flight requests to name servers. Identical queries to the same servers share one
   * request.
   */
  readonly #exchanges: Map<string, Promise<Buffer | undefined>> = new Map()
  /** The number of unanswered queries per client. */
  readonly #waiting: Map<string, number> = new Map()
  /**
   * The name servers that recently failed to answer. Each value is the time until which other
   * servers are tried first.
   */
  readonly #avoidUntilMs: Map<string, number> = new Map()

  constructor(options: ForwarderOptions) {
    this.#options = options
  }

  /**
   * Returns the answer for the client's query. Returns undefined if no server answers or too many
   * queries are running.
   */
  async forward(query: Buffer, forwarding: Forwarding): Promise<Buffer | undefined> {
    const { asker, servers, transport } = forwarding
    // The cache key contains the whole DNS query except its id, because any other difference may
    // change the answer.
    const key = `${transport} ${servers.join()} ${query.toString('latin1', 2)}`
    const known = this.#cache.find(key, query, this.#options.nowMs())
    if (known !== undefined) return known
    const waiting = this.#waiting.get(asker) ?? 0
    if (waiting >= IN_FLIGHT_PER_CLIENT_MAX) return undefined
    const asked = this.#exchanges.get(key) ?? this.#ask(key, query, forwarding)
    if (asked === undefined) return undefined
    this.#waiting.set(asker, waiting + 1)
    const answer = await asked
    this.#release(asker)
    if (answer === undefined) return undefined
    const own = Buffer.from(answer)
    query.copy(own, 0, 0, 2)
    return own
  }

  #ask(
    key: string,
    query: Buffer,
    { servers, transport }: Forwarding,
  ): Promise<Buffer | undefined> | undefined {
    if (this.#exchanges.size >= IN_FLIGHT_MAX) return undefined
    const { nowMs, port, random } = this.#options
    // Give the upstream query a new random id. The task that sent the query does not know this id,
    // so it cannot forge an answer.
    const own = Buffer.from(query)
    own.writeUInt16BE(random.integer(0x1_00_00))
    const exchanged = exchange(own, this.#inOrder(servers), {
      transport,
      port,
      onSilence: (server) => this.#avoidUntilMs.set(server, nowMs() + AVOID_MS),
    }).then((answer) => {
      this.#exchanges.delete(key)
      if (answer !== undefined) this.#cache.put(key, answer, nowMs())
      return answer
    })
    this.#exchanges.set(key, exchanged)
    return exchanged
  }

  #inOrder(servers: readonly string[]): readonly string[] {
    const now = this.#options.nowMs()
    for (const [server, untilMs] of this.#avoidUntilMs)
      if (untilMs <= now) this.#avoidUntilMs.delete(server)
    return [
      ...servers.filter((server) => !this.#avoidUntilMs.has(server)),
      ...servers.filter((server) => this.#avoidUntilMs.has(server)),
    ]
  }

  #release(asker: string): void {
    const waiting = (this.#waiting.get(asker) ?? 1) - 1
    if (waiting > 0) this.#waiting.set(asker, waiting)
    else this.#waiting.delete(asker)
  }
}
