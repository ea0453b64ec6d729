/**
 * ManagerContact: records when the managers last confirmed that this node is ready. When the leader
 * answers a heartbeat, the time at which the node sent that heartbeat becomes the last contact
 * time. Answers count only after the node has received its current task list. Until then, the node
 * cannot know whether its tasks have been replaced.
 *
 * A task's spec can limit how long the task may run without contact (`Disconnect.stop_after_ms`).
 * The agent stops the task at that limit. The managers wait longer than the limit before they start
 * a replacement (docs/disconnect.md).
 */
import type { Contact as SavedContact } from '../proto/gen/agent.ts'

/**
 * The agent keeps the send times of at most this many unanswered heartbeats. It ignores answers to
 * older heartbeats.
 */
const WAITING_MAX = 16
/**
 * To save disk writes, the last contact time on disk is allowed to lag behind the one in memory.
 * The maximum lag is the shortest disconnect timeout (`stop_after_ms`) of any local task, divided
 * by this number.
 */
const SAVED_PART = 6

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
   * The time of a manager contact that happened before the node received its task list in this
   * session. Once the task list arrives, this becomes the last contact time.
   */
  #pendingMs: number | undefined

  /**
   * `saved` is the last manager contact time that a previous agent process wrote to disk. It is
   * ignored if the host has rebooted since.
   */
  constructor(bootId: string, saved: SavedContact | undefined) {
    this.#bootId = bootId
    const isOfThisBoot = bootId !== '' && saved?.bootId === bootId
    this.#lastMs = isOfThisBoot ? saved.bootMs : undefined
    this.#savedMs = this.#lastMs
  }

  /**
   * Records the start of a manager session and discards the previous session's heartbeats. `bootMs`
   * is the current time since boot. Once the node's task list arrives, `bootMs` becomes the last
   * contact time, because the list proves that the leader has registered the node.
   */
  restart(bootMs: number): void {
    this.#sent.clear()
    this.#pendingMs = bootMs
  }

  /** Records a heartbeat's send time. `bootMs` must not be later than the actual send time. */
  sent(sequence: number, bootMs: number): void {
    this.#sent.set(sequence, bootMs)
    for (const old of this.#sent.keys()) {
      if (this.#sent.size <= WAITING_MAX) break
      this.#sent.delete(old)
    }
  }

  /**
   * Records that the leader answered a heartbeat and considers the node ready. `isTold` says
   * whether the node has received its current task list in this session. The answer counts as a
   * contact only once that list has arrived.
   */
  answered(sequence: number, isTold: boolean): void {
    const sentMs = this.#sent.get(sequence)
    this.#sent.delete(sequence)
    if (sentMs === undefined) return
    this.#pendingMs = Math.max(this.#pendingMs ?? sentMs, sentMs)
    if (isTold) this.told()
  }

  /**
   * Records that the node has received its current list of tasks in this session. From now on,
   * answered heartbeats count as contacts with the managers.
   */
  told(): void {
    if (this.#pendingMs === undefined) return
    this.#lastMs = Math.max(this.#lastMs ?? this.#pendingMs, this.#pendingMs)
    this.#pendingMs = undefined
  }

  /**
   * Returns the milliseconds since the last contact with the managers, or infinity if there has
   * been none since boot.
   */
  ageMs(bootMs: number): number {
    // The saved contact time can be in the future if the host was restored from a snapshot. Treat
    // that as no contact.
    if (this.#lastMs === undefined || this.#lastMs > bootMs) return Number.POSITIVE_INFINITY
    return bootMs - this.#lastMs
  }

  /**
   * Whether the last contact time on disk lags too far behind and must be rewritten. `stopAfterMs`
   * is the shortest time that any local task may run without manager contact.
   */
  isStale(stopAfterMs: number): boolean {
    if (this.#lastMs === undefined) return false
    return this.#savedMs === undefined || this.#lastMs - this.#savedMs >= stopAfterMs / SAVED_PART
  }

  /**
   * Returns the time of the last contact with the managers for the caller to write to disk, and
   * marks this time as saved.
   */
  save(): SavedContact | undefined {
    this.#savedMs = this.#lastMs
    const bootMs = this.#lastMs
    return bootMs === undefined ? undefined : { bootId: this.#bootId, bootMs: Math.floor(bootMs) }
  }
}
