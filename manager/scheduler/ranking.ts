/**
 * A Ranking chooses the node for each task in a group of identical tasks. This file handles tasks
 * without spread preferences or affinities, and `branches.ts` handles the others.
 *
 * Nodes are taken from the pool, a cached priority queue of all suitable nodes. Some nodes must
 * rank lower for this group, for example because they already run tasks of the same service. These
 * nodes are taken out of the pool until the group is done. They are used only when no other node is
 * left.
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
   * Must be called after the last task has been placed. Restores the scheduler's shared priority
   * queue of nodes, which this object modifies while it places tasks.
   */
  close(): void
}

export class PoolRanking implements Ranking {
  readonly #candidates: Candidates
  /**
   * The nodes that are a last resort for this service, for example because they already run its
   * tasks. These nodes are temporarily removed from the scheduler's shared priority queue.
   */
  readonly #apart: NodeInfo[]
  /**
   * The usable nodes among those that were set aside as a last resort, best first. This heap is
   * built only when all preferred nodes are used up.
   */
  #heap: Heap<NodeInfo> | undefined
  /**
   * The node that most recently received a task. The node is re-ranked only when another task needs
   * a node. This saves work, because there is often no further task.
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
