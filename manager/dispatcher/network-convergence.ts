/**
 * NetworkConvergence tracks the log index up to which the nodes have applied their network changes.
 * Before a task stops, it is removed from the network tables of all nodes, and waits until no node
 * can open new connections to it (docs/overlay.md). Each manager tracks the nodes that are
 * connected to it, and reports their progress to the leader with the heartbeats. The leader
 * determines the index that all nodes of the cluster have reached.
 */
import type { Session } from './session.ts'

/** The log indexes of the first and the last network change that a node has not confirmed yet. */
type Behind = { first: number; last: number }

export class NetworkConvergence {
  /** The nodes that have not yet confirmed all of their network changes, by session. */
  readonly #behind: Map<Session, Behind> = new Map()
  /**
   * The sessions whose nodes have a task that is waiting to stop. The value is a log index: the
   * task may stop when all nodes of the cluster have applied the network changes up to this index.
   */
  readonly #waiting: Map<Session, number> = new Map()
  /** The index of the last log entry that has changed any network. */
  #changedIndex = 0
  /**
   * The last log index that this manager has reported to the leader. The nodes with a session on
   * this manager have applied all network changes up to this index. 0 if the leader has received no
   * report yet.
   */
  #reportedIndex = 0

  /**
   * Returns whether this manager must contact the leader immediately. It must do so if its nodes
   * have applied network changes that were not reported yet, or if a task cannot stop until the
   * leader confirms that all nodes have applied a network change. `index` is the last log index
   * that the local store has applied.
   */
  isUrgent(index: number): boolean {
    const news = Math.min(this.findSettled(index), this.#changedIndex)
    return this.#waiting.size > 0 || this.#reportedIndex < news
  }

  /** Records that the log entry at `index` has changed a network. */
  changed(index: number): void {
    this.#changedIndex = index
  }

  /**
   * Records that this manager has reported `index` to the leader. This means that all nodes with a
   * session on this manager have applied the network changes up to this log index. The value 0
   * means that the leader has no report, because the report got lost or there is a new leader.
   */
  reported(index: number): void {
    this.#reportedIndex = index
  }

  /** Records that the log entry at `index` has changed the network data of the session's node. */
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
   * Records that a task on the session's node is waiting to be stopped. It is stopped only when all
   * nodes of the cluster have applied the network changes up to the log index `index`.
   */
  wait(session: Session, index: number): void {
    this.#waiting.set(session, index)
  }

  forget(session: Session): void {
    this.#behind.delete(session)
    this.#waiting.delete(session)
  }

  /**
   * Returns the log index up to which all nodes with a session on this manager have applied their
   * network changes. `index` is the last log index that the local store has applied.
   */
  findSettled(index: number): number {
    let settled = index
    for (const { first } of this.#behind.values()) settled = Math.min(settled, first - 1)
    return settled
  }

  /**
   * Returns the sessions whose waiting tasks may stop now, because all nodes of the cluster have
   * applied the network changes up to the log index `index`. Each session is returned only once.
   */
  takeSettled(index: number): readonly Session[] {
    const done = [...this.#waiting]
      .filter(([, wanted]) => wanted <= index)
      .map(([session]) => session)
    for (const session of done) this.#waiting.delete(session)
    return done
  }
}
