/**
 * NodeCounts holds a count per node, such as how many of a service's tasks run there. It stores the
 * first node's count inline, and creates a Map only for a second node. In clusters with many
 * services, most services have tasks on only one node. A Map for each service would take up most of
 * the scheduler's memory.
 */
import { assert } from '../../lib/assert.ts'
import { adjust, type NodeInfo } from './node-info.ts'

export class NodeCounts {
  /**
   * To save memory, the first node is stored here, and its task count in `#count`. The map `#all`
   * replaces these two fields when a second node is added.
   */
  #node: NodeInfo | undefined
  #count = 0
  /**
   * The number of tasks on each node. To save memory, this map is undefined until a second node is
   * added. Until then, `#node` and `#count` hold the only entry.
   */
  #all: Map<NodeInfo, number> | undefined

  get isEmpty(): boolean {
    return this.#all === undefined ? this.#node === undefined : this.#all.size === 0
  }

  get(info: NodeInfo): number {
    if (this.#all !== undefined) return this.#all.get(info) ?? 0
    return this.#node === info ? this.#count : 0
  }

  nodes(): Iterable<NodeInfo> {
    if (this.#all !== undefined) return this.#all.keys()
    return this.#node === undefined ? NO_NODES : [this.#node]
  }

  adjust(info: NodeInfo, by: number): void {
    if (this.#all === undefined && (this.#node ?? info) === info) {
      this.#count += by
      assert(this.#count >= 0, 'a count is never below zero', { count: this.#count })
      this.#node = this.#count === 0 ? undefined : info
      return
    }
    if (this.#all === undefined) {
      this.#all = new Map()
      if (this.#node !== undefined) this.#all.set(this.#node, this.#count)
    }
    adjust(this.#all, info, by)
  }
}

const NO_NODES: readonly NodeInfo[] = []
