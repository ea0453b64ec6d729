/**
 * DigestVote decides which manager's copy of the replicated state is wrong after two copies are
 * found to differ. It compares the digests (hashes) of all managers' states at the same log index.
 * A manager whose digest differs from the majority's must stop. Without a majority, there is no way
 * to tell which state is right. `digest-watch.ts` acts on the result.
 */

export type DigestVerdict =
  /** This manager's state differs from the state that a majority of the managers share. */
  | 'wrong'
  /** The states differ, but this manager's state is the same as the majority's. */
  | 'right'
  | 'undecided'

export class DigestVote {
  readonly index: number
  #own: string
  #memberCount: number
  /** The Raft IDs of the members that have not reported their state digest yet. */
  #waiting: Set<number>
  #counts = new Map<string, number>()

  constructor(index: number, own: Uint8Array, others: readonly number[]) {
    this.index = index
    this.#own = textOf(own)
    this.#memberCount = others.length + 1
    this.#waiting = new Set(others)
    this.#count(this.#own)
  }

  /**
   * Records the digest (hash) of another manager's state, in order to find the state that the
   * majority shares. `digest` is undefined or empty if that manager could not provide one.
   */
  answer(raftId: number, digest: Uint8Array | undefined): void {
    if (!this.#waiting.delete(raftId) || digest === undefined || digest.length === 0) return
    this.#count(textOf(digest))
  }

  /**
   * Returns whether this manager's state hash matches the majority's, or undefined while more
   * answers are needed.
   */
  verdict(): DigestVerdict | undefined {
    for (const [digest, count] of this.#counts)
      if (count * 2 > this.#memberCount) return digest === this.#own ? 'right' : 'wrong'
    return this.#waiting.size === 0 ? 'undecided' : undefined
  }

  #count(digest: string): void {
    this.#counts.set(digest, (this.#counts.get(digest) ?? 0) + 1)
  }
}

function textOf(digest: Uint8Array): string {
  return [...digest].map((byte) => byte.toString(16).padStart(2, '0')).join('')
}
