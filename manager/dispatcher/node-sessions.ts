/**
 * NodeSessions indexes this manager's sessions by node. A node normally has one session. If a node
 * opens a second session, there are two cases:
 * - Both sessions come from the same agent process. The old connection must have broken, so the old
 *   session is replaced immediately.
 * - They come from different processes. The new process might be running on a clone of the host,
 *   and a clone must not disrupt the original. The old session is therefore replaced only after the
 *   leader has accepted the new process's registration.
 *
 * `dispatcher.ts` closes replaced sessions, and `clone-detection.ts` detects clones.
 */
import type { Session } from './session.ts'

export class NodeSessions {
  /**
   * Each node's sessions, oldest first. A node has several sessions only if several agent processes
   * claim to be that node. When the leader accepts a session, all older sessions of the node are
   * closed.
   */
  #byNode = new Map<string, readonly Session[]>()

  /**
   * Adds a session whose agent has sent its opening message, `hello`. Returns the older sessions of
   * the same agent process, which the new session replaces.
   */
  greet(session: Session): readonly Session[] {
    const known = this.#listOf(session)
    this.#byNode.set(session.nodeId, [...known, session])
    return known.filter((older) => older.hello?.instance === session.hello?.instance)
  }

  /**
   * Records that the leader accepted a session's registration. Returns the node's older sessions,
   * which the accepted one replaces.
   */
  accept(session: Session): readonly Session[] {
    const known = this.#listOf(session)
    return known.slice(0, known.indexOf(session))
  }

  forget(session: Session): void {
    const left = this.#listOf(session).filter((other) => other !== session)
    if (left.length === 0) this.#byNode.delete(session.nodeId)
    else this.#byNode.set(session.nodeId, left)
  }

  /** Returns the node's active session, over which the node receives its tasks. */
  findRunning(nodeId: string): Session | undefined {
    return this.#byNode.get(nodeId)?.find((session) => session.phase === 'running')
  }

  #listOf({ nodeId }: Session): readonly Session[] {
    return this.#byNode.get(nodeId) ?? []
  }
}
