/**
 * DigestWatch acts when the managers' copies of the replicated state differ. Digests are hashes of
 * these copies. DigestWatch asks all other managers for the digest of their state at the same log
 * index, and `digest-vote.ts` counts the answers. If the state of this manager differs from that of
 * a majority, its process ends. If it is the leader, it first tries to hand over the leadership.
 * The caller of this class sends the requests and ends the process.
 */
import type { Log } from '../lib/log.ts'
import type { Member } from '../proto/gen/types.ts'
import { DigestVote } from './digest-vote.ts'
import { NO_BYTES } from './raft/message.ts'

/**
 * How long a leader continues to run after its copy of the cluster's state was found to be wrong,
 * in milliseconds. In this time, it hands over the leadership. Then its process ends.
 */
const HAND_OVER_MS = 2_000

export type DigestEffect =
  | { readonly kind: 'ask-digest'; readonly to: Member; readonly index: number }
  /**
   * The answer to another manager that has asked for the digest of this manager's copy of the
   * cluster's state. The digest is empty if this manager does not know it.
   */
  | { readonly kind: 'digest-answer'; readonly id: number; readonly digest: Uint8Array }
  /** Requests that this manager hands over the leadership, because its state is wrong. */
  | { readonly kind: 'hand-over' }

export type DigestSituation = {
  readonly raftId: number
  readonly members: readonly Member[]
  readonly isRaftLeader: boolean
  /** The monotonic time, in milliseconds. */
  readonly nowMs: number
}

export class DigestWatch {
  readonly #log: Log
  /**
   * Returns the digest of this manager's state at a log index. Returns undefined if the digest is
   * not known.
   */
  readonly #findDigest: (index: number) => Uint8Array | undefined
  #vote: DigestVote | undefined
  /**
   * The monotonic time at which this manager's process must end, because its state is wrong.
   * Undefined if it need not end.
   */
  #endMs: number | undefined

  constructor(log: Log, findDigest: (index: number) => Uint8Array | undefined) {
    this.#log = log
    this.#findDigest = findDigest
  }

  /**
   * Asks all managers for the digests of their states at the log index `index`, after a mismatch
   * between this manager and another one. Does nothing if they were already asked for this index.
   */
  suspect(index: number, situation: DigestSituation): readonly DigestEffect[] {
    const own = this.#findDigest(index)
    if (own === undefined || this.#vote?.index === index) return []
    this.#log.error({ index }, 'state differs from that of another manager, asking all managers')
    const others = situation.members.filter((member) => member.raftId !== situation.raftId)
    this.#vote = new DigestVote(
      index,
      own,
      others.map((member) => member.raftId),
    )
    const asks = others.map((to) => ({ kind: 'ask-digest', to, index }) as const)
    return [...asks, ...this.#judge(situation)]
  }

  /**
   * Handles a request from another manager, which has found that the digests of two managers
   * differ. Returns the digest of this manager's state, and also asks all other managers for their
   * digests.
   */
  asked(id: number, index: number, situation: DigestSituation): readonly DigestEffect[] {
    const digest = this.#findDigest(index) ?? NO_BYTES
    return [{ kind: 'digest-answer', id, digest }, ...this.suspect(index, situation)]
  }

  /**
   * Processes the digest (hash) of another manager's state, which this manager has requested.
   * `digest` is undefined if the other manager did not answer or does not know its digest.
   */
  answer(
    from: { readonly raftId: number; readonly index: number },
    digest: Uint8Array | undefined,
    situation: DigestSituation,
  ): readonly DigestEffect[] {
    const vote = this.#vote
    vote?.answer(from.raftId, from.index === vote.index ? digest : undefined)
    return this.#judge(situation)
  }

  /**
   * Returns the reason why this manager's process must end now. Returns undefined if it need not
   * end, or if the reason has already been returned.
   */
  takeEnd(nowMs: number): string | undefined {
    if (this.#endMs === undefined || nowMs < this.#endMs) return undefined
    this.#endMs = undefined
    return `the state of this manager differs from a majority's at index ${this.#vote?.index}: remove its directory raft/ and join again`
  }

  /**
   * Checks whether the received digests (hashes) already show which manager has a wrong state. If
   * it is this manager, its process must end.
   */
  #judge({ isRaftLeader, nowMs }: DigestSituation): readonly DigestEffect[] {
    const verdict = this.#vote?.verdict()
    if (this.#vote === undefined || verdict === undefined) return []
    const { index } = this.#vote
    switch (verdict) {
      case 'right':
        this.#log.error({ index }, 'the state of another manager is wrong')
        return []
      case 'undecided':
        this.#log.error({ index }, 'the states of managers differ, and no state has a majority')
        return []
      case 'wrong':
        this.#endMs = nowMs + (isRaftLeader ? HAND_OVER_MS : 0)
        this.#log.error({ index }, 'the state of this manager is wrong, so it stops')
        return isRaftLeader ? [{ kind: 'hand-over' }] : []
      default:
        return verdict satisfies never
    }
  }
}
