/**
 * A Ranking chooses the node for each task in a group of identical tasks, and reorders the nodes
 * after each placement. Without spread preferences, it takes nodes from the pool, the cached
 * priority queue of all suitable nodes.
 *
 * Some nodes must rank lower for this group, for example because they already run tasks of the same
 * service. They are temporarily moved to a separate heap, which is used only when the pool is
 * empty.
 */
import { assert } from '../../lib/assert.ts'
import type { Candidates } from './candidates.ts'
import { Heap } from './heap.ts'
import type { NodeInfo } from './node-info.ts'

export interface Ranking {
  /** Returns the node for the next task, or undefined if no node can be used. */
  next(): NodeInfo | undefined
  /** Updates the order after a task was assigned to the node that `next` returned. */
  placed(info: NodeInfo): void
  /**
   * Must be called after the last task in a group of identical tasks has been placed. Restores the
   * priority queue of nodes that all groups share. It puts back the nodes that were set aside for
   * this group, and reorders those that received tasks.
   */
  close(): void
}

export class PoolRanking implements Ranking {
  readonly #candidates: Candidates
  /**
   * Nodes that rank lower for this group of tasks, for example because they already run tasks of
   * the service. Until this ranking is closed, these nodes are kept out of the priority queue that
   * all groups share.
   */
  readonly #apart: NodeInfo[]
  /**
   * The usable nodes from `#apart`, best first. This heap is built only when the shared priority
   * queue of nodes runs empty.
   */
  #heap: Heap<NodeInfo> | undefined
  /**
   * The node that received the last task. It is re-ranked lazily, when the next node is requested,
   * because there is often no next task.
   */
  #last: NodeInfo | undefined

  constructor(candidates: Candidates) {
    this.#candidates = candidates
    this.#apart = candidates.listApart()
    candidates.pool.unseat(this.#apart)
  }

  next(): NodeInfo | undefined {
    this.#takeOver()
    return this.#candidates.pool.first() ?? this.#heapOfApart().peek()
  }

  placed(info: NodeInfo): void {
    assert(this.#last === undefined, 'a node is asked for before each task')
    this.#last = info
  }

  close(): void {
    const { pool } = this.#candidates
    pool.seatAll(this.#apart)
    if (this.#last !== undefined) pool.seat(this.#last.ordinal)
    pool.skipChanges()
  }

  #takeOver(): void {
    const info = this.#last
    if (info === undefined) return
    this.#last = undefined
    const { pool } = this.#candidates
    const isFromHeap = this.#heap?.peek() === info
    if (isFromHeap) this.#heap?.pop()
    pool.judge(info)
    if (!isFromHeap && !this.#candidates.isApart(info)) {
      pool.seat(info.ordinal)
      return
    }
    if (!isFromHeap) {
      pool.unseat([info])
      this.#apart.push(info)
    }
    if (this.#candidates.isUsable(info)) this.#heap?.push(info)
  }

  #heapOfApart(): Heap<NodeInfo> {
    this.#heap ??= new Heap(
      (a, b) => this.#candidates.isBefore(a, b),
      this.#apart.filter((info) => this.#candidates.isUsable(info)),
    )
    return this.#heap
  }
}
