/**
 * MessageCoalescer drops Raft messages that a later message makes redundant. After each commit,
 * Raft sends every follower an empty append message with the new commit index. Under continuous
 * writes, the next append message follows a moment later and carries the same commit index.
 *
 * Each empty append message is therefore delayed for up to 5 ms. If another append message for the
 * same member arrives in that time, the empty one is dropped. This is safe, because later append
 * messages and heartbeats contain the commit index too. etcd's raft does not delay these messages.
 */
import type { Message } from '../raft/message.ts'

/**
 * An append message without entries is held back for at most this many milliseconds, in case a
 * later message makes it redundant.
 */
const HOLD_MS = 5

/**
 * An append message that is being held back. It has no entries and only announces a new commit
 * index. `sinceMs` is the time at which the delay began. Replacing the message with a newer one
 * does not restart the delay.
 */
type Held = { readonly message: Message; readonly sinceMs: number }

export class MessageCoalescer {
  #held = new Map<number, Held>()

  add(messages: readonly Message[], nowMs: number): readonly Message[] {
    const out: Message[] = []
    for (const message of messages) {
      const held = this.#held.get(message.to)
      const isReplaced = held !== undefined && isCovered(held.message, message)
      if (held !== undefined && !isReplaced) out.push(held.message)
      this.#held.delete(message.to)
      const sinceMs = isReplaced ? held.sinceMs : nowMs
      if (isOnlyCommit(message)) this.#held.set(message.to, { message, sinceMs })
      else out.push(message)
    }
    return out
  }

  /**
   * Returns the time until the next delayed message is due, in milliseconds, or undefined if there
   * is none.
   */
  waitMs(nowMs: number): number | undefined {
    let first: number | undefined
    for (const { sinceMs } of this.#held.values())
      if (first === undefined || sinceMs < first) first = sinceMs
    return first === undefined ? undefined : Math.max(0, first + HOLD_MS - nowMs)
  }

  takeDue(nowMs: number): readonly Message[] {
    const due = [...this.#held].filter(([, { sinceMs }]) => sinceMs + HOLD_MS <= nowMs)
    for (const [to] of due) this.#held.delete(to)
    return due.map(([, { message }]) => message)
  }

  flush(): readonly Message[] {
    return this.takeDue(Number.POSITIVE_INFINITY)
  }
}

function isOnlyCommit(message: Message): boolean {
  return message.type === 'append' && message.entries.length === 0
}

/**
 * Returns whether the later message makes the earlier one redundant.
 *
 * The earlier message can be dropped even if it is a probe, with which the leader finds where a
 * follower's log matches its own. Until the follower answers, every later append message repeats
 * that probe.
 */
function isCovered(earlier: Message, later: Message): boolean {
  return (
    later.type === 'append' &&
    later.term === earlier.term &&
    later.index >= earlier.index &&
    later.commit >= earlier.commit
  )
}
