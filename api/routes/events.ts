/**
 * `GET /events` streams Docker's swarm events and the container events of all nodes as JSON lines.
 * The stream starts at `since`, provided that those events are still in memory. It ends at `until`,
 * or when the client disconnects.
 *
 * `since` is either a time or an `EventID`. With an `EventID`, a client can resume on any manager.
 * If events were lost in between, the first event reports the gap.
 *
 * Docker clients do not recognize tsswarm's task and data events, so these are sent only if a filter
 * selects their type. Filters for object types that a swarm lacks are accepted but match nothing.
 */

import { refusal } from '../../lib/errors.ts'
import { type ApiCaller, isScoped, may } from '../../manager/model/access/access.ts'
import type { Attributes } from '../events/event.ts'
import { NO_LABELS } from '../events/event.ts'
import { compareEventIds, type EventId, type LoggedEvent } from '../events/event-log.ts'
import { formatEvent, isLocalWanted } from '../events/local-events.ts'
import { chooseStreamType, encodeRecords } from '../events/stream-format.ts'
import { type Filters, getFilters, passes, passesLabels } from '../query.ts'
import type { ApiRequest } from '../request.ts'
import type { Answer, Api, Route } from '../route.ts'
import { parseTime, setTimer } from '../time.ts'

const OBJECT_FILTERS = ['service', 'node', 'secret', 'config', 'container', 'volume'] as const
const OTHER_FILTERS = ['daemon', 'image', 'network', 'plugin']
const FILTERS = ['type', 'event', 'scope', 'label', ...OBJECT_FILTERS, ...OTHER_FILTERS]
/**
 * The maximum number of events that are processed before the server yields to other requests. Such
 * a batch takes one or two milliseconds.
 */
const CHUNK_EVENTS_MAX = 250
const EVENT_ID = /^(\d+)\.(\d+)\.(\d+)$/

export const eventRoutes: readonly Route[] = [
  { method: 'GET', path: '/events', answer: listEvents },
]

/**
 * An event as sent to clients. One stored task event can expand into several: one for the task, and
 * others for its container.
 */
type ClientEvent = {
  readonly type: string
  readonly action: string
  readonly id: string
  readonly attributes: Attributes
  readonly labels: ReadonlyMap<string, string>
  readonly eventId: EventId
  readonly wallMs: number
}

type EventQuery = {
  readonly caller: ApiCaller
  readonly contentType: string
  /**
   * The sequence number of the next node-local event to send, such as a standalone container event.
   */
  readonly nextLocal: number
  readonly filters: Filters
  /**
   * The stream resumes after the event with this ID. If undefined, it starts at the `since` time or
   * with the next new event.
   */
  readonly after: EventId | undefined
  /** The sequence number of the next swarm event to send. */
  readonly next: number
  readonly sinceMs: number | undefined
  /**
   * The sequence number of the first event that occurs after the client subscribes. The client's
   * `since` time filters only the events before this number.
   */
  readonly oldEnd: number
  readonly untilMs: number | undefined
  readonly signal: AbortSignal
}

async function listEvents(api: Api, ask: ApiRequest): Promise<Answer> {
  const filters = getFilters(ask.query, FILTERS)
  const since = ask.query.get('since') ?? ''
  const after = parseEventId(since)
  const sinceMs = after === undefined ? parseTime(since, 'since') : undefined
  const untilMs = parseTime(ask.query.get('until') ?? '', 'until')
  if (sinceMs !== undefined && untilMs !== undefined && sinceMs > untilMs)
    throw refusal(
      `\`since\` time (${Math.floor(sinceMs / 1_000)}) cannot be after \`until\` time (${Math.floor(untilMs / 1_000)})`,
    )
  // This read throws on a worker, which is intended. A worker gets no swarm events, so a client
  // that resumed its event stream there would wait forever.
  if (after !== undefined) await api.backend.read('stale')
  const { begin, end, last } = api.events
  const next = after !== undefined ? api.events.find(after) : sinceMs !== undefined ? begin : end
  const contentType = chooseStreamType(String(ask.headers['accept'] ?? ''))
  return {
    kind: 'stream',
    contentType,
    // Send the latest event ID in a header, so that the client can resume even if it disconnects
    // before receiving any event.
    headers: since === '' ? { 'Event-ID': formatEventId(last) } : {},
    open: (signal) =>
      streamEvents(api, {
        caller: ask.caller,
        contentType,
        filters,
        after,
        next,
        sinceMs,
        untilMs,
        oldEnd: end,
        signal,
        nextLocal: sinceMs === undefined ? api.localEvents.end : 0,
      }),
  }
}

