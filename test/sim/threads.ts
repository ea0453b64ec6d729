/**
 * Simulates the messages between a manager's consensus thread and its main thread. It uses the
 * production batching code in `node/manager/consensus-thread.ts` and
 * `node/manager/consensus-port.ts`. Messages in each direction stay in order. The receiving thread
 * reads all queued messages at once, after a short random delay or when a stall ends.
 */
import type { SeededRandom } from '../../lib/random.ts'
import { AppliedNotifier } from '../../manager/consensus/applied-notifier.ts'
import { CommitNotifier } from '../../manager/consensus/commit-notifier.ts'
import type { ConsensusInput, MainEvent } from '../../manager/consensus/consensus-interface.ts'
import { MessageCoalescer } from '../../manager/consensus/message-coalescer.ts'
import type { Message } from '../../manager/raft/message.ts'

const TURN_MIN_MS = 0.02
/**
 * Probability that a thread is busy when it gets a message, for example because it is collecting
 * garbage.
 */
const BUSY_CHANCE = 0.02
const BUSY_MS = 40

/** A manager's simulated process, which contains both the main thread and the consensus thread. */
export type Process = {
  /** Reads the node's own clock. */
  readonly nowMs: () => number
  /** Runs `work` after `ms` milliseconds, unless the simulated process has exited by then. */
  readonly after: (ms: number, work: () => void) => void
  /**
   * Returns how much longer the main thread will stay stalled. The result is 0 if it is not
   * stalled.
   */
  readonly stalledMs: () => number
  readonly isLeader: () => boolean
  readonly send: (message: Message) => void
  /**
   * Passes a batch of events from the consensus thread to the main thread, which handles the whole
   * batch in one step.
   */
  readonly toMain: (events: readonly MainEvent[]) => void
  readonly toThread: (inputs: readonly ConsensusInput[]) => void
}

export class Threads {
  readonly #process: Process
  readonly #random: SeededRandom
  readonly #turnMeanMs: number
  readonly #coalescer = new MessageCoalescer()
  readonly #committed = new CommitNotifier()
  readonly #applied = new AppliedNotifier()
  /** Events on their way to the main thread, in order. */
  #events: MainEvent[] = []
  #inputs: ConsensusInput[] = []
  #isCoalescerArmed = false
  #isCommittedArmed = false
  #isOver = false

  constructor(
    process: Process,
    options: { readonly random: SeededRandom; readonly turnMeanMs: number },
  ) {
    this.#process = process
    this.#random = options.random
    this.#turnMeanMs = options.turnMeanMs
  }

  /** Sends events from the consensus thread to the main thread. */
  tellMain(events: readonly MainEvent[]): void {
    const nowMs = this.#process.nowMs()
    this.#postEvents(this.#committed.add(events, { isLeader: this.#process.isLeader(), nowMs }))
    this.#armCommitted()
  }

  /** Sends messages from the consensus thread to other members of the Raft group. */
  send(messages: readonly Message[]): void {
    if (messages.length === 0) return
    this.#transmit(this.#coalescer.add(messages, this.#process.nowMs()))
    this.#armCoalescer()
  }

  /**
   * Sends an input from the main thread to the consensus thread. The input is buffered at least
   * until the main thread finishes its current loop iteration.
   */
  push(input: ConsensusInput): void {
    this.#applied.add(input)
  }

  /**
   * Called at the end of each main loop iteration. Sends the buffered messages to the consensus
   * thread.
   */
  flush(): void {
    this.#postInputs(this.#applied.take(this.#process.nowMs()))
  }

  /**
   * Called when the manager shuts down but its process keeps running. Sends any buffered messages
   * to the other managers.
   */
  close(): void {
    this.#transmit(this.#coalescer.flush())
    this.#isOver = true
  }

  #transmit(messages: readonly Message[]): void {
    for (const message of messages) this.#process.send(message)
  }

  #armCoalescer(): void {
    const waitMs = this.#coalescer.waitMs(this.#process.nowMs())
    if (waitMs === undefined || this.#isCoalescerArmed) return
    this.#isCoalescerArmed = true
    this.#after(Math.ceil(waitMs), () => {
      this.#isCoalescerArmed = false
      this.#transmit(this.#coalescer.takeDue(this.#process.nowMs()))
      this.#armCoalescer()
    })
  }

  #armCommitted(): void {
    const waitMs = this.#committed.waitMs(this.#process.nowMs())
    if (waitMs === undefined || this.#isCommittedArmed) return
    this.#isCommittedArmed = true
    this.#after(Math.ceil(waitMs), () => {
      this.#isCommittedArmed = false
      this.#postEvents(this.#committed.takeDue(this.#process.nowMs()))
      this.#armCommitted()
    })
  }

  #postEvents(events: readonly MainEvent[]): void {
    if (events.length === 0) return
    const isOnTheWay = this.#events.length > 0
    this.#events.push(...events)
    if (!isOnTheWay) this.#after(this.#drawTurnMs(), () => this.#readEvents())
  }

  #readEvents(): void {
    const stalledMs = this.#process.stalledMs()
    if (stalledMs > 0) {
      this.#after(stalledMs + 1, () => this.#readEvents())
      return
    }
    this.#process.toMain(this.#events.splice(0))
  }

  #postInputs(inputs: readonly ConsensusInput[]): void {
    if (inputs.length === 0) return
    const isOnTheWay = this.#inputs.length > 0
    this.#inputs.push(...inputs)
    if (!isOnTheWay) this.#after(this.#drawTurnMs(), () => this.#readInputs())
  }

  /**
   * Delivers the main thread's queued messages, such as proposals, to the consensus thread. A
   * stalled main thread cannot send anything, so delivery waits until it resumes.
   */
  #readInputs(): void {
    const stalledMs = this.#process.stalledMs()
    if (stalledMs > 0) this.#after(stalledMs, () => this.#readInputs())
    else this.#process.toThread(this.#inputs.splice(0))
  }

  #after(ms: number, work: () => void): void {
    this.#process.after(ms, () => {
      if (!this.#isOver) work()
    })
  }

  #drawTurnMs(): number {
    if (this.#random.fraction() < BUSY_CHANCE) return this.#random.fraction() * BUSY_MS
    return TURN_MIN_MS - this.#turnMeanMs * Math.log(1 - this.#random.fraction())
  }
}
