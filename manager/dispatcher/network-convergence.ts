/**
 * NetworkConvergence tracks the log index up to which the nodes have applied network changes. This
 * determines when a task is allowed to stop. A task must keep running until every node has removed
 * the task from the node's network tables. Until then, a node could still open new connections to
 * the task (docs/overlay.md).
 *
 * Each manager tracks the nodes connected to it and sends their progress to the leader along with
 * the heartbeats. The leader computes the index that every node in the cluster has reached.
 */
import type { Session } from './session.ts'

/** The first and last log index of the network changes that one node has yet to confirm. */
type Behind = { first: number; last: number }

export class NetworkConvergence {
  /**
   * Maps each session to the network changes that its node has not yet reported as applied.
   * Sessions of up-to-date nodes are left out.
   */
  readonly #behind: Map<Session, Behind> = new Map()
  /**
   * The sessions whose agents are waiting to stop a task. Each value is the log index that all
   * nodes must apply first, so that no node still routes traffic to the task.
   */
  readonly #waiting: Map<Session, number> = new Map()
  /** The index of the last log entry that changed a network. */
  #changedIndex = 0
  /**
   * Each manager reports to the leader up to which log index its agents have applied the network
   * changes. This is the index in the last report, or 0 if the leader has no report yet.
   */
  #reportedIndex = 0

  /**
   * Returns whether this manager must contact the leader immediately. There are two cases:
   * - This manager's agents have applied network changes, and the leader does not know yet.
   * - One of these agents cannot stop a task until the leader confirms that no node routes traffic
   *   to the task any more.
   *
   * `index` is this manager's last applied log index.
   */
  isUrgent(index: number): boolean {
    const news = Math.min(this.findSettled(index), this.#changedIndex)
    return this.#waiting.size > 0 || this.#reportedIndex < news
  }

  changed(index: number): void {
    this.#changedIndex = index
  }

  /**
   * Records that the leader has been told that this manager's agents have applied all network
   * changes up to log index `index`. Pass 0 to force a new report, as after a leader change.
   */
  reported(index: number): void {
    this.#reportedIndex = index
  }

  /**
   * Records that the session's node has yet to apply the network changes in the log entry at
   * `index`.
   */
  noteChange(session: Session, index: number): void {
    const behind = this.#behind.get(session)
    if (behind === undefined) this.#behind.set(session, { first: index, last: index })
    else behind.last = index
  }

  /**
   * Records that the session's node has applied all network changes up to `index` in its kernel.
   */
  noteApplied(session: Session, index: number): void {
    const behind = this.#behind.get(session)
    if (behind === undefined) return
    if (index >= behind.last) this.#behind.delete(session)
    else behind.first = Math.max(behind.first, index + 1)
  }

  /**
   * Records that the agent of this session is waiting to stop a task. The task must keep running
   * until every node has applied the network changes up to log index `index`. Until then, a node
   * could still open connections to the task.
   */
  wait(session: Session, index: number): void {
    this.#waiting.set(session, index)
  }

  forget(session: Session): void {
    this.#behind.delete(session)
    this.#waiting.delete(session)
  }

  /**
   * Returns the highest log index whose network changes have been applied by all nodes connected to
   * this manager. `index` is the local store's last applied log index.
   */
  findSettled(index: number): number {
    let settled = index
    for (const { first } of this.#behind.values()) settled = Math.min(settled, first - 1)
    return settled
  }

  /**
   * Agents wait to stop a task until no node routes traffic to the task. Returns the sessions of
   * the agents whose wait is over, and forgets them. `index` is the log index up to which all nodes
   * have applied network changes.
   */
  takeSettled(index: number): readonly Session[] {
    const done = [...this.#waiting]
      .filter(([, wanted]) => wanted <= index)
      .map(([session]) => session)
    for (const session of done) this.#waiting.delete(session)
    return done
  }
}
