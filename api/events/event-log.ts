/**
 * EventLog keeps the swarm's latest events in memory for clients of `GET /events`. All managers
 * derive the events from the same Raft log, so they have the same events, IDs and order. A client
 * that loses its manager can therefore resume on another one.
 *
 * The oldest events are discarded to limit memory usage. There are no per-client queues, so a slow
 * client may miss events. It is then told about the gap.
 */
import type { View } from '../../manager/store/view.ts'
import type { Delivery } from '../../manager/store/watch.ts'
import type { Backend } from '../backend.ts'
import type { SwarmEvent } from './event.ts'
import { EventTranslator } from './event-translator.ts'
import { type CompactTaskEvent, expandTaskEvent, measureTaskEvent } from './task-events.ts'

/**
 * The memory limit of the event log, in bytes. docs/events.md says how many events fit.
 */
const EVENT_BYTES_MAX: number = 8 * 2 ** 20
/** The measured memory overhead of one event, excluding its strings, in bytes. */
const EVENT_BASE_BYTES = 450
/**
 * The number of event IDs reserved for each change to an object. The first ID is for the event
 * about the object. If the object is a task, the other IDs are for events about its container. A
 * volume or a scheduled job can have several events too, and takes more IDs if it needs them.
 */
const IDS_PER_CHANGE = 8

/**
 * The ID of an event. It has three parts:
 * - `epoch`: a number that increases when a user recreates the cluster
 * - `index`: the index of the Raft log entry that caused the event
 * - `position`: the event's position among the events of that entry
 */
export type EventId = {
  readonly epoch: number
  readonly index: number
  readonly position: number
}

export type LoggedEvent = SwarmEvent & { readonly eventId: EventId; readonly wallMs: number }

export type Read = {
  /**
   * The ID of the newest event that was discarded before the client could read it. Undefined if the
   * client missed nothing.
   */
  readonly gap: EventId | undefined
  readonly events: readonly LoggedEvent[]
  /** The sequence number at which the client's next read must start. */
  readonly next: number
}

export class EventLog {
  readonly #listeners = new Set<() => void>()
  readonly #stop: () => void
  readonly #translator = new EventTranslator()
  readonly #bytesMax: number
  /** The events in memory, by their sequence numbers. */
  readonly #events = new Map<number, StoredEvent>()
  #bytes = 0
  /**
   * The sequence number of the oldest event in memory. Events are numbered from 0. When this
   * manager catches up from a Raft snapshot, it misses events. It then skips one number to mark the
   * gap.
   */
  #first = 0
  #missing: EventId = { epoch: 0, index: 0, position: 0 }
  #epoch = 0

  constructor(backend: Pick<Backend, 'watch'>, bytesMax: number = EVENT_BYTES_MAX) {
    this.#bytesMax = bytesMax
    this.#stop = backend.watch((deliveries, view) => this.#follow(deliveries, view))
  }

  /**
   * The sequence number of the next event. A client that starts reading here gets only new events.
   */
  get end(): number {
    return this.#first + this.#events.size
  }

  /** The ID of the latest event. All future events have higher IDs. */
  get last(): EventId {
    const last = this.#events.get(this.end - 1)?.eventId
    return last ? { ...last, position: last.position + IDS_PER_CHANGE - 1 } : this.#missing
  }

  /**
   * The sequence number of the oldest event in memory. A client that starts there gets all events
   * that are still available.
   */
  get begin(): number {
    return this.#first
  }

  /**
   * Checks that all events after the event `after` are still in memory, for a client that
   * reconnects. If so, returns the sequence number of the oldest event in memory, and the caller
   * must skip the events up to `after`. Otherwise returns -1.
   */
  find(after: EventId): number {
    const isKnown = after.epoch >= this.#epoch && compareEventIds(after, this.#missing) >= 0
    return isKnown ? this.#first : -1
  }

