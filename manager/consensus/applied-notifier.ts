/**
 * AppliedNotifier batches the messages from the main thread to the consensus thread. Most messages
 * are sent, in order, as soon as the main thread finishes its current work.
 *
 * The exception is the report of the applied log index. The consensus thread needs that report only
 * to free log entries, which is not urgent enough to wake the thread. Only the newest report is
 * kept. It is sent along with the next message of another kind, or after 40 ms.
 */
import type { ConsensusInput } from './consensus-interface.ts'

/**
 * The main thread delays reporting its applied log index, to avoid waking the consensus thread.
 * This is the maximum delay in milliseconds.
 */
const HOLD_MS = 40

export class AppliedNotifier {
  #inputs: ConsensusInput[] = []
  #applied: Extract<ConsensusInput, { readonly kind: 'applied' }> | undefined
  /** When messages were last sent to the consensus thread, as monotonic time in milliseconds. */
  #notifiedMs = Number.NEGATIVE_INFINITY

  add(input: ConsensusInput): void {
    if (input.kind === 'applied') this.#applied = input
    else this.#inputs.push(input)
  }

  /**
   * Returns the messages to send to the consensus thread now, in order. The main thread calls this
   * when it finishes its current work. If the only pending message is the applied log index, that
   * message is held back until `HOLD_MS` have passed since the last send.
   */
  take(nowMs: number): readonly ConsensusInput[] {
    const isLate = this.#applied !== undefined && nowMs - this.#notifiedMs >= HOLD_MS
    return this.#inputs.length > 0 || isLate ? this.flush(nowMs) : []
  }

  flush(nowMs: number): readonly ConsensusInput[] {
    const inputs = this.#applied === undefined ? this.#inputs : [this.#applied, ...this.#inputs]
    this.#applied = undefined
    this.#inputs = []
    if (inputs.length > 0) this.#notifiedMs = nowMs
    return inputs
  }
}
