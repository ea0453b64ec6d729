/**
 * AppliedNotifier batches the messages from the main thread to the consensus thread. Most messages
 * are sent, in order, as soon as the main thread finishes its current work.
 *
 * Reports of the applied index are delayed instead. They only allow log entries to be freed, which
 * is not urgent enough to wake the consensus thread. Only the newest report is kept. It is sent
 * along with the next message of another kind, or after 40 ms.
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
