/**
 * Tracks the time of the node's last contact with the managers. A task's spec can limit how long
 * the task runs without contact (`Disconnect.stop_after_ms`). The agent stops the task at that
 * limit. The managers wait longer than the limit before they start a replacement
 * (docs/disconnect.md).
 *
 * The contact time advances when the leader answers a heartbeat and confirms that the node is
 * ready. The new contact time is that heartbeat's send time. The update is postponed until the node
 * has its current task list. Without that list, the node might keep running tasks that the managers
 * have already replaced.
 */
import type { Contact as SavedContact } from '../proto/gen/agent.ts'
import { getExtensionMs } from '../rules/data/fence.ts'

/**
 * The agent keeps the send times of at most this many unanswered heartbeats. It ignores answers to
 * older heartbeats.
 */
const WAITING_MAX = 16
/**
 * Limits disk writes. The agent saves the time of its last manager contact about this many times
 * per disconnect timeout (`stop_after_ms`). The shortest timeout of all local tasks applies.
 */
const SAVE_LAG_DIVISOR = 6

export class ManagerContact {
  readonly #bootId: string
  /**
   * When the agent last had contact with the managers, in milliseconds since boot. Undefined if
   * there has been no contact since boot.
   */
  #lastMs: number | undefined
  /**
   * The time of the last contact with the managers, as saved on disk. It may be older than
   * `#lastMs`, because not every contact is saved.
   */
  #savedMs: number | undefined
  /** The send time of each heartbeat in the current session, keyed by sequence number. */
  #sent = new Map<number, number>()
  /**
   * The time of the latest manager contact, held here until the current task list arrives. Contact
   * extends the tasks' disconnect timeouts, and without the list it could keep a replaced task
   * running.
   */
  #pendingMs: number | undefined
  #extendedMs: number

  /**
   * `saved` is the last manager contact time that a previous agent process wrote to disk. It is
   * ignored if the host has rebooted since.
   */
  constructor(bootId: string, saved: SavedContact | undefined, extendedMs = 0) {
    this.#bootId = bootId
    const isOfThisBoot = bootId !== '' && saved?.bootId === bootId
    this.#lastMs = isOfThisBoot ? saved.bootMs : undefined
    this.#savedMs = this.#lastMs
    this.#extendedMs = isOfThisBoot ? extendedMs : 0
  }

  /** The time since boot until which the managers certainly wait for this node, or 0. */
  get extendedMs(): number {
    return this.#extendedMs
  }

  /** Records that the managers have stored a goodbye that was sent at `sentMs`. */
  extend(sentMs: number, returnMs: number): void {
    this.#lastMs = sentMs
    this.#extendedMs = Math.floor(sentMs) + getExtensionMs(returnMs)
  }

  /**
   * Lets the fences count from now at the latest. This must be on disk before the next hello. The
   * managers forget their promise when the node registers, and their answer may never arrive.
   */
  endExtension(bootMs: number): void {
    this.#lastMs = Math.max(this.#lastMs ?? 0, Math.min(this.#extendedMs, bootMs))
    this.#extendedMs = 0
  }

  /** Returns for how long the fences have been running. */
  fenceAgeMs(bootMs: number): number {
    const ageMs = this.ageMs(bootMs)
    return Number.isFinite(ageMs) ? Math.min(ageMs, bootMs - this.#extendedMs) : ageMs
  }

  /**
   * Records the start of a new manager session at `bootMs`, in milliseconds since boot. Once the
   * node's task list arrives, the tasks' disconnect timeouts count from that time.
   */
  restart(bootMs: number): void {
    this.#sent.clear()
    this.#pendingMs = bootMs
  }

  /**
   * Records a heartbeat's send time, in ms since boot. If in doubt, pass an earlier time. Tasks
   * stop if this time gets too old, so a late value would let them run too long.
   */
  sent(sequence: number, bootMs: number): void {
    this.#sent.set(sequence, bootMs)
    for (const old of this.#sent.keys()) {
      if (this.#sent.size <= WAITING_MAX) break
      this.#sent.delete(old)
    }
  }

  /**
   * Records that the leader answered a heartbeat and considers the node ready. The heartbeat's send
   * time becomes the last contact time once the node has its current task list. `isTold` is true if
   * the list has already arrived.
   */
  answered(sequence: number, isTold: boolean): void {
    const sentMs = this.#sent.get(sequence)
    this.#sent.delete(sequence)
    if (sentMs === undefined) return
    this.#pendingMs = Math.max(this.#pendingMs ?? sentMs, sentMs)
    if (isTold) this.synced()
  }

  /**
   * Records that the node has received its current task list. From now on, each answered heartbeat
   * updates the time of the last manager contact.
   */
  synced(): void {
    if (this.#pendingMs === undefined) return
    this.#lastMs = Math.max(this.#lastMs ?? this.#pendingMs, this.#pendingMs)
    this.#pendingMs = undefined
  }

  /** The time since boot from which the fences count. Undefined if there was no contact. */
  get fenceFromMs(): number | undefined {
    return this.#lastMs === undefined ? undefined : Math.max(this.#lastMs, this.#extendedMs)
  }

  /**
   * Returns the milliseconds since the last contact with the managers, or infinity if there has
   * been none since boot.
   */
  ageMs(bootMs: number): number {
    // The last contact time can lie in the future if the host was restored from a snapshot. Such a
    // time cannot be trusted, so treat the node as if it had never reached a manager.
    if (this.#lastMs === undefined || this.#lastMs > bootMs) return Number.POSITIVE_INFINITY
    return bootMs - this.#lastMs
  }

  /**
   * Whether the last manager contact time on disk is too outdated and must be saved again. The
   * allowed lag is a fraction of `stopAfterMs`, the shortest time that any local task is allowed to
   * run without contact.
   */
  isStale(stopAfterMs: number): boolean {
    if (this.#lastMs === undefined) return false
    return (
      this.#savedMs === undefined || this.#lastMs - this.#savedMs >= stopAfterMs / SAVE_LAG_DIVISOR
    )
  }

  /**
   * Returns the time of the last manager contact, and marks it as saved. The caller must write the
   * result to disk.
   */
  save(): SavedContact | undefined {
    this.#savedMs = this.#lastMs
    const bootMs = this.#lastMs
    return bootMs === undefined ? undefined : { bootId: this.#bootId, bootMs: Math.floor(bootMs) }
  }
}
