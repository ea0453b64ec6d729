/**
 * Tracks how much of a node's Raft log is on disk. The simulator uses this to check that the node
 * acknowledges only durable entries (rule S7 in docs/contributing/invariants.md).
 *
 * Each Raft term is tracked separately. On a slow disk, one sync can cover both leader A's entries
 * and leader B's entries that overwrite them. The node acknowledges A's entries after that sync.
 * This is valid, although those entries are gone by then.
 */
import type { Persist } from '../../../manager/consensus/consensus-interface.ts'

export class LogEnds {
  #term: number
  #index: number
  /** The last durable log index for each Raft term. */
  readonly #ends = new Map<number, number>()

  /**
   * `term` and `index` are the Raft term and the last log index that are already stored on the
   * disk.
   */
  constructor(term: number, index: number) {
    this.#term = term
    this.#index = index
    this.#ends.set(term, index)
  }

  /** Records a synced write. Calls must be made in write order. */
  persisted({
    hardState,
    entries,
    snapshot,
  }: Pick<Persist, 'hardState' | 'entries' | 'snapshot'>): void {
    this.#term = hardState?.term ?? this.#term
    this.#index = entries.at(-1)?.index ?? snapshot?.index ?? this.#index
    this.#ends.set(this.#term, this.#index)
  }

  /**
   * Whether the node is allowed to acknowledge log index `index` to the leader of `term`. The entry
   * must have reached the disk. It still counts if the leader of a later term has overwritten it
   * since.
   */
  reached(term: number, index: number): boolean {
    const isNow = term <= this.#term && index <= this.#index
    return isNow || index <= (this.#ends.get(term) ?? Number.NEGATIVE_INFINITY)
  }
}
