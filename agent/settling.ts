/**
 * Decides when a started task on a network counts as running, if it has no health check. From then on
 * it gets connections, and the task that it replaces is stopped. Each such task waits for a moment. A
 * task with a route also waits until its program listens.
 *
 * Any TCP port counts, because a route with a wrong port must not hold up the service's other clients.
 */
import { MINUTE_MS, SECOND_MS } from '../lib/clock.ts'
import type { Task } from '../proto/gen/objects.ts'
import { isRouted } from '../rules/routes/service-routes.ts'
import type { TaskRecord } from './task.ts'

const SETTLE_MS = 500
/** A program may never listen, for example if its route only redirects. */
const LISTEN_MAX_MS = MINUTE_MS
const CHECK_PAUSE_MS = 200
/** Most programs listen within this time, so their tasks need no further report. */
const EXPLAIN_MS = 5 * SECOND_MS
const NOT_LISTENING = 'the program listens on no TCP port yet, or only on localhost'

export type Settling = {
  readonly sinceMs: number
  /** When to look at the task's sockets next. Undefined if the task waits for no port. */
  readonly checkMs: number | undefined
}

export function newSettling({ serviceAnnotations }: Task, nowMs: number): Settling {
  return { sinceMs: nowMs, checkMs: isRouted(serviceAnnotations?.labels) ? nowMs : undefined }
}

export function isSettled({ sinceMs, checkMs }: Settling, nowMs: number): boolean {
  return nowMs - sinceMs >= (checkMs === undefined ? SETTLE_MS : LISTEN_MAX_MS)
}

/** Returns the state after a check that is due now, or undefined if none is due. */
export function beginCheck(settling: Settling, nowMs: number): Settling | undefined {
  const { checkMs = Infinity } = settling
  return nowMs < checkMs ? undefined : { ...settling, checkMs: nowMs + CHECK_PAUSE_MS }
}

/** Adds the reason for a long wait to the task's status. */
export function explainWait(record: TaskRecord, { sinceMs }: Settling, nowMs: number): TaskRecord {
  if (nowMs - sinceMs < EXPLAIN_MS || record.status.error === NOT_LISTENING) return record
  return { ...record, status: { ...record.status, error: NOT_LISTENING } }
}
