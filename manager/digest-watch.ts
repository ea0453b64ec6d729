/**
 * DigestWatch responds when the managers' copies of the replicated state diverge. It asks all other
 * managers for the digest (hash) of their state at the same log index, and `digest-vote.ts` counts
 * the answers. If this manager's state differs from the majority's, its process exits. A leader
 * first tries to transfer leadership. The caller sends the requests and terminates the process.
 */
import type { Log } from '../lib/log.ts'
import type { Member } from '../proto/gen/types.ts'
import { DigestVote } from './digest-vote.ts'
import { NO_BYTES } from './raft/message.ts'

/**
 * How long a leader gets to transfer leadership after its state is found to be wrong, in
 * milliseconds. After that, its process exits.
 */
const HAND_OVER_MS = 2_000

export type DigestEffect =
  | { readonly kind: 'ask-digest'; readonly to: Member; readonly index: number }
  /**
   * The reply to another manager's request for this manager's state digest. The digest is empty if
   * it is unknown.
   */
  | { readonly kind: 'digest-answer'; readonly id: number; readonly digest: Uint8Array }
  /**
   * Tells this manager to transfer leadership, because its copy of the state differs from the
   * majority's.
   */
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
   * When this manager must exit because its state is wrong, in monotonic time. Undefined if no exit
   * is scheduled.
   */
  #endMs: number | undefined

  constructor(log: Log, findDigest: (index: number) => Uint8Array | undefined) {
    this.#log = log
    this.#findDigest = findDigest
  }

  /**
   * Asks all other managers for the digest (hash) of their state at log index `index`. Called when
   * another manager's digest differs from this one's. Does nothing if they were already asked about
   * this index.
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
   * Answers a request for this manager's state digest (hash). Another manager sends such a request
   * when it finds a state mismatch. The wrong state might be this manager's, so this manager also
   * asks all others for their digests.
   */
  asked(id: number, index: number, situation: DigestSituation): readonly DigestEffect[] {
    const digest = this.#findDigest(index) ?? NO_BYTES
    return [{ kind: 'digest-answer', id, digest }, ...this.suspect(index, situation)]
  }

  /**
   * Handles another manager's reply to a request for its state digest (hash). `digest` is undefined
   * if that manager did not respond or does not know its digest.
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
   * Returns the reason that this manager must exit now, or undefined if it can keep running. The
   * reason is returned only once.
   */
  takeEnd(nowMs: number): string | undefined {
    if (this.#endMs === undefined || nowMs < this.#endMs) return undefined
    this.#endMs = undefined
    return `the state of this manager differs from a majority's at index ${this.#vote?.index}: remove its directory raft/ and join again`
  }

  /**
   * Checks whether the digests (hashes) received so far show which manager has the wrong state. If
   * the wrong state is this manager's, schedules the process to exit.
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
