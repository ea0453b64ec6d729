/**
 * AppliedNotifier batches the main thread's applied-index reports to the consensus thread, which
 * uses them to free log entries. The reports are not urgent, and each one would wake the consensus
 * thread. So only the newest is kept, and it is sent with the next message of another kind or after
 * 40 ms. All other messages are sent in order once the main thread finishes its current work.
 */
import type { ConsensusInput } from './consensus-interface.ts'

/** The maximum delay for an applied-index report, in milliseconds. */
const HOLD_MS = 40

export class AppliedNotifier {
  #inputs: ConsensusInput[] = []
  #applied: Extract<ConsensusInput, { readonly kind: 'applied' }> | undefined
  /** When messages were last sent to the consensus thread, as monotonic time in milliseconds. */
  #toldMs = Number.NEGATIVE_INFINITY

  add(input: ConsensusInput): void {
    if (input.kind === 'applied') this.#applied = input
    else this.#inputs.push(input)
  }

  /**
   * Returns the messages to send now, in order. The main thread calls this when it finishes its
   * current work. The result is empty if the only pending message is an applied-index report that
   * is not due yet.
   */
  take(nowMs: number): readonly ConsensusInput[] {
    const isLate = this.#applied !== undefined && nowMs - this.#toldMs >= HOLD_MS
    return this.#inputs.length > 0 || isLate ? this.flush(nowMs) : []
  }

  flush(nowMs: number): readonly ConsensusInput[] {
    const inputs = this.#applied === undefined ? this.#inputs : [this.#applied, ...this.#inputs]
    this.#applied = undefined
    this.#inputs = []
    if (inputs.length > 0) this.#toldMs = nowMs
    return inputs
  }
}
