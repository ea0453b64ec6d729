/**
 * LeaderStream detects that the leader's connection to this follower has stayed closed for 100 ms.
 * The leader's process has then most likely died, so the follower can start an election without
 * waiting for the full timeout. The 100 ms timer is cancelled if the connection reopens or the
 * leader changes.
 */

/**
 * A follower considers the leader lost after the connection between them has been closed for this
 * many ticks. A tick is 50 ms.
 */
const CLOSED_TICKS = 2

export class LeaderStream {
  /**
   * The tick at which the connection to the leader closed. Undefined if the connection is open, or
   * if its loss has already been reported.
   */
  #closedTick: number | undefined

  note(state: 'connected' | 'closed', now: number): void {
    this.#closedTick = state === 'closed' ? now : undefined
  }

  /** Resets the connection state after a leader change. */
  reset(): void {
    this.#closedTick = undefined
  }

  /**
   * Returns true if the connection to the leader has been closed for at least `CLOSED_TICKS`. Only
   * one call returns true for each disconnection.
   */
  takeLoss(now: number): boolean {
    if (this.#closedTick === undefined || now - this.#closedTick < CLOSED_TICKS) return false
    this.#closedTick = undefined
    return true
  }
}
