/**
 * Takes the connections to the API's host from this node's router to a manager's cluster port. The
 * bytes are the client's own TLS, which only the manager ends (`api/server/public-host.ts`).
 *
 * All routers prefer the same manager, because a build or an `exec` needs several connections to one
 * node. It is the first by address that answers and knows a leader.
 */
import { once } from 'node:events'
import type { Duplex } from 'node:stream'
import { connect, type TLSSocket } from 'node:tls'
import { messageOf } from '../../lib/errors.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import type { Log } from '../../lib/log.ts'
import { CONTROL_PORT } from '../../rules/swarm-ports.ts'
import { parseAddress } from '../io/address.ts'
import {
  API_GREETINGS,
  API_PROTOCOL,
  MANAGER_SERVER_NAME,
  type TransportIdentity,
  tlsOptionsOf,
} from '../io/node-tls.ts'

const GREETING_MS = 3_000
/** A manager that did not answer is tried last for this long. */
const AVOID_MS = 30_000
/** A flood from the internet must not crowd out the handshakes of the agents. */
const HANDSHAKES_MAX = 8
const KEEP_ALIVE_MS = 15_000

export type ApiRelayOptions = {
  readonly findIdentity: () => TransportIdentity | undefined
  readonly listManagers: () => readonly string[]
  readonly log: Log
}

export class ApiRelay {
  readonly #options: ApiRelayOptions
  readonly #lanes = new KeyedLock()
  readonly #avoidedUntilMs = new Map<string, number>()
  #count = 0

  constructor(options: ApiRelayOptions) {
    this.#options = options
  }

  /** Closes the client's connection if no manager answers. It never throws. */
  async pass(client: Duplex): Promise<void> {
    client.on('error', () => client.destroy())
    const lane = String(this.#count++ % HANDSHAKES_MAX)
    const manager = await this.#lanes.run(lane, () => this.#findManager(client))
    if (manager === undefined || manager.destroyed || client.destroyed) {
      manager?.destroy()
      client.destroy()
      return
    }
    for (const [from, to] of [
      [client, manager],
      [manager, client],
    ] as const) {
      from.pipe(to)
      from.once('close', () => to.end(() => to.destroy()))
    }
    // A stranger whom the manager has dropped would otherwise keep its place by staying silent.
    client.once('finish', () => client.destroy())
  }

  async #findManager(client: Duplex): Promise<TLSSocket | undefined> {
    const isAvoided = (addr: string): boolean =>
      performance.now() < (this.#avoidedUntilMs.get(addr) ?? 0)
    const addrs = this.#options.listManagers().toSorted()
    let fallback: TLSSocket | undefined
    for (const addr of [...addrs.filter((each) => !isAvoided(each)), ...addrs.filter(isAvoided)]) {
      const identity = this.#options.findIdentity()
      if (identity === undefined || client.destroyed || (fallback && isAvoided(addr))) break
      try {
        const { socket, hasLeader } = await greet(addr, identity)
        if (hasLeader) {
          fallback?.destroy()
          return socket
        }
        // A manager without a leader can still answer stale reads, and say what is wrong.
        if (fallback === undefined) fallback = socket
        else socket.destroy()
      } catch (error) {
        if (!isAvoided(addr))
          this.#options.log.warn(
            { manager: addr, error: messageOf(error) },
            'a manager did not take a client of the API',
          )
        this.#avoidedUntilMs.set(addr, performance.now() + AVOID_MS)
      }
    }
    return fallback
  }
}

async function greet(
  addr: string,
  identity: TransportIdentity,
): Promise<{ readonly socket: TLSSocket; readonly hasLeader: boolean }> {
  const socket = connect({
    ...parseAddress(addr, CONTROL_PORT),
    ...tlsOptionsOf(identity),
    servername: MANAGER_SERVER_NAME,
    ALPNProtocols: [API_PROTOCOL],
  })
  socket.allowHalfOpen = true
  socket.on('error', () => socket.destroy())
  try {
    await once(socket, 'readable', { signal: AbortSignal.timeout(GREETING_MS) })
    const greeting = String(socket.read(1))
    const hasLeader = greeting === API_GREETINGS.withLeader
    if (!hasLeader && greeting !== API_GREETINGS.withoutLeader) throw new Error('it has refused')
    return { socket: socket.setNoDelay().setKeepAlive(true, KEEP_ALIVE_MS), hasLeader }
  } catch (error) {
    socket.destroy()
    throw error
  }
}
