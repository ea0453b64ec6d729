/**
 * The store's change feed. Each subscriber has a queue. Every applied log entry that changes
 * objects is added to it, in order and exactly once. If the queue overflows or a snapshot replaces
 * the state, the subscriber gets a `reset` instead. The subscriber must then reread everything from
 * a current view, and the feed continues with later entries.
 */
import type { TableName, Tables } from './view.ts'

/** Describes how an applied log entry changed one object. */
export type StoreEvent<K extends TableName = TableName> = {
  [P in K]: { readonly table: P; readonly id: string } & (
    | { readonly kind: 'create'; readonly before: undefined; readonly after: Tables[P] }
    | { readonly kind: 'update'; readonly before: Tables[P]; readonly after: Tables[P] }
    | { readonly kind: 'remove'; readonly before: Tables[P]; readonly after: undefined }
  )
}[K]

export type Delivery =
  | {
      readonly kind: 'entry'
      readonly index: number
      readonly timeMs: number
      /**
       * The time at which the leader created the log entry, in milliseconds on its wall clock. It
       * is for display only.
       */
      readonly wallMs: number
      readonly events: readonly StoreEvent[]
    }
  /**
   * Signals that the subscriber missed changes, because its queue overflowed or the store's state
   * was replaced. The subscriber must reread the whole state from the store. The store already
   * contains all changes up to log index `index`.
   */
  | { readonly kind: 'reset'; readonly index: number }

export type SubscribeOptions = {
  /**
   * The maximum number of object changes that the queue can hold. Even a single large log entry can
   * overflow the queue. On overflow, the queued entries are replaced with a `reset`, which tells
   * the subscriber to reread the whole state.
   */
  readonly eventsMax: number
}

export interface Subscription {
  /**
   * Returns everything queued since the last call, oldest first: either log entries, or a reset
   * that tells the subscriber to reread the whole state.
   */
  drain(): readonly Delivery[]
  close(): void
}

export class WatchFeed {
  readonly #queues = new Set<Queue>()

  /**
   * Creates a queue for a new subscriber. The queue receives all log entries that are applied from
   * now on.
   */
  subscribe(options: SubscribeOptions): Subscription {
    const queue = new Queue(options)
    this.#queues.add(queue)
    return {
      drain: () => queue.drain(),
      close: () => {
        this.#queues.delete(queue)
      },
    }
  }

  publish(entry: Omit<Extract<Delivery, { readonly kind: 'entry' }>, 'kind'>): void {
    if (entry.events.length === 0) return
    for (const queue of this.#queues) queue.push({ kind: 'entry', ...entry })
  }

  /**
   * Tells all subscribers to reread the whole store. Called after the store is restored from a
   * snapshot. `index` is the log index of that snapshot.
   */
  reset(index: number): void {
    for (const queue of this.#queues) queue.push({ kind: 'reset', index })
  }
}

class Queue {
  readonly #options: SubscribeOptions
  /**
   * The log entries that the subscriber has not read yet. If the queue overflows, its contents are
   * replaced by a single `reset` item, which tells the subscriber to reread the whole state. New
   * entries are dropped until the subscriber has read that item.
   */
  #waiting: Delivery[] = []
  #events = 0

  constructor(options: SubscribeOptions) {
    this.#options = options
  }

  push(delivery: Delivery): void {
    const isReset = delivery.kind === 'reset' || this.#waiting[0]?.kind === 'reset'
    const events = delivery.kind === 'entry' ? delivery.events.length : 0
    if (isReset || this.#events + events > this.#options.eventsMax) {
      this.#waiting = [{ kind: 'reset', index: delivery.index }]
    } else {
      this.#waiting.push(delivery)
      this.#events += events
    }
  }

  drain(): readonly Delivery[] {
    const drained = this.#waiting
    this.#waiting = []
    this.#events = 0
    return drained
  }
}
