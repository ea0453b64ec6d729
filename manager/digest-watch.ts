/**
 * DigestWatch reacts when the managers' copies of the replicated state diverge. The local manager
 * asks all others for the digest (hash) of their state at the same log index, and `digest-vote.ts`
 * counts the answers. If the local state differs from the majority's, the local manager must exit.
 * A leader tries to transfer leadership before it exits.
 *
 * DigestWatch only decides. Its caller sends the requests and ends the process.
 */
import type { Log } from '../lib/log.ts'
import type { Member } from '../proto/gen/types.ts'
import { DigestVote } from './digest-vote.ts'
import { NO_BYTES } from './raft/message.ts'

/**
 * A leader gets this many milliseconds to transfer leadership before it exits. It exits at a
 * shutdown, or if its copy of the replicated state differs from the majority's.
 */
export const HAND_OVER_MS = 2_000

export type DigestEffect =
  | { readonly kind: 'ask-digest'; readonly to: Member; readonly index: number }
  /**
   * Sends the digest (hash) of this manager's state to a manager that asked for it. The digest is
   * empty if this manager has none for the requested log index.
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
   * The monotonic time at which this manager must exit, because its state differs from the
   * majority's. Undefined if no exit is scheduled.
   */
  #exitMs: number | undefined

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
    return [...asks, ...this.#checkVerdict(situation)]
  }

  /**
   * Answers a request for the digest (hash) of this manager's state. A manager sends such a request
   * only after it finds a mismatch. This manager therefore also compares its own digest with the
   * others'.
   */
  handleRequest(id: number, index: number, situation: DigestSituation): readonly DigestEffect[] {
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
    return this.#checkVerdict(situation)
  }

  /**
   * Returns the reason that this manager must exit now, or undefined if it can keep running. The
   * reason is returned only once.
   */
  takeExitReason(nowMs: number): string | undefined {
    if (this.#exitMs === undefined || nowMs < this.#exitMs) return undefined
    this.#exitMs = undefined
    return `the state of this manager differs from a majority's at index ${this.#vote?.index}: remove its directory raft/ and join again`
  }

  /**
   * Compares this manager's state digest (hash) with those from the other managers. If a majority
   * shares a different digest, schedules the process to exit.
   */
  #checkVerdict({ isRaftLeader, nowMs }: DigestSituation): readonly DigestEffect[] {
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
        this.#exitMs = nowMs + (isRaftLeader ? HAND_OVER_MS : 0)
        this.#log.error({ index }, 'the state of this manager is wrong, so it stops')
        return isRaftLeader ? [{ kind: 'hand-over' }] : []
      default:
        return verdict satisfies never
    }
  }
}
