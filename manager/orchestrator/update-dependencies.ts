/**
 * Determines the status of an update that is waiting for other services (`start-order.ts`). The
 * update fails at once if one of those services has failed for good.
 *
 * After waiting for `STALL_MS`, the update is paused. It is not rolled back, because the dependency
 * may be a long migration that will still succeed. Unlike other paused updates, it resumes
 * automatically once all dependencies are met.
 */

import type { Service, UpdateStatus } from '../../proto/gen/objects.ts'
import { hasReason, newMessage } from '../../rules/reasons/codes.ts'
import { findService } from '../model/named-service.ts'
import { awaitsCheckpoint, describeWait, isWaiting, listAwaited } from '../model/start-order.ts'
import { getState } from '../model/task.ts'
import { findCurrentStatus, isPaused } from '../model/update-status.ts'
import type { Round } from '../store/round.ts'
import { findFinished, listSlots } from './slots.ts'
import { newCurrentTest } from './start-order.ts'
import { STALL_MS } from './update-stall.ts'

const CAUSE = 'due to its dependencies'

export type Wait =
  /**
   * The result while the service's dependencies are unmet. At the cluster time `untilMs`, the
   * update becomes `paused`.
   */
  | {
      readonly kind: 'waiting'
      readonly status: UpdateStatus
      readonly untilMs: number | undefined
    }
  | { readonly kind: 'overdue'; readonly status: UpdateStatus }
  | { readonly kind: 'failed'; readonly cause: string }

/**
 * Decides whether an update that is waiting for the service's dependencies keeps waiting, pauses or
 * fails.
 */
export function assessWait(round: Round, service: Service, status: UpdateStatus): Wait {
  const failure = findFailure(round, service)
  if (failure !== undefined) return { kind: 'failed', cause: `${CAUSE}: ${failure}` }
  const waits = describeWait(service)
  const waiting = { ...status, ...newMessage(`update ${waits}`, ['awaits-dependencies']) }
  // A canary can take days, and a backup hours, so the time limit begins when they end.
  if (awaitsCheckpoint(service) || awaitsCanary(round, service))
    return { kind: 'waiting', status: { ...waiting, startedClusterMs: 0 }, untilMs: undefined }
  const startedClusterMs = status.startedClusterMs || round.now
  const untilMs = startedClusterMs + STALL_MS
  if (round.now < untilMs)
    return { kind: 'waiting', status: { ...waiting, startedClusterMs }, untilMs }
  const said = newMessage(`update paused ${CAUSE}: it still ${waits}`, ['awaits-dependencies'])
  return { kind: 'overdue', status: { ...status, state: 'paused', ...said } }
}

function awaitsCanary(round: Round, service: Service): boolean {
  return listAwaited(service).some(({ service: name }) => {
    const other = findService(round.view, name)
    if (other === undefined) return false
    return isWaiting(other) ? awaitsCanary(round, other) : other.canary !== undefined
  })
}

/**
 * Returns whether the update status is stale: it reports a wait for dependencies, but that wait is
 * over. The caller then clears the status and starts a new update.
 */
export function isWaitOver(service: Service): boolean {
  return !isWaiting(service) && hasReason(service.updateStatus, 'awaits-dependencies')
}

/**
 * Returns why one of the service's dependencies can never be met unless a user intervenes. Returns
 * undefined if all dependencies may still be met.
 */
function findFailure(round: Round, service: Service): string | undefined {
  for (const { service: name, optional } of listAwaited(service)) {
    const other = optional ? undefined : findService(round.view, name)
    if (other === undefined) continue
    const failure = isWaiting(other)
      ? findFailure(round, other)
      : findOwnFailure(round, other, name)
    if (failure !== undefined) return failure
  }
  return undefined
}

function findOwnFailure(round: Round, service: Service, name: string): string | undefined {
  const status = findCurrentStatus(service)
  // A paused update counts as failed only if it has failed tasks. A pause without failed tasks does
  // not count, because a user might have paused the update by hand and could resume it.
  const failedId = status?.failedTaskIds.at(-1)
  if (isPaused(status) && failedId !== undefined) {
    const error = round.view.tasks.get(failedId)?.status?.error
    return `the update of service ${name} is paused${error ? `: ${error}` : ''}`
  }
  const isCurrent = newCurrentTest(round, service)
  for (const { tasks } of listSlots(round.view, service)) {
    const last = findFinished(tasks, round.now)
    if (last === undefined || !isCurrent(last)) continue
    if (getState(last) === 'failed' || getState(last) === 'rejected')
      return `task ${last.id} of service ${name} has failed: ${last.status?.error}`
  }
  return undefined
}
