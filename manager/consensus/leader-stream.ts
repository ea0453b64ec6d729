/**
 * LeaderStream detects when the leader's connection to this follower has been closed for 100 ms.
 * The leader's process has then most likely died, so the follower can start an election without
 * waiting for the full timeout. The 100 ms timer resets if the connection reopens or the leader
 * changes.
 */

/** How long the leader's connection must stay closed before it is reported as lost (100 ms). */
const CLOSED_TICKS = 2

export class LeaderStream {
  /**
   * The tick when the leader's connection closed. Undefined while it is open, and after the loss
   * has been reported.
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
   * Returns true if the connection to the leader has been closed for at least `CLOSED_TICKS`. Each
   * loss of the connection is reported only once.
   */
  takeLoss(now: number): boolean {
    if (this.#closedTick === undefined || now - this.#closedTick < CLOSED_TICKS) return false
    this.#closedTick = undefined
    return true
  }
}
