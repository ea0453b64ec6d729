/**
 * MainLoop is the main thread's only timer. It runs one iteration (a round) periodically, and also
 * whenever new input arrives. Each iteration reads the clock once and passes the time to all state
 * machines. The I/O code around each state machine then carries out the resulting actions.
 *
 * Each iteration also increments a counter. The Raft thread watches this counter to detect a
 * blocked main thread.
 */
import type { Clock } from '../../lib/clock.ts'

export const ROUND_MS = 50
/**
 * The time slice of the main loop, in milliseconds. After working this long, it yields to Node.js's
 * event loop.
 */
const SLICE_MS = 10

export type RoundTime = {
  readonly monotonicMs: number
  readonly wallMs: number
  readonly isOver: () => boolean
}

export interface LoopPart {
  /**
   * Called in each iteration of the main loop. The method passes the current time to a state
   * machine, and carries out the actions that the state machine returns.
   */
  round(time: RoundTime): void
}

export class MainLoop {
  #clock: Clock
  #parts: LoopPart[] = []
  #progress: Int32Array
  #timer: NodeJS.Timeout | undefined
  #isScheduled = false
  #roundMs: number
  #onFatal: (error: unknown) => void

  constructor(options: {
    readonly clock: Clock
    readonly progress: SharedArrayBuffer
    /** Called when an iteration throws, as after a failed assertion. The daemon must then exit. */
    readonly onFatal: (error: unknown) => void
    /** How often the main loop runs when there is no input, in milliseconds. */
    readonly roundMs?: number
  }) {
    this.#clock = options.clock
    this.#progress = new Int32Array(options.progress)
    this.#onFatal = options.onFatal
    this.#roundMs = options.roundMs ?? ROUND_MS
  }

  start(): void {
    this.#timer = setInterval(() => this.#round(), this.#roundMs)
  }

  stop(): void {
    clearInterval(this.#timer)
    this.#parts = []
  }

  add(part: LoopPart): void {
    this.#parts.push(part)
  }

  remove(part: LoopPart): void {
    this.#parts = this.#parts.filter((known) => known !== part)
  }

  now(): RoundTime {
    const monotonicMs = this.#clock.monotonicMs()
    return {
      monotonicMs,
      wallMs: this.#clock.wallMs(),
      isOver: () => this.#clock.monotonicMs() - monotonicMs >= SLICE_MS,
    }
  }

  /**
   * Schedules an extra iteration of the main loop to process new input. The iteration starts as
   * soon as the current events have been handled.
   */
  wake(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    setImmediate(() => {
      this.#isScheduled = false
      this.#round()
    })
  }

  #round(): void {
    Atomics.add(this.#progress, 0, 1)
    const time = this.now()
    try {
      for (const part of this.#parts) part.round(time)
    } catch (error) {
      this.#onFatal(error)
    }
  }
}
