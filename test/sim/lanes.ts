/**
 * Simulates ordered streams between two hosts, like TCP. A message that is lost on a cut link is
 * retransmitted, and later messages wait behind it. If the link stays cut for too long, the stream
 * breaks and delivers nothing more. So a message never arrives before an earlier one.
 */
import type { SimNetwork } from './network.ts'
import type { Schedule } from './schedule.ts'

/** Interval at which a lost message is sent again. */
const RESEND_MS = 200
/**
 * If a stream has delivered no message for this time, the simulator breaks it. Both ends have
 * stopped using it by then.
 */
const GIVEN_UP_MS = 15_000

export type Way = { readonly from: string; readonly to: string; readonly lateMs: number }

type Message = { readonly way: Way; readonly deliver: () => void }

type Lane = {
  /**
   * The simulated time at which the newest message of the stream arrives if no message is lost. The
   * next message must arrive later.
   */
  lastMs: number
  /**
   * The first message that was lost, and all later ones, which must wait until it has arrived.
   * `sinceMs` is the time at which the first one was lost.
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
