/**
 * Holds the reads that are waiting for a quorum to confirm leadership (thesis section 6.4).
 * `read-index.ts` decides which reads enter the queue.
 *
 * Reads are numbered in sequence, starting over in each term. A heartbeat carries the number of the
 * latest read, and its response confirms all reads up to that number. One heartbeat per member
 * therefore covers all waiting reads.
 */
import { type Message, NO_BYTES } from './message.ts'
import { committedIndex, type Quorum } from './quorum.ts'

export type WaitingRead = {
  readonly request: Message
  /**
   * The leader's commit index when the read arrived. The read can be answered once the log has been
   * applied up to this index.
   */
  readonly index: number
}

export class ReadQueue {
  #waiting: WaitingRead[] = []
  /** The sequence number of the last read that a quorum has confirmed. */
  #confirmed = 0
  /**
   * For each node id, the highest read number that the node has echoed in a heartbeat response.
   * Reads are numbered in sequence, and each heartbeat carries the latest number.
   */
  readonly #acknowledged = new Map<number, number>()

  add(read: WaitingRead): void {
    this.#waiting.push(read)
  }

  /**
   * Returns a token to put in the next heartbeats. Once a quorum has echoed the token, all reads
   * that are waiting now are confirmed. The token is empty if no read is waiting.
   */
  context(): Uint8Array {
    if (this.#waiting.length === 0) return NO_BYTES
    const bytes = new Uint8Array(8)
    const position = this.#confirmed + this.#waiting.length
    new DataView(bytes.buffer).setBigUint64(0, BigInt(position), true)
    return bytes
  }

  /**
   * Records that node `from` answered a heartbeat. `context` is echoed from that heartbeat. It
   * identifies the newest read that was pending when the leader sent the heartbeat.
   */
  acknowledge(from: number, context: Uint8Array): void {
    if (context.length !== 8) return
    const view = new DataView(context.buffer, context.byteOffset, 8)
    const position = Number(view.getBigUint64(0, true))
    this.#acknowledged.set(from, Math.max(this.#acknowledged.get(from) ?? 0, position))
  }

  takeConfirmed(quorum: Quorum): readonly WaitingRead[] {
    const position = committedIndex(quorum, (voter) => this.#acknowledged.get(voter))
    const count = Math.min(Math.max(position - this.#confirmed, 0), this.#waiting.length)
    this.#confirmed += count
    return this.#waiting.splice(0, count)
  }
}
