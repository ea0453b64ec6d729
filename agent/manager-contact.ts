/**
 * ManagerContact: records when the managers last confirmed that this node is ready, by the host's
 * clock. When the leader answers a heartbeat, the time at which the heartbeat was sent becomes the
 * time of the last contact. Answers count only once the manager has sent this node's current task
 * list, because until then the node cannot know whether its tasks have been replaced.
 *
 * The agent uses this time to stop tasks whose spec limits how long they may run without contact
 * (`Disconnect.stop_after_ms`). The managers wait longer than that before they start replacements
 * (docs/disconnect.md).
 */
import type { Contact as SavedContact } from '../proto/gen/agent.ts'

/**
 * The agent keeps the send times of at most this many unanswered heartbeats. It ignores answers to
 * older heartbeats.
 */
const WAITING_MAX = 16
/**
 * Limits disk writes: the saved time of the last manager contact may lag behind the real time by up
 * to one sixth of the shortest disconnect timeout (`stop_after_ms`) of the node's tasks.
 */
const SAVED_PART = 6

export class ManagerContact {
  readonly #bootId: string
  /**
   * When the agent last had contact with the managers, in milliseconds since the host's boot.
   * Undefined if there was no contact since the boot.
   */
  #lastMs: number | undefined
  /**
   * The time of the last contact with the managers, as saved on disk. It may be older than
   * `#lastMs`, because not every contact is saved.
   */
  #savedMs: number | undefined
  /** When each heartbeat of the current session was sent, by the heartbeat's sequence number. */
  #sent = new Map<number, number>()
  /**
   * The time of the latest contact with the managers in a session that has not delivered the node's
   * task list yet. It becomes the official time of the last contact once the list arrives.
   */
  #pendingMs: number | undefined

  /**
   * `saved` is the time of the last contact with the managers, as an earlier agent process saved
   * it. It is ignored if the host has rebooted since.
   */
  constructor(bootId: string, saved: SavedContact | undefined) {
    this.#bootId = bootId
    const isOfThisBoot = bootId !== '' && saved?.bootId === bootId
    this.#lastMs = isOfThisBoot ? saved.bootMs : undefined
    this.#savedMs = this.#lastMs
  }

  /**
   * Records the start of a session with a manager, and forgets the heartbeats of the previous
   * session. `bootMs` is the current time since boot. It becomes the time of the last contact once
   * the manager sends the node's task list, because this list proves that the leader has registered
   * the node.
   */
  restart(bootMs: number): void {
    this.#sent.clear()
    this.#pendingMs = bootMs
  }

  /**
   * Records the time at which a heartbeat is sent. `bootMs` must not be later than the moment of
   * sending.
   */
  sent(sequence: number, bootMs: number): void {
    this.#sent.set(sequence, bootMs)
    for (const old of this.#sent.keys()) {
      if (this.#sent.size <= WAITING_MAX) break
      this.#sent.delete(old)
    }
  }

  /**
   * Records that the leader has answered this heartbeat and regards the node as ready. `isTold`
   * says whether the node has already received its current list of tasks in this session.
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
   * Returns the time since the last contact with the managers in milliseconds, or infinity if there
   * was none since the host's boot.
   */
  ageMs(bootMs: number): number {
    // The saved time of the last contact can lie in the future if the host was restored from an
    // older snapshot. Such a time is meaningless, so it counts as no contact.
    if (this.#lastMs === undefined || this.#lastMs > bootMs) return Number.POSITIVE_INFINITY
    return bootMs - this.#lastMs
  }

  /**
   * Whether the time of the last contact must be written to disk again, because the saved time is
   * too old. `stopAfterMs` is the shortest time without contact after which a task on this node is
   * stopped.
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
