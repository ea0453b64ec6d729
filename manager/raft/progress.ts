/**
 * The leader's information about the log of another member (a peer). This file contains the
 * transitions between the three replication states, and the flow control for append messages.
 * `replication.ts` decides which entries are sent and handles the responses.
 *
 *             rejection, unreachable            snapshot needed
 *        ┌──────────────────────────── replicate ────────────┐
 *        v         ack ───────────────────^                  v
 *      probe ───────────────────── snapshot needed ──────> snapshot
 *        ^───────── caught up, snapshot finished or failed ──┘
 *
 * - probe: the leader does not know yet where the peer's log ends. It sends one append message at a
 *   time.
 * - replicate: the leader sends append messages without waiting for responses, up to a limit.
 * - snapshot: the leader sends nothing until the peer has the snapshot or the transfer has failed.
 */
import { assert } from '../../lib/assert.ts'
import type { ProgressView } from './trace.ts'

export type Progress = {
  state: 'probe' | 'replicate' | 'snapshot'
  /**
   * The highest index up to which the peer's log is known to match the leader's log. Invariant:
   * match < next.
   */
  match: number
  /**
   * The index of the next entry to send. In state `replicate`, the entries between `match` and
   * `next` are in flight.
   */
  next: number
  /**
   * The highest commit index sent to the peer. When the leader has to resend entries (by lowering
   * `next`), the peer has probably missed the commit index too. This value is then lowered as well,
   * so that the commit index is resent.
   */
  sentCommit: number
  /** The index of the snapshot that is being sent. 0 if the state is not `snapshot`. */
  pendingSnapshot: number
  /** Whether the peer has sent any message since the leader's last quorum check. */
  recentActive: boolean
  /**
   * Whether the leader must wait for a response before sending the next append message. In state
   * `probe`, it waits after every message. In state `replicate`, it waits when the in-flight limit
   * is reached.
   */
  flowPaused: boolean
  /** The append messages that were sent in state `replicate` and have not been acknowledged yet. */
  inflights: Inflights
  isLearner: boolean
}

/** The limits on append messages in flight to one peer. */
export type Window = { readonly messagesMax: number; readonly bytesMax: number }

/**
 * Creates the leader's progress record for a peer whose log is unknown. `next` is a first guess at
 * the index of the next entry that the peer needs.
 */
export function newProgress(next: number, isLearner: boolean, window: Window): Progress {
  return {
    state: 'probe',
    match: 0,
    next,
    sentCommit: 0,
    pendingSnapshot: 0,
    recentActive: false,
    flowPaused: false,
    inflights: new Inflights(window),
    isLearner,
  }
}

/**
 * Switches the peer to the `probe` state. Replication continues after the last entry known to match
 * the peer's log, or after the snapshot if one was sent.
 */
export function becomeProbe(progress: Progress): void {
  const next = Math.max(progress.match, progress.pendingSnapshot) + 1
  resetState(progress, 'probe')
  progress.next = next
  progress.sentCommit = Math.min(progress.sentCommit, next - 1)
}

export function becomeReplicate(progress: Progress): void {
  resetState(progress, 'replicate')
  progress.next = progress.match + 1
}

export function becomeSnapshot(progress: Progress, index: number): void {
  resetState(progress, 'snapshot')
  progress.pendingSnapshot = index
  progress.next = index + 1
  progress.sentCommit = index
}

/** Records that an append message with `count` entries and `bytes` bytes of data was sent. */
export function sentEntries(progress: Progress, count: number, bytes: number): void {
  assert(progress.state !== 'snapshot', 'an append to a peer that waits for a snapshot')
  if (progress.state === 'probe') {
    if (count > 0) progress.flowPaused = true
    return
  }
  if (count > 0) {
    progress.next += count
    progress.inflights.add(progress.next - 1, bytes)
  }
  progress.flowPaused = progress.inflights.isFull()
}

/** Returns whether the peer would learn anything new from a message with this commit index. */
export function canRaiseCommit(progress: Progress, commit: number): boolean {
  return commit > progress.sentCommit && progress.sentCommit < progress.next - 1
}

/**
 * Records that the peer has acknowledged all entries up to `index`. Returns false if this was
 * already known.
 */
export function acknowledge(progress: Progress, index: number): boolean {
  if (index <= progress.match) return false
  progress.match = index
  progress.next = Math.max(progress.next, index + 1)
  progress.flowPaused = false
  return true
}

/**
 * Lowers `next` after the peer rejects an append message. `rejected` is the index that did not
 * match, and `hint` is the last index that may match. Returns false if the rejection is stale. It
 * is stale if the peer has since acknowledged that index, or if a newer message is in flight.
 */
export function decrease(progress: Progress, rejected: number, hint: number): boolean {
  if (progress.state === 'replicate') {
    if (rejected <= progress.match) return false
    progress.next = progress.match + 1
  } else {
    if (progress.next - 1 !== rejected) return false
    progress.next = Math.max(Math.min(rejected, hint + 1), progress.match + 1)
    progress.flowPaused = false
  }
  // The peer rejected the append, so it probably ignored the commit index in that message too.
  // Lower `sentCommit`, so that the leader sends the commit index again.
  progress.sentCommit = Math.min(progress.sentCommit, progress.next - 1)
  return true
}

export function isPaused(progress: Progress): boolean {
  return progress.state === 'snapshot' || progress.flowPaused
}

/** Returns a copy of the progress for trace events and status reports. */
export function viewProgress(progress: Progress): ProgressView {
  return {
    state: progress.state,
    match: progress.match,
    next: progress.next,
    isLearner: progress.isLearner,
    isPaused: isPaused(progress),
    recentActive: progress.recentActive,
    pendingSnapshot: progress.pendingSnapshot,
    inflightCount: progress.inflights.count(),
    inflightFull: progress.inflights.isFull(),
  }
}

function resetState(progress: Progress, state: Progress['state']): void {
  progress.state = state
  progress.flowPaused = false
  progress.pendingSnapshot = 0
  progress.inflights.clear()
}

/**
 * The append messages in flight to one peer, oldest first. Each is recorded as the index of its
 * last entry and the size of its data.
 */
export class Inflights {
  readonly #window: Window
  /**
   * A queue of sent messages. Those from position `#head` on are still in flight. Earlier ones have
   * been acknowledged, and are removed in batches because that is faster.
   */
  #appends: { readonly index: number; readonly bytes: number }[] = []
  #head = 0
  #bytes = 0

  constructor(window: Window) {
    this.#window = window
  }

  count(): number {
    return this.#appends.length - this.#head
  }

  isFull(): boolean {
    return this.count() >= this.#window.messagesMax || this.#bytes >= this.#window.bytesMax
  }

  /**
   * Records an append message as in flight. `index` is the index of its last entry. Messages must
   * be added in index order.
   */
  add(index: number, bytes: number): void {
    assert(!this.isFull(), 'an append is added to a full window', { index })
    this.#appends.push({ index, bytes })
    this.#bytes += bytes
  }

  /**
   * Frees the in-flight messages that the peer has acknowledged: those whose last entry is at or
   * before `index`.
   */
  freeTo(index: number): void {
    for (let append = this.#appends[this.#head]; append !== undefined;) {
      if (append.index > index) break
      this.#bytes -= append.bytes
      this.#head++
      append = this.#appends[this.#head]
    }
    if (this.#head * 2 >= this.#appends.length) {
      this.#appends = this.#appends.slice(this.#head)
      this.#head = 0
    }
  }

  clear(): void {
    this.#appends = []
    this.#head = 0
    this.#bytes = 0
  }
}
