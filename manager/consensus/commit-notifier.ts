/**
 * CommitNotifier decides when the main thread receives committed log entries. On the leader, they
 * are delivered immediately, because clients are waiting for them. On a follower, they are
 * delivered at most every 10 ms, because waking the main thread costs more CPU time than applying a
 * few entries. The first entry after a quiet period is not delayed.
 *
 * Any other event flushes the delayed entries first. The main thread therefore receives all events
 * in Raft's order, and the delay never holds up a read.
 */
import type { MainEvent } from './consensus-interface.ts'

/**
 * The minimum interval between deliveries of committed entries to a follower's main thread, in
 * milliseconds. Entries go out earlier if another kind of Raft event follows them.
 */
const HOLD_MS = 10

export class CommitNotifier {
  #held: MainEvent[] = []
  /** The time of the last delivery to the main thread, as monotonic time in milliseconds. */
  #notifiedMs = Number.NEGATIVE_INFINITY

  /**
   * Queues events for the main thread. Returns all queued events in order if delivery is due, or
   * else an empty list.
   */
  add(
    events: readonly MainEvent[],
    { isLeader, nowMs }: { readonly isLeader: boolean; readonly nowMs: number },
  ): readonly MainEvent[] {
    this.#held.push(...events)
    const canWait = !isLeader && events.every((event) => event.kind === 'committed')
    return canWait ? this.takeDue(nowMs) : this.flush(nowMs)
  }

  /**
   * A follower briefly holds back committed log entries, to deliver them to the main thread in
   * batches. Returns the time until the next batch is due, in milliseconds. Returns undefined if no
   * entries are held back.
   */
  waitMs(nowMs: number): number | undefined {
    if (this.#held.length === 0) return undefined
    return Math.max(0, this.#notifiedMs + HOLD_MS - nowMs)
  }

  takeDue(nowMs: number): readonly MainEvent[] {
    return this.waitMs(nowMs) === 0 ? this.flush(nowMs) : []
  }

  flush(nowMs: number): readonly MainEvent[] {
    const held = this.#held
    this.#held = []
    if (held.length > 0) this.#notifiedMs = nowMs
    return held
  }
}
