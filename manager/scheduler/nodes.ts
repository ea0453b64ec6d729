/**
 * The class `Nodes` holds the scheduler's list of all nodes, sorted by id. It also keeps a history
 * of which nodes have changed, including changes in resource usage. The caches in `pool.ts` list
 * the nodes that can run a task. They use this history to recheck only the changed nodes.
 */
import type { Node } from '../../proto/gen/objects.ts'
import { type NodeInfo, newNodeInfo } from './node-info.ts'

export class Nodes {
  readonly #byId: Map<string, NodeInfo> = new Map()
  /**
   * The nodes, sorted by id. Valid only while `#isOrdered` is true. Each node's `ordinal` is then
   * its position in this list.
   */
  #ordered: readonly NodeInfo[] = []
  #isOrdered = true
  /**
   * Incremented whenever node positions in the sorted list change, which invalidates all data that
   * refers to the old positions.
   */
  #generation = 0
  /**
   * The history of changes to nodes, oldest first. Each item identifies a changed node by its index
   * in the sorted node list. `#logStart` counts the discarded older items.
   */
  #log: number[] = []
  #logStart = 0

  get size(): number {
    return this.#byId.size
  }

  /**
   * A counter that grows with every change to a node. A cache can save the current value, and later
   * pass it to `touchedSince` to learn which nodes have changed.
   */
  get version(): number {
    return this.#logStart + this.#log.length
  }

  get generation(): number {
    return this.#generation
  }

  get(id: string): NodeInfo | undefined {
    return this.#byId.get(id)
  }

  add(node: Node): NodeInfo {
    const info = newNodeInfo(node)
    this.#byId.set(node.id, info)
    this.#isOrdered = false
    this.#forgetLog()
    return info
  }

  remove(info: NodeInfo): void {
    info.isGone = true
    info.ordinal = -1
    this.#byId.delete(info.node.id)
    this.#isOrdered = false
    this.#forgetLog()
  }

  list(): readonly NodeInfo[] {
    if (!this.#isOrdered) this.#order()
    return this.#ordered
  }

  /** Marks a node as changed, so that the scheduler's caches recheck it. */
  touch(info: NodeInfo): void {
    if (info.isGone || !this.#isOrdered) return
    // Discard the change log once it is much longer than the list of nodes, because rechecking
    // every node is then faster than replaying the log.
    if (this.#log.length > 2 * this.#ordered.length + LOG_MIN) this.#forgetLog()
    this.#log.push(info.ordinal)
  }

  /**
   * Yields the nodes that have changed since the change counter had the value `version`. Each node
   * is given as its index in `list()`, and can appear more than once. Call this only if
   * `hasLogSince(version)` returns true.
   */
  *touchedSince(version: number): Generator<number, undefined> {
    for (let at = version - this.#logStart; at < this.#log.length; at++) yield this.#log[at] ?? 0
  }

  /**
   * Returns whether the log of node changes still reaches back to `version`, an earlier value of
   * the change counter.
   */
  hasLogSince(version: number): boolean {
    return version >= this.#logStart
  }

  #order(): void {
    const infos = [...this.#byId.values()].sort((a, b) => (a.node.id < b.node.id ? -1 : 1))
    infos.forEach((info, ordinal) => {
      info.ordinal = ordinal
    })
    this.#ordered = infos
    this.#isOrdered = true
    this.#generation += 1
  }

  #forgetLog(): void {
    this.#logStart += this.#log.length + 1
    this.#log = []
  }
}

const LOG_MIN = 1_024
