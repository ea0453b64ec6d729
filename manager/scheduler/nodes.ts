/**
 * The class `Nodes` holds the scheduler's list of all nodes, sorted by id. It also logs each change
 * to a node or to its resource usage. The log serves the pools (`pool.ts`), which are cached lists
 * of suitable nodes. Each pool remembers how far it has read the log, and catches up when it is
 * next used.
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
   * The log of changes to nodes, oldest first. Each item is the position of the changed node in
   * `#ordered`. The log starts at change number `#logStart`, and earlier changes have been
   * discarded.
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

  /** Records a change to the node's object or resource usage. */
  touch(info: NodeInfo): void {
    if (info.isGone || !this.#isOrdered) return
    // Discard the change log once it is much longer than the list of nodes, because rechecking
    // every node is then faster than replaying the log.
    if (this.#log.length > 2 * this.#ordered.length + LOG_MIN) this.#forgetLog()
    this.#log.push(info.ordinal)
  }

  /**
   * Returns the positions in `list()` of the nodes that have changed, possibly with duplicates.
   * `version` is an earlier value of `this.version`, and only later changes are included. Call
   * `hasLogSince` first, because old changes are discarded.
   */
  *touchedSince(version: number): Generator<number, undefined> {
    for (let at = version - this.#logStart; at < this.#log.length; at++) yield this.#log[at] ?? 0
  }

  /**
   * Returns whether all changes to nodes since `version` are still on record. `version` is an
   * earlier value of the change counter `this.version`.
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
