/**
 * Validates a service's settings for tasks on unreachable nodes (docs/disconnect.md). Contradictory
 * settings are rejected.
 *
 * Users can require that two tasks of the same replica never run at once. The timeouts must then be
 * long enough for the old task to stop before its replacement starts. `manager/model/disconnect.ts`
 * computes when a task is guaranteed to have stopped.
 */
import { formatMilliseconds as format } from '../../lib/amount.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Disconnect, ServiceSpec } from '../../proto/gen/specs.ts'
import { getFenceMs, getStopGraceMs } from '../model/disconnect.ts'
import { heartbeatPeriodOf } from '../model/heartbeat.ts'
import type { View } from '../store/view.ts'

/** A node is marked as down after this many heartbeat periods without a heartbeat. */
const CONTACT_PERIODS = 5

export function checkDisconnect(spec: ServiceSpec): void {
  const disconnect = spec.task?.disconnect
  if (disconnect === undefined) return
  if (disconnect.keep === 'original') checkKeep(disconnect, spec)
  if (disconnect.stopAfterMs > 0) checkFence(disconnect, spec)
}

function checkKeep({ stopAfterMs }: Disconnect, { mode }: ServiceSpec): void {
  if (mode?.kind === 'replicatedJob' || mode?.kind === 'globalJob')
    throw refusal('Keep', '"original" is for long-running services, not for jobs')
  if (stopAfterMs > 0)
    throw refusal(
      'Keep',
      '"original" and StopAfter exclude each other: the original task stops before it is replaced',
    )
}

function checkFence({ lostAfterMs, stopAfterMs }: Disconnect, spec: ServiceSpec): void {
  for (const [name, config] of [
    ['UpdateConfig', spec.update],
    ['RollbackConfig', spec.rollback],
  ] as const)
    if (config?.order === 'start-first')
      throw refusal(
        'StopAfter',
        `two tasks of a slot must never run at once, but ${name}.Order "start-first" requires that: use stop-first`,
      )
  const leastMs = getFenceMs(spec.task)
  if (lostAfterMs > 0 && lostAfterMs < leastMs)
    throw refusal(
      'LostAfter',
      `${format(lostAfterMs)} after its node is marked down, a task may still be running: with StopAfter ` +
        `${format(stopAfterMs)} and a stop grace period of ${format(getStopGraceMs(spec.task))} ` +
        `it is only certain to have stopped after ${format(leastMs)}; leave LostAfter out to use that time`,
    )
}

/**
 * Throws SwarmError `invalid-argument` if the service's `StopAfter` timeout is too short. The
 * timeout stops tasks when their node loses contact with the managers. The timeout must be long
 * enough not to expire between a healthy node's heartbeats.
 */
export function checkStopAfter(view: View, spec: ServiceSpec): void {
  const stopAfterMs = spec.task?.disconnect?.stopAfterMs ?? 0
  const leastMs = getLeastStopAfterMs(view)
  if (stopAfterMs === 0 || stopAfterMs >= leastMs) return
  throw refusal(
    'StopAfter',
    `${format(stopAfterMs)} is shorter than five heartbeat periods (${format(leastMs)}), so even a ` +
      'healthy node would stop its tasks',
  )
}

/**
 * Throws SwarmError `invalid-argument` if the cluster's new heartbeat period is too long for an
 * existing service. The service's `StopAfter` setting makes a node stop the service's tasks when
 * the node loses contact with the managers. If heartbeats were too far apart, even a healthy node
 * would stop those tasks.
 */
export function checkHeartbeatPeriod(view: View, periodMs: number): void {
  for (const { spec } of view.services.list()) {
    const stopAfterMs = spec?.task?.disconnect?.stopAfterMs ?? 0
    if (stopAfterMs === 0 || stopAfterMs >= CONTACT_PERIODS * periodMs) continue
    throw new SwarmError(
      'invalid-argument',
      `Dispatcher.HeartbeatPeriod: five periods of ${format(periodMs)} are longer than ` +
        `Disconnect.StopAfter of service "${spec?.annotations?.name}" (${format(stopAfterMs)}): its ` +
        'tasks would be stopped on healthy nodes',
    )
  }
}

function getLeastStopAfterMs(view: View): number {
  return CONTACT_PERIODS * heartbeatPeriodOf(view)
}

function refusal(field: string, message: string): SwarmError {
  return new SwarmError('invalid-argument', `TaskTemplate.Disconnect.${field}: ${message}`)
}
