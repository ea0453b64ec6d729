/**
 * Decides when a started task counts as running, if it has no health check. From then on it gets
 * connections, and the task that it replaces is stopped. Each such task waits for a moment. One that
 * is expected to listen also waits for its ports (`awaited-ports.ts`).
 *
 * The managers may give a new version a time limit, after which it fails. Any other task runs after a
 * minute all the same, because it may be waiting for a service that waits for it.
 */
import type { Observation } from '../engine/runtime/observation.ts'
import { formatMilliseconds } from '../lib/amount.ts'
import { MINUTE_MS, SECOND_MS } from '../lib/clock.ts'
import type { Task } from '../proto/gen/objects.ts'
import { type AwaitedPorts, findAwaitedPorts, matchPorts } from './awaited-ports.ts'

const SETTLE_MS = 500
const LISTEN_MAX_MS = MINUTE_MS
/** How long a task that has opened some of its ports gets for the others. */
const REST_MS = 30 * SECOND_MS
/** Most programs listen within this time, so their tasks need no further report. */
const EXPLAIN_MS = 5 * SECOND_MS
const SHOWN_PORTS_MAX = 5

export type Settling = {
  readonly sinceMs: number
  /** Undefined if the task waits for no port, or no longer does. */
  readonly awaited: AwaitedPorts | undefined
  /** The task fails if it does not listen within this time. 0 if it never fails. */
  readonly limitMs: number
  /** Since when some of the ports are open. */
  readonly partlySinceMs: number | undefined
  readonly seen: Observation | undefined
}

export type Settlement =
  | { readonly kind: 'running' }
  /** `reason` is empty at first. */
  | { readonly kind: 'waiting'; readonly reason: string }
  | { readonly kind: 'failed'; readonly error: string }

export function newSettling(task: Task, nowMs: number): Settling {
  const awaited = findAwaitedPorts(task)
  // A guess is no reason to fail a task.
  const limitMs = awaited?.all.length ? (task.succession?.listenWithinMs ?? 0) : 0
  return { sinceMs: nowMs, awaited, limitMs, partlySinceMs: undefined, seen: undefined }
}

export function observePorts(settling: Settling, seen: Observation, nowMs: number): Settling {
  const { awaited, limitMs, partlySinceMs = nowMs } = settling
  if (awaited === undefined) return settling
  const match = seen.ports === undefined ? 'all' : matchPorts(awaited, seen.ports)
  if (match === 'all') return { ...settling, awaited: undefined }
  // A route with a wrong port must not hold up the service's other clients for long.
  const isPartly = match === 'some' || (limitMs === 0 && (seen.ports?.length ?? 0) > 0)
  return { ...settling, seen, partlySinceMs: isPartly ? partlySinceMs : undefined }
}

export function judgeSettling(settling: Settling, nowMs: number): Settlement {
  const { sinceMs, awaited, limitMs, partlySinceMs, seen } = settling
  const ageMs = nowMs - sinceMs
  if (awaited === undefined)
    return ageMs >= SETTLE_MS ? { kind: 'running' } : { kind: 'waiting', reason: '' }
  if (nowMs - (partlySinceMs ?? nowMs) >= REST_MS || (limitMs === 0 && ageMs >= LISTEN_MAX_MS))
    return { kind: 'running' }
  if (ageMs < EXPLAIN_MS) return { kind: 'waiting', reason: '' }
  const missing = awaited.all.filter((port) => !seen?.ports?.includes(port))
  const instead = describeOpen(seen, missing)
  if (limitMs === 0 || ageMs < limitMs || partlySinceMs !== undefined) {
    const what = missing.length === 0 ? 'no TCP port yet' : `TCP ${formatPorts(missing)} yet`
    const reason = `the program ${missing.length === 0 ? 'listens' : 'does not listen'} on ${what}${instead}`
    return { kind: 'waiting', reason }
  }
  return {
    kind: 'failed',
    error: `task: it did not listen on TCP ${formatPorts(missing)} within ${formatMilliseconds(limitMs)}${instead}: read its logs. If it needs longer, or should no longer listen there, give it a health check`,
  }
}

function describeOpen(seen: Observation | undefined, missing: readonly number[]): string {
  const { ports = [], localPorts = [] } = seen ?? {}
  if (localPorts.some((port) => missing.length === 0 || missing.includes(port)))
    return ', except on localhost (it must listen on 0.0.0.0)'
  return ports.length === 0 ? '' : `, only on ${formatPorts(ports)}`
}

function formatPorts(ports: readonly number[]): string {
  return `${ports.length === 1 ? 'port' : 'ports'} ${ports.slice(0, SHOWN_PORTS_MAX).join(', ')}`
}
