/**
 * Simulates ordered, TCP-like streams between two hosts. A message that is lost on a cut link is
 * retransmitted, and later messages queue behind it, so nothing arrives out of order. If the link
 * stays cut too long, the stream breaks and delivers nothing more.
 */
import type { SimNetwork } from './network.ts'
import type { Schedule } from './schedule.ts'

/** The retransmission interval for lost messages. */
const RESEND_MS = 200
/**
 * How long a simulated TCP stream retransmits a lost message. After that, the stream drops all
 * messages for good. By then, the application timeouts at both ends have already expired.
 */
const GIVEN_UP_MS = 15_000

export type Way = { readonly from: string; readonly to: string; readonly lateMs: number }

type Message = { readonly way: Way; readonly deliver: () => void }

type Lane = {
  /**
   * The simulated time at which the stream's newest message will arrive if nothing is lost. The
   * next message must arrive later.
   */
  lastMs: number
  /**
   * The lost message that the stream is retransmitting, followed by the messages that wait behind
   * it. `sinceMs` is the time of the loss.
   */
  waiting: Message[]
  sinceMs: number
  isBroken: boolean
}

export class Lanes {
  readonly #schedule: Schedule
  readonly #network: SimNetwork
  readonly #lanes: Map<string, Lane> = new Map()

  constructor(schedule: Schedule, network: SimNetwork) {
    this.#schedule = schedule
    this.#network = network
  }

  send(name: string, way: Way, deliver: () => void): void {
    let lane = this.#lanes.get(name)
    if (lane === undefined) {
      lane = { lastMs: 0, waiting: [], sinceMs: 0, isBroken: false }
      this.#lanes.set(name, lane)
    }
    const { nowMs } = this.#schedule
    const atMs = Math.max(nowMs + this.#network.delayMs() + way.lateMs, lane.lastMs + 0.001)
    lane.lastMs = atMs
    this.#schedule.after(atMs - nowMs, () => this.#arrive(lane, { way, deliver }))
  }

  #arrive(lane: Lane, message: Message): void {
    if (lane.isBroken) return
    const { from, to } = message.way
    if (lane.waiting.length > 0) lane.waiting.push(message)
    else if (this.#network.isCut(from, to)) {
      lane.waiting.push(message)
      lane.sinceMs = this.#schedule.nowMs
      this.#schedule.after(RESEND_MS, () => this.#resend(lane))
    } else this.#deliver(lane, message)
  }

  #resend(lane: Lane): void {
    const [first] = lane.waiting
    if (first === undefined) return
    if (!this.#network.isCut(first.way.from, first.way.to)) {
      for (const message of lane.waiting.splice(0)) this.#deliver(lane, message)
      return
    }
    lane.isBroken = this.#schedule.nowMs - lane.sinceMs >= GIVEN_UP_MS
    if (lane.isBroken) lane.waiting = []
    else this.#schedule.after(RESEND_MS, () => this.#resend(lane))
  }

  /**
   * Delivers the message now, or when the network link is no longer clogged. If the link is cut,
   * the message is lost and its stream breaks.
   */
  #deliver(lane: Lane, { way, deliver }: Message): void {
    const lost = (): void => {
      lane.isBroken = true
    }
    this.#network.arrive(way.from, way.to, { deliver, lost })
  }
}
