/**
 * A Ranking chooses the node for each task in a group of identical tasks. This file handles tasks
 * without spread preferences or affinities, and `spread-tree.ts` handles the others.
 *
 * Each task gets the first node in a priority queue that several services share. Some nodes must
 * rank lower for this group, for example because they already run tasks of the same service. These
 * nodes move to a separate list until the group is done. That list is used only when the queue is
 * empty.
 */
import { assert } from '../../lib/assert.ts'
import type { Candidates } from './candidates.ts'
import { Heap } from './heap.ts'
import type { NodeInfo } from './node-info.ts'

export interface Ranking {
  /** Returns the node for the next task, or undefined if no node can be used. */
  next(): NodeInfo | undefined
  /**
   * Updates the ranking of the nodes after a task was assigned to the node that `next` returned.
   */
  placed(info: NodeInfo): void
  /**
   * A Ranking temporarily removes nodes from a priority queue that several services share. This
   * method puts them back. Call it when you stop placing tasks.
   */
  close(): void
}

export class PoolRanking implements Ranking {
  readonly #candidates: Candidates
  /**
   * The nodes that get a task only as a last resort, such as nodes that already run this service.
   * They are temporarily removed from the main priority queue.
   */
  readonly #apart: NodeInfo[]
  /**
   * The last-resort nodes (`#apart`) that can still take a task, best first. This heap is built
   * only when no other node can take a task.
   */
  #heap: Heap<NodeInfo> | undefined
  /**
   * The node that got the previous task. Updating its position in the priority queue is deferred
   * until the next task, because often there is none.
   */
  #last: NodeInfo | undefined

  constructor(candidates: Candidates) {
    this.#candidates = candidates
    this.#apart = candidates.listRankedApart()
    candidates.pool.dequeueAll(this.#apart)
  }

  next(): NodeInfo | undefined {
    this.#rerankLast()
    return this.#candidates.pool.first() ?? this.#heapOfApart().peek()
  }

  placed(info: NodeInfo): void {
    assert(this.#last === undefined, 'a node is asked for before each task')
    this.#last = info
  }

  close(): void {
    const { pool } = this.#candidates
    pool.enqueueAll(this.#apart)
    if (this.#last !== undefined) pool.enqueue(this.#last.ordinal)
    pool.skipChanges()
  }

  #rerankLast(): void {
    const info = this.#last
    if (info === undefined) return
    this.#last = undefined
    const { pool } = this.#candidates
    const isFromHeap = this.#heap?.peek() === info
    if (isFromHeap) this.#heap?.pop()
    pool.check(info)
    if (!isFromHeap && !this.#candidates.isRankedApart(info)) {
      pool.enqueue(info.ordinal)
      return
    }
    if (!isFromHeap) {
      pool.dequeueAll([info])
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
