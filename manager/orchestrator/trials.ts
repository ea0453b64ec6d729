/**
 * Stores the result of a version that had failures in its first minutes, because the tasks that
 * show them are deleted over time. A failed version can still recover, but a success is final.
 * `model/history/result.ts` has the rules.
 */
import type { RevisionResult, Task } from '../../proto/gen/objects.ts'
import { gatherEvidence, getTrialEndMs, isTrialFailure } from '../model/history/result.ts'
import { isJob } from '../model/mode.ts'
import { isWaiting } from '../model/start-order.ts'
import { findCurrentStatus, isUnderWay } from '../model/update-status.ts'
import type { Reconcile, Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { type KeyOutcome, NOTHING, newServiceReconciler } from './reconciler.ts'

export function newTrialReconciler(): Reconcile {
  return newServiceReconciler(needsCheck, reconcileKey)
}

function needsCheck(view: View, task: Task): boolean {
  const service = view.services.get(task.serviceId)
  return (
    service !== undefined && (service.trial?.result === 'failed' || isTrialFailure(task, service))
  )
}

function reconcileKey({ view, now }: Round, id: string): KeyOutcome {
  const service = view.services.get(id)
  if (service?.trial === undefined || service.trial.result === 'succeeded') return NOTHING
  if (isJob(service) || isWaiting(service) || isUnderWay(findCurrentStatus(service))) return NOTHING
  const { hasFailures, steadyMs } = gatherEvidence(view, service)
  if (!hasFailures) return NOTHING
  if (now < getTrialEndMs(service)) return { changes: [], nextMs: getTrialEndMs(service) }
  const result: RevisionResult = now >= steadyMs ? 'succeeded' : 'failed'
  if (result === service.trial.result)
    return { changes: [], nextMs: Number.isFinite(steadyMs) ? steadyMs : undefined }
  const object = { ...service, trial: { ...service.trial, result } }
  return { changes: [{ kind: 'update', table: 'services', object }] }
}