  /**
   * Returns up to `countMax` events, starting with the event number `from`. The result is empty if
   * there are no such events yet.
   */
  read(from: number, countMax: number): Read {
    const begin = Math.max(from, this.#first)
    const events: LoggedEvent[] = []
    for (let at = begin; events.length < countMax; at++) {
      const kept = this.#events.get(at)
      if (kept === undefined) break
      events.push(kept.read())
    }
    return {
      gap: from < this.#first || from < 0 ? this.#missing : undefined,
      events,
      next: begin + events.length,
    }
  }

  listen(onNews: () => void): () => void {
    this.#listeners.add(onNews)
    return () => this.#listeners.delete(onNews)
  }

  close(): void {
    this.#stop()
    this.#listeners.clear()
  }

  #follow(deliveries: readonly Delivery[], view: View): void {
    for (const delivery of deliveries) {
      if (delivery.kind === 'entry') this.#take(delivery)
      else this.#reset(view)
    }
    for (const onNews of this.#listeners) onNews()
  }

  #take({ index, wallMs, events }: Extract<Delivery, { readonly kind: 'entry' }>): void {
    for (const event of events)
      if (event.table === 'clusters') this.#epoch = event.after?.epoch ?? this.#epoch
    const moment = { epoch: this.#epoch, index, wallMs }
    let position = 0
    for (const change of events) {
      const found = this.#translator.toEvents(change)
      for (const [at, news] of found.entries())
        this.#keep(new StoredEvent(news, moment, position + at + 1))
      position += Math.max(IDS_PER_CHANGE, found.length)
    }
  }

  #keep(event: StoredEvent): void {
    this.#bytes += event.bytes
    this.#events.set(this.end, event)
    while (this.#bytes > this.#bytesMax) {
      const gone = this.#events.get(this.#first)
      if (gone === undefined) return
      this.#events.delete(this.#first)
      this.#bytes -= gone.bytes
      this.#missing = gone.eventId
      this.#first++
    }
  }

  /**
   * Discards all stored events when this manager receives a Raft snapshot. The manager never sees
   * the log entries that the snapshot replaces, so it cannot report their events. Clients are told
   * about the gap.
   */
  #reset(view: View): void {
    const [cluster] = view.clusters.list()
    this.#epoch = cluster?.epoch ?? 0
    this.#missing = { epoch: this.#epoch, index: view.index + 1, position: 0 }
    this.#first = this.end + 1
    this.#events.clear()
    this.#bytes = 0
    this.#translator.reset(view)
  }
}

export function compareEventIds(left: EventId, right: EventId): number {
  return left.epoch - right.epoch || left.index - right.index || left.position - right.position
}

type EntryStamp = { readonly epoch: number; readonly index: number; readonly wallMs: number }

/** An event in memory. To save memory, the event is formatted only when a client reads it. */
class StoredEvent {
  /** The size of the event in memory, including its strings, in bytes. */
  readonly bytes: number
  readonly #stamp: EntryStamp
  readonly #position: number
  #source: SwarmEvent | CompactTaskEvent
  #formatted: LoggedEvent | undefined

  constructor(news: SwarmEvent | CompactTaskEvent, moment: EntryStamp, position: number) {
    this.bytes = measure(news)
    this.#stamp = moment
    this.#position = position
    this.#source = news
  }

  get eventId(): EventId {
    return { epoch: this.#stamp.epoch, index: this.#stamp.index, position: this.#position }
  }

  read(): LoggedEvent {
    if (this.#formatted !== undefined) return this.#formatted
    const event = this.#source.type === 'task-news' ? expandTaskEvent(this.#source) : this.#source
    this.#source = event
    this.#formatted = { ...event, eventId: this.eventId, wallMs: this.#stamp.wallMs }
    return this.#formatted
  }
}

function measure(news: SwarmEvent | CompactTaskEvent): number {
  let bytes = EVENT_BASE_BYTES
  const { labels } = news.type === 'task-news' ? news.origin : news
  for (const [name, value] of labels) bytes += name.length + value.length
  if (news.type === 'task-news') return bytes + measureTaskEvent(news)
  for (const name in news.attributes) bytes += news.attributes[name]?.length ?? 0
  return bytes
}
