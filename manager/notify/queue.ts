/** Changes the queue of one destination: adds notices, and applies the outcome of a delivery. */
import { backoffMs } from '../../lib/backoff.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import type { Random } from '../../lib/random.ts'
import {
  type DeliveryOutcome,
  type DeliveryResult,
  type Destination,
  type DestinationType,
  emptyDeliveryResult,
  emptyNotice,
  encodeNotice,
  type Notice,
} from '../../proto/gen/notify.ts'
import { isHeartbeat } from '../model/notify/destinations.ts'
import type { HandlerContext } from '../store/handler.ts'

/** The full queues of all destinations fit into one log entry. */
const QUEUE_BYTES_MAX = 32_000
const TITLE_LENGTH_MAX = 250
/** With its log lines, a text still fits into the 4,096 characters of Discord and Telegram. */
const TEXT_LENGTH_MAX = 1_200
const ERROR_LENGTH_MAX = 300
const GIVE_UP_MS = DAY_MS
const BACKOFF = { baseMs: 2 * SECOND_MS, maxMs: 5 * MINUTE_MS }
const RETRY_AFTER_MS_MAX = HOUR_MS
/** These pauses keep a series of messages within the rate that a service allows for one channel. */
const PAUSES_MS: Partial<Record<DestinationType, number>> = {
  slack: SECOND_MS,
  teams: SECOND_MS,
  discord: 2 * SECOND_MS,
  telegram: 3 * SECOND_MS,
}
/** A monitor that expects a heartbeat every minute then overlooks a change of the leader. */
const HEARTBEAT_MS = 30 * SECOND_MS
const HEARTBEAT: Notice = { ...emptyNotice, id: 'heartbeat', key: 'heartbeat', title: 'heartbeat' }

/** Returns what the destination gets next. */
export function findNext(destination: Destination): Notice | undefined {
  if (destination.isPaused) return undefined
  return isHeartbeat(destination) ? HEARTBEAT : destination.queue[0]
}

/** Returns the notice with texts that every destination accepts. */
export function withSafeTexts(notice: Notice): Notice {
  const lines = notice.text.split('\n').map((line) => toLine(line, TEXT_LENGTH_MAX / 2))
  const text = cut(lines.join('\n'), TEXT_LENGTH_MAX)
  return { ...notice, title: toLine(notice.title, TITLE_LENGTH_MAX), text }
}

/** Adds the notice. A full queue loses its oldest ones, but not the first, which may be under way. */
export function enqueue(destination: Destination, notice: Notice): Destination {
  const queue = [...destination.queue, notice]
  const sizeOf = (notices: readonly Notice[]): number =>
    notices.reduce((sum, each) => sum + encodeNotice(each).length, 0)
  let { dropped } = destination
  for (let bytes = sizeOf(queue); bytes > QUEUE_BYTES_MAX && queue.length > 2; dropped++)
    bytes -= sizeOf(queue.splice(1, 1))
  return { ...destination, queue, dropped }
}

/** Returns the same object if the outcome is outdated. */
export function applyOutcome(
  destination: Destination,
  { attemptId, noticeId, dropped, result = emptyDeliveryResult }: DeliveryOutcome,
  { now, wallMs, random }: HandlerContext,
): Destination {
  const first = findNext(destination)
  const rest = destination.queue.slice(1)
  const isBeat = isHeartbeat(destination)
  if (first?.id !== noticeId || (isBeat && attemptId !== destination.attemptId)) return destination
  const pauseMs = isBeat ? HEARTBEAT_MS : PAUSES_MS[destination.spec?.type ?? 'webhook']
  // A delivery counts even if a later leader has begun its own attempt.
  if (result.error === '')
    return {
      ...destination,
      queue: rest,
      attemptId: '',
      nextMs: pauseMs === undefined ? 0 : now + pauseMs,
      failure: undefined,
      dropped: Math.max(0, destination.dropped - dropped),
      deliveredTitle: first.title,
      deliveredWallMs: wallMs,
    }
  if (attemptId !== destination.attemptId) return destination
  const { count = 0, sinceWallMs = wallMs } = destination.failure ?? {}
  const queue = (result.isRefused ? rest : destination.queue).filter(
    ({ queuedMs }) => now - queuedMs < GIVE_UP_MS,
  )
  return {
    ...destination,
    queue,
    attemptId: '',
    // A growing pause would let the monitor raise its alarm long after it can be reached again.
    nextMs: now + Math.max(getRetryDelayMs(isBeat ? 1 : count + 1, result, random), pauseMs ?? 0),
    failure: { error: toLine(result.error, ERROR_LENGTH_MAX), count: count + 1, sinceWallMs },
    dropped: destination.dropped + destination.queue.length - queue.length,
  }
}

/** Returns how long to wait after this number of failures in a row. */
export function getRetryDelayMs(count: number, result: DeliveryResult, random: Random): number {
  const askedMs = Math.min(result.retryAfterMs, RETRY_AFTER_MS_MAX)
  return Math.max(askedMs, backoffMs(count, random, BACKOFF))
}

/** Errors of tasks contain their output, so control characters become spaces. */
export function toLine(text: string, lengthMax: number): string {
  return cut(text.replace(/[\p{Cc}\u2028-\u202e\u2066-\u2069]+/gu, ' ').trim(), lengthMax)
}

function cut(text: string, lengthMax: number): string {
  return (text.length > lengthMax ? `${text.slice(0, lengthMax - 1)}…` : text).toWellFormed()
}
