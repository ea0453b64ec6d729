/**
 * Checks the event streams that users receive from managers (docs/events.md) by comparing two
 * managers at a time.
 * - E1: all managers report the same content for an event.
 * - E2: all managers report events in the same order. A client that resumes its stream on another
 *   manager sees the same order too, unless that manager reports a gap.
 */

import {
  compareEventIds,
  type EventId,
  EventLog,
  type LoggedEvent,
} from '../../../api/events/event-log.ts'
import { isEqual } from '../../../lib/equal.ts'
import type { Manager } from '../../../manager/manager.ts'

/**
 * The maximum size of a manager's event log. It is deliberately small, so that the simulation
 * covers slow clients that miss events.
 */
const BYTES_MAX = 48 * 1024
const EVENTS_WAITING_MAX = 1_000
const FOLLOWED_MAX = 2
/**
 * The checker stops watching a manager that has been idle for this many rounds, to make room for
 * another. A round passes whenever any manager applies log entries.
 */
const SILENT_MAX = 100
/**
 * The interval between a simulated client's reads of the event stream, in applied batches of log
 * entries, summed over all managers.
 */
const ROUNDS_BETWEEN_READS = 40

type Followed = {
  readonly name: string
  readonly manager: Pick<Manager, 'feed' | 'view'>
  readonly log: EventLog
  /**
   * Generates the events for the changes that the manager has just applied, and appends them to
   * `log`.
   */
  readonly tell: () => void
  next: number
  last: EventId | undefined
  heardAt: number
}

export class EventChecker {
  readonly #reached: () => void
  #followed: readonly Followed[] = []
  #events = new Map<string, LoggedEvent>()
  /** Maps the id of each event to the id of the next one. */
  #next = new Map<string, string>()
  #rounds = 0
  /**
   * The simulated client's cursor in the event stream. The client resumes after this event when it
   * switches managers.
   */
  #reader: { readonly eventId: EventId; readonly isEvent: boolean; readonly at: string } | undefined

  /**
   * `reached` is a callback for the coverage statistics. It is called when the simulated client
   * resumes its event stream on another manager without a gap.
   */
  constructor(reached: () => void) {
    this.#reached = reached
  }

  /**
   * Checks the events that a manager reported to users since the last call. Call it whenever the
   * manager applies log entries.
   */
  *applied(name: string, manager: Followed['manager']): Iterable<string> {
    this.#rounds++
    const followed = this.#follow(name, manager)
    if (followed === undefined) return
    followed.heardAt = this.#rounds
    followed.tell()
    const { gap, events, next } = followed.log.read(followed.next, Infinity)
    followed.next = next
    if (gap !== undefined) followed.last = undefined
    for (const event of events) {
      yield* this.#compare(name, followed.last, event)
      followed.last = event.eventId
    }
    if (this.#rounds % ROUNDS_BETWEEN_READS === 0) yield* this.#readOn(followed)
  }

  #follow(name: string, manager: Followed['manager']): Followed | undefined {
    const known = this.#followed.find((each) => each.manager === manager)
    if (known !== undefined) return known
    // A restarted node has a new `Manager` object. Stop reading events from the node's old object.
    const others = this.#followed.filter(
      (each) => each.name !== name && each.heardAt + SILENT_MAX > this.#rounds,
    )
    if (others.length === FOLLOWED_MAX) return undefined
    for (const each of this.#followed) if (!others.includes(each)) each.log.close()
    const followed = newFollowed(name, manager)
    this.#followed = [...others, followed]
    return followed
  }

  *#compare(name: string, before: EventId | undefined, event: LoggedEvent): Iterable<string> {
    const key = keyOf(event.eventId)
    const known = this.#events.get(key)
    if (known === undefined) this.#events.set(key, event)
    else if (!isEqual(known, event))
      yield `E1: ${name} reports ${textOf(event)} as ${key}, another manager ${textOf(known)}`
    if (before === undefined) return
    const expected = this.#next.get(keyOf(before))
    if (expected === undefined) this.#next.set(keyOf(before), key)
    else if (expected !== key)
      yield `E2: ${name} reports ${key} after ${keyOf(before)}, and another manager ${expected}`
  }

  *#readOn({ name, log }: Followed): Iterable<string> {
    const reader = this.#reader
    const { eventId } = reader ?? { eventId: log.last }
    const { gap, events } = log.read(log.find(eventId), Infinity)
    const behind = events.filter((event) => compareEventIds(event.eventId, gap ?? eventId) > 0)
    let before = gap === undefined && reader?.isEvent === true ? eventId : undefined
    for (const event of behind) {
      yield* this.#compare(name, before, event)
      before = event.eventId
    }
    const last = behind.at(-1)?.eventId
    const isElsewhere = reader !== undefined && reader.at !== name
    if (isElsewhere && gap === undefined && last !== undefined) this.#reached()
    if (last !== undefined) this.#reader = { eventId: last, isEvent: true, at: name }
    else this.#reader = { eventId: gap ?? eventId, isEvent: before !== undefined, at: name }
  }
}

function newFollowed(name: string, manager: Followed['manager']): Followed {
  let tell = (): void => undefined
  const log = new EventLog(
    {
      watch: (onDeliveries) => {
        const feed = manager.feed.subscribe({ eventsMax: EVENTS_WAITING_MAX })
        tell = () => onDeliveries(feed.drain(), manager.view())
        onDeliveries([{ kind: 'reset', index: manager.view().index }], manager.view())
        return () => feed.close()
      },
    },
    BYTES_MAX,
  )
  return { name, manager, log, tell, next: log.end, last: undefined, heardAt: 0 }
}

function keyOf({ epoch, index, position }: EventId): string {
  return `${epoch}.${index}.${position}`
}

function textOf({ type, action, id, attributes }: LoggedEvent): string {
  return `${type} ${action} ${id} ${JSON.stringify(attributes)}`
}
