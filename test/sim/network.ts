/**
 * The simulated network. All randomness comes from the seed. It carries three kinds of traffic:
 * - Datagrams (Raft messages) can be lost, delayed, duplicated and reordered.
 * - Calls (gRPC between managers) time out if the request or response is lost.
 * - Streams (sessions) deliver messages in order. They break when a host dies, and hang silently
 *   while the link is cut in either direction.
 *
 * A link can also be clogged, like a connection to a slow receiver. A clogged link queues messages.
 * Later it either delivers them all in order, or breaks and drops them.
 */
import type { SeededRandom } from '../../lib/random.ts'
import type { Schedule } from './schedule.ts'

export type NetworkRates = {
  /** Probability that a datagram is lost, from 0 to 1. */
  readonly loss: number
  readonly duplication: number
  readonly delayMeanMs: number
  /** Probability of a delay that is longer than an election timeout. */
  readonly spike: number
}

/**
 * The codes of the random message faults (docs/contributing/faults.md): loss, duplication,
 * reordering and very long delays.
 */
export type NetworkEvent = 'N5' | 'N6' | 'N7' | 'N8'

type Waiting = { readonly deliver: () => void; readonly lost: () => void }

const SPIKE_MS = 1_500

export class SimNetwork {
  rates: NetworkRates
  #schedule: Schedule
  #random: SeededRandom
  #reached: (event: NetworkEvent) => void
  /** How many faults are currently cutting each link, keyed by `from>to`. */
  #cut = new Map<string, number>()
  /** The messages queued on each clogged link, keyed by `from>to`. */
  #clogged = new Map<string, Waiting[]>()
  /**
   * The latest datagram arrival time on each link, keyed by `from>to`. A datagram that is sent
   * later but arrives earlier counts as reordered.
   */
  #lastMs = new Map<string, number>()

  constructor(
    schedule: Schedule,
    options: {
      readonly random: SeededRandom
      readonly rates: NetworkRates
      readonly reached: (event: NetworkEvent) => void
    },
  ) {
    this.#schedule = schedule
    this.#random = options.random
    this.rates = options.rates
    this.#reached = options.reached
  }

  isCut(from: string, to: string): boolean {
    return this.#cut.size > 0 && from !== to && this.#cut.has(`${from}>${to}`)
  }

  /**
   * Cuts the link from `from` to `to`. Cuts are reference-counted: the link works again once each
   * `cut` has a matching `mend`, or after `heal`.
   */
  cut(from: string, to: string): void {
    const way = `${from}>${to}`
    this.#cut.set(way, (this.#cut.get(way) ?? 0) + 1)
  }

  mend(from: string, to: string): void {
    const way = `${from}>${to}`
    const count = this.#cut.get(way) ?? 0
    if (count > 1) this.#cut.set(way, count - 1)
    else this.#cut.delete(way)
  }

  /** Clogs the network link from `from` to `to`: its messages wait until `unclog` is called. */
  clog(from: string, to: string): void {
    const way = `${from}>${to}`
    if (!this.#clogged.has(way)) this.#clogged.set(way, [])
  }

  isClogged(from: string, to: string): boolean {
    return this.#clogged.has(`${from}>${to}`)
  }

  /**
   * Ends the blockage that `clog` put on a link. The queued messages are delivered immediately and
   * in order if `isDelivered` is true, and dropped otherwise.
   */
  unclog(from: string, to: string, isDelivered: boolean): void {
    const way = `${from}>${to}`
    const waiting = this.#clogged.get(way) ?? []
    this.#clogged.delete(way)
    for (const { deliver, lost } of waiting) {
      if (isDelivered && !this.isCut(from, to)) deliver()
      else lost()
    }
  }

  heal(): void {
    this.#cut = new Map()
    const clogged = this.#clogged
    this.#clogged = new Map()
    for (const waiting of clogged.values()) for (const { deliver } of waiting) deliver()
  }

  /** Sends a datagram, which arrives once, twice, late or never. */
  send(from: string, to: string, deliver: () => void): void {
    if (this.isCut(from, to)) return
    if (this.#random.fraction() < this.rates.loss) {
      this.#reached('N5')
      return
    }
    const isTwice = this.#random.fraction() < this.rates.duplication
    if (isTwice) this.#reached('N6')
    const way = `${from}>${to}`
    for (let copy = 0; copy < (isTwice ? 2 : 1); copy++) {
      const delayMs = this.delayMs()
      const atMs = this.#schedule.nowMs + delayMs
      if (atMs < (this.#lastMs.get(way) ?? 0)) this.#reached('N7')
      else this.#lastMs.set(way, atMs)
      this.#schedule.after(delayMs, () => this.arrive(from, to, { deliver, lost: ignore }))
    }
  }

  /**
   * Sends one message of a call or of a stream. It is lost if the link is cut at send time or at
   * delivery time.
   */
  carry(from: string, to: string, deliver: () => void, lost: () => void): void {
    if (this.isCut(from, to)) {
      lost()
      return
    }
    this.#schedule.after(this.delayMs(), () => this.arrive(from, to, { deliver, lost }))
  }

  /**
   * Delivers the message now if the network link is open. If the link is clogged, the message waits
   * behind earlier ones.
   */
  arrive(from: string, to: string, what: Waiting): void {
    const clogged =
      this.#clogged.size > 0 && from !== to ? this.#clogged.get(`${from}>${to}`) : undefined
    if (this.isCut(from, to)) what.lost()
    else if (clogged !== undefined) clogged.push(what)
    else what.deliver()
  }

  delayMs(): number {
    if (this.#random.fraction() < this.rates.spike) {
      this.#reached('N8')
      return SPIKE_MS * (1 + this.#random.fraction())
    }
    return 0.2 - this.rates.delayMeanMs * Math.log(1 - this.#random.fraction())
  }
}

function ignore(): void {
  // The callback for a lost datagram. The sender never learns of the loss.
}