async function* streamEvents(api: Api, wanted: EventQuery): AsyncGenerator<Uint8Array> {
  const { events: log, backend } = api
  const { sinceMs, untilMs, signal, contentType } = wanted
  const wasManager = backend.local().isManager
  let { after, next, nextLocal } = wanted
  let wake = (): void => undefined
  let isOver = false
  const end = (): void => {
    isOver = true
    wake()
  }
  const unlisten = log.listen(() => wake())
  const unlistenLocal = api.localEvents.listen(() => wake())
  const timer = untilMs === undefined ? undefined : setTimer(end, untilMs - api.wallMs())
  signal.addEventListener('abort', end)
  try {
    while (!signal.aborted) {
      const read = log.read(next, CHUNK_EVENTS_MAX)
      next = read.next
      if (read.gap !== undefined) {
        yield encodeRecords([formatSwarmEvent(newGap(api, read.gap, after))], contentType)
        after = read.gap
      }
      const lines = read.events.flatMap((event, at) => {
        const isOld = sinceMs !== undefined && read.next - read.events.length + at < wanted.oldEnd
        if (isOld && event.wallMs < sinceMs) return []
        if (untilMs !== undefined && event.wallMs > untilMs) return []
        if (!maySee(wanted.caller, event)) return []
        return listClientEvents(event)
          .filter((told) => after === undefined || compareEventIds(told.eventId, after) > 0)
          .filter((told) => matches(wanted.filters, told))
          .map(formatSwarmEvent)
      })
      if (lines.length > 0) yield encodeRecords(lines, contentType)
      const local = api.localEvents.read(nextLocal)
      nextLocal = api.localEvents.end
      const shown = local.filter(
        (event) =>
          event.wallMs >= (sinceMs ?? 0) &&
          event.wallMs <= (untilMs ?? Number.POSITIVE_INFINITY) &&
          !isScoped(wanted.caller) &&
          may(wanted.caller, `${event.type}:read`) &&
          isLocalWanted(wanted.filters, event),
      )
      const localLines = shown.map((event) => formatEvent(event))
      if (localLines.length > 0) yield encodeRecords(localLines, contentType)
      if (read.events.length > 0 || local.length > 0) continue
      // End the stream if this node is no longer a manager, because it gets no more swarm events.
      if (isOver || (wasManager && !backend.local().isManager)) return
      await new Promise<void>((resolve) => {
        wake = resolve
      })
    }
  } finally {
    unlisten()
    unlistenLocal()
    clearTimeout(timer)
    signal.removeEventListener('abort', end)
  }
}

function maySee(caller: ApiCaller, { type, labels, serviceLabels }: LoggedEvent): boolean {
  if (type === 'node') return may(caller, 'node:read')
  if (type === 'task') return may(caller, 'service:read', serviceLabels ?? NO_LABELS)
  return may(caller, `${type}:read`, labels)
}

/**
 * Expands one swarm event into the events sent to clients. If a task's container changed too, the
 * container events follow the task event.
 */
function listClientEvents(event: LoggedEvent): readonly ClientEvent[] {
  const { container, labels, attributes, eventId } = event
  if (container === undefined) return [event]
  // A container event is derived from a task event and inherits its attributes. Omit the `.old` and
  // `.new` attributes, which describe changes to the task.
  const named = Object.entries(attributes).filter(([name]) => !/\.(?:new|old)$/.test(name))
  const containers = container.actions.map((action, at) => ({
    ...event,
    type: 'container',
    action,
    id: container.id,
    attributes: Object.fromEntries([...labels, ...named]),
    eventId: { ...eventId, position: eventId.position + at + 1 },
  }))
  return [event, ...containers]
}

function matches(filters: Filters, told: ClientEvent): boolean {
  const { type, action, labels, attributes } = told
  const isOwn = ['task', 'stack', 'data', 'cluster', 'registry'].includes(type)
  if (isOwn && filters.get('type')?.includes(type) !== true) return false
  const isOfTask = type === 'task' || type === 'container'
  return (
    passes(filters, 'type', (value) => value === type) &&
    passes(filters, 'event', (value) => value === action || action.startsWith(`${value}:`)) &&
    passes(filters, 'scope', (value) => value === scopeOf(type)) &&
    (!filters.has('label') ||
      passesLabels(
        filters,
        'label',
        isOfTask ? new Map([...labels, ...Object.entries(attributes)]) : labels,
      )) &&
    OBJECT_FILTERS.every((kind) => passes(filters, kind, (value) => isAbout(told, kind, value))) &&
    OTHER_FILTERS.every((kind) => passes(filters, kind, () => false))
  )
}

/**
 * Returns whether an event is about a given object. `value` is the object's name or a prefix of its
 * ID. A task event also counts as being about the task's service and node.
 */
function isAbout(
  { type, id, attributes }: ClientEvent,
  kind: (typeof OBJECT_FILTERS)[number],
  value: string,
): boolean {
  if (kind === (type === 'data' ? 'volume' : type))
    return id.startsWith(value) || attributes['name'] === value
  const ofTask = attributes[`com.docker.swarm.${kind}.id`] ?? ''
  return (
    ofTask !== '' &&
    (ofTask.startsWith(value) || attributes[`com.docker.swarm.${kind}.name`] === value)
  )
}

/**
 * Creates the gap event, which notifies a client that it missed earlier events. It bypasses all
 * filters.
 */
function newGap(api: Api, eventId: EventId, after: EventId | undefined): ClientEvent {
  const { nodeId, hostname } = api.backend.local()
  const attributes = {
    name: hostname,
    message: 'events before this one are missing, because this node does not have them',
    ...(after !== undefined && { after: formatEventId(after) }),
  }
  const wallMs = api.wallMs()
  return {
    type: 'daemon',
    action: 'gap',
    id: nodeId,
    attributes,
    labels: NO_LABELS,
    eventId,
    wallMs,
  }
}

function scopeOf(type: string): 'local' | 'swarm' {
  return type === 'container' ? 'local' : 'swarm'
}

function formatSwarmEvent(event: ClientEvent): string {
  return formatEvent(event, scopeOf(event.type), formatEventId(event.eventId))
}

/**
 * Formats an event ID as a string, such as `0.12.1`. The `since` parameter accepts both event IDs
 * and timestamps. An ID has two dots and a timestamp has at most one, so they cannot be confused.
 */
function formatEventId({ epoch, index, position }: EventId): string {
  return `${epoch}.${index}.${position}`
}

function parseEventId(text: string): EventId | undefined {
  const [, epoch, index, position] = EVENT_ID.exec(text) ?? []
  return position === undefined
    ? undefined
    : { epoch: Number(epoch), index: Number(index), position: Number(position) }
}
