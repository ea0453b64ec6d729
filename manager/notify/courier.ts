/**
 * A Courier delivers the queued notices while its manager leads, one at a time for each destination.
 *
 * It stores an attempt before it sends, which a former leader cannot do. If it loses the leadership
 * while it sends, it still passes the outcome on, and the next leader waits for that. So a notice
 * arrives twice only if a manager dies or is cut off between the delivery and its record.
 *
 * A heartbeat takes the same way, so each one proves that a quorum has just stored a write.
 */
import { SECOND_MS } from '../../lib/clock.ts'
import type {
  DeliveryOutcome,
  DeliveryResult,
  Destination,
  DestinationSpec,
  Notice,
  NotifyChange,
} from '../../proto/gen/notify.ts'
import { isHeartbeat, LOGS_TIMEOUT_MS, SEND_TIMEOUT_MS } from '../model/notify/destinations.ts'
import { findNext } from './queue.ts'

/** An attempt that took longer to store is given up, because another leader may have taken over. */
const START_MS = 5 * SECOND_MS
const TAKE_OVER_MS: number = START_MS + LOGS_TIMEOUT_MS + SEND_TIMEOUT_MS + 3 * SECOND_MS

export type CourierTime = { readonly now: number; readonly monotonicMs: number }
export type Errand =
  | { readonly kind: 'write'; readonly change: NotifyChange }
  | { readonly kind: 'send'; readonly spec: DestinationSpec; readonly notice: Notice }

export class Courier {
  readonly #id: string
  #count = 0
  /** The last attempt that this courier has asked to store. */
  #own: { readonly id: string; readonly askedMs: number } | undefined
  /** The last attempt of another courier, and when this one first saw it. */
  #foreign: { readonly id: string; readonly seenMs: number } | undefined
  /** The outcome of the last delivery. It has no result while the delivery is under way. */
  #outcome: DeliveryOutcome | undefined

  /** `id` must differ from that of every other courier, past or present. */
  constructor(id: string) {
    this.#id = id
  }

  /** Returns the next thing to do. The caller must not call again until that has ended. */
  tick(destination: Destination, isLeading: boolean, time: CourierTime): Errand | undefined {
    const { id: destinationId, spec, attemptId, dropped, meta } = destination
    const first = findNext(destination)
    const outcome = this.#outcome
    if (outcome !== undefined && isAwaited(destination, outcome))
      return { kind: 'write', change: { body: { kind: 'outcome', outcome } } }
    this.#outcome = undefined
    const isTaken = this.#isTaken(attemptId, time.monotonicMs)
    if (!isLeading || isTaken || first === undefined || spec === undefined) return undefined
    if (attemptId === this.#own?.id && time.monotonicMs - this.#own.askedMs <= START_MS) {
      this.#own = undefined
      this.#outcome = { destinationId, attemptId, noticeId: first.id, dropped, result: undefined }
      const loss = `\nEarlier messages that could not be delivered: ${dropped}`
      return { kind: 'send', spec, notice: { ...first, text: first.text + (dropped ? loss : '') } }
    }
    if (time.now < destination.nextMs) return undefined
    this.#own = { id: `${this.#id}/${++this.#count}`, askedMs: time.monotonicMs }
    const attempt = { destinationId, attemptId: this.#own.id, version: meta?.version ?? 0 }
    return { kind: 'write', change: { body: { kind: 'attempt', attempt } } }
  }

  sent(result: DeliveryResult): void {
    this.#outcome &&= { ...this.#outcome, result }
  }

  #isTaken(attemptId: string, nowMs: number): boolean {
    if (attemptId === '' || attemptId.startsWith(`${this.#id}/`)) return false
    if (this.#foreign?.id !== attemptId) this.#foreign = { id: attemptId, seenMs: nowMs }
    return nowMs - this.#foreign.seenMs < TAKE_OVER_MS
  }
}

function isAwaited(destination: Destination, outcome: DeliveryOutcome): boolean {
  const { queue, attemptId } = destination
  if (isHeartbeat(destination)) return attemptId === outcome.attemptId
  const isDelivered = outcome.result?.error === ''
  return queue[0]?.id === outcome.noticeId && (isDelivered || attemptId === outcome.attemptId)
}
