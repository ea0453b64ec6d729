/**
 * Records the last durable log index of one disk for each Raft term. The simulator uses this to
 * check that a node acknowledges only durable entries (rule S7 in docs/simulator.md).
 *
 * Terms are tracked separately, because an acknowledgement applies only to its own term. On a slow
 * disk, one sync may cover both leader A's entries and leader B's entries that overwrite them. The
 * acknowledgement to A is still valid, as if there had been two syncs.
 */
import type { Persist } from '../../../manager/consensus/consensus-interface.ts'

export class LogEnds {
  #term: number
  #index: number
  /**
   * The index of the last durable log entry in each Raft term. Only the latest value per term is
   * kept.
   */
  readonly #ends = new Map<number, number>()

  /** `term` and `index` are the disk's initial term and last log index. */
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
   * Whether the disk has stored enough for the node to acknowledge log entry `index` in `term`. One
   * of these must be true:
   * - When the last write in `term` was synced, the log's last index was at least `index`.
   * - The log's last index is now at least `index`, and the stored term is at least `term`.
   */
  reached(term: number, index: number): boolean {
    const isNow = term <= this.#term && index <= this.#index
    return isNow || index <= (this.#ends.get(term) ?? Number.NEGATIVE_INFINITY)
  }
}
