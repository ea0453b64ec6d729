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

/** The log indexes of the first and the last network change that a node has not confirmed yet. */
type Behind = { first: number; last: number }

export class NetworkConvergence {
  /** The nodes that have not yet confirmed all of their network changes, by session. */
  readonly #behind: Map<Session, Behind> = new Map()
  /**
   * The sessions whose nodes are waiting to stop a task. Each maps to a log index: the task may
   * stop once every node has applied the network changes up to that index.
   */
  readonly #waiting: Map<Session, number> = new Map()
  /** The index of the last log entry that changed a network. */
  #changedIndex = 0
  /**
   * The last progress reported to the leader: all nodes connected to this manager have applied the
   * network changes up to this log index. 0 if the leader has no report yet.
   */
  #reportedIndex = 0

  /**
   * Returns whether this manager must contact the leader immediately. It must do so in two cases:
   * - The nodes connected to this manager have applied network changes, and this manager has not
   *   told the leader yet.
   * - A task cannot stop until the leader confirms that all nodes have applied a network change.
   *
   * `index` is the local store's last applied log index.
   */
  isUrgent(index: number): boolean {
    const news = Math.min(this.findSettled(index), this.#changedIndex)
    return this.#waiting.size > 0 || this.#reportedIndex < news
  }

  /** Records that the log entry at `index` changed a network. */
  changed(index: number): void {
    this.#changedIndex = index
  }

  /**
   * Records the progress reported to the leader: all nodes connected to this manager have applied
   * the network changes up to the log index `index`. Pass 0 if the report was lost or the leader
   * changed.
   */
  reported(index: number): void {
    this.#reportedIndex = index
  }

  /** Records that the log entry at `index` changed the network data for the session's node. */
  noteChange(session: Session, index: number): void {
    const behind = this.#behind.get(session)
    if (behind === undefined) this.#behind.set(session, { first: index, last: index })
    else behind.last = index
  }

  /**
   * Records that the session's node has applied all network changes up to `index` in its kernel.
   */
  noteHeld(session: Session, index: number): void {
    const behind = this.#behind.get(session)
    if (behind === undefined) return
    if (index >= behind.last) this.#behind.delete(session)
    else behind.first = Math.max(behind.first, index + 1)
  }

  /**
   * Records that a task on the session's node is waiting to stop. It may stop only after every node
   * has applied the network changes up to the log index `index`.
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
   * Returns the sessions whose nodes are now allowed to stop their tasks. A task must keep running
   * until it has been removed from the network tables of every node. `index` is the log index up to
   * which all nodes have applied network changes. Each session is returned only once.
   */
  takeSettled(index: number): readonly Session[] {
    const done = [...this.#waiting]
      .filter(([, wanted]) => wanted <= index)
      .map(([session]) => session)
    for (const session of done) this.#waiting.delete(session)
    return done
  }
}
