/**
 * Judges whether a service's current version works (docs/updates.md). The result comes from the
 * verdict of `verification.ts`, the update status and the tasks.
 *
 * Failures count against a version only during its trial, which ends ten minutes after its tasks
 * were replaced. Later ones probably have another cause, such as a database that is down, and must
 * not send a rollback further into the past. `orchestrator/trials.ts` stores the result of a trial
 * that had failures.
 */

import { MINUTE_MS } from '../../../lib/clock.ts'
import type { RevisionResult, Service, Task } from '../../../proto/gen/objects.ts'
import type { Verification } from '../../../proto/gen/verification.ts'
import { isActive, isWanted } from '../../../proto/task-state.ts'
import { DEFAULT_UPDATE } from '../../../rules/default-update.ts'
import { hasReason } from '../../../rules/reasons/codes.ts'
import type { Round } from '../../store/round.ts'
import { slotKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { wasFenced } from '../disconnect.ts'
import { isJob, isScheduled } from '../mode.ts'
import { isSameProgram, newDirtyTest } from '../outdated-task.ts'
import { findStackName, listRevisions } from '../stacks.ts'
import { isWaiting } from '../start-order.ts'
import { getState, isOfOldIteration, wasEnforced } from '../task.ts'
import { findCurrentStatus, findUpdateConfig, isPaused, isUnderWay } from '../update-status.ts'
import { followsRun } from './one-time.ts'
import { findUnfinishedRun } from './unfinished-run.ts'

const TRIAL_MS = 10 * MINUTE_MS
/** A failure is fresh for this long. Later, only what still fails counts against the revision. */
export const FRESH_MS: number = 10 * MINUTE_MS

/** The state of the cluster, and the cluster time. */
export type Moment = Pick<Round, 'view' | 'now'>

type Evidence = {
  /** Whether the update or the first tasks of this version have failed. */
  readonly hasFailures: boolean
  /** The cluster time from which enough tasks have run for long enough. It may be Infinity. */
  readonly steadyMs: number
  /** Whether a task of this version has run, or none has to. */
  readonly hasStarted: boolean
}

/** Returns the result that the service's current version has at this moment. */
export function judgeService(at: Moment, service: Service): RevisionResult {
  // A rollback has spared it another run, so its last one says nothing about the restored version.
  if (service.sparedTask !== undefined) return 'succeeded'
  const verification = findWatch(at.view, service)
  const isBlamed = [service.id, ''].includes(verification?.culpritId ?? '')
  if (isBlamed && isStillFailed(at, verification, [service])) return 'failed'
  const result = judgeTasks(at, service)
  return result === 'succeeded' && verification?.troubles[0] ? 'unfinished' : result
}

/**
 * Returns the verification of the change that gave the service its present tasks, alone or with its
 * stack. A later scaling proves nothing, so it does not count.
 */
export function findWatch(view: View, service: Service): Verification | undefined {
  const { id, history, specVersion } = service
  return [service, ...history, ...listRevisions(view, findStackName(service) ?? '')]
    .flatMap(({ verification }) => (verification?.specVersions.has(id) ? verification : []))
    .filter(
      ({ change, watchMs, state, specVersions }) =>
        change !== 'restore' &&
        (watchMs > 0 || (state === 'failed' && specVersions.get(id) === specVersion)),
    )
    .filter(({ startedClusterMs }) => startedClusterMs >= getChangedMs(service))
    .toSorted((a, b) => (b.specVersions.get(id) ?? 0) - (a.specVersions.get(id) ?? 0))[0]
}

/** Returns the cluster time of the last change that has replaced the service's tasks. */
export function getChangedMs({ trial }: Service): number {
  return trial?.changedClusterMs || (trial?.startedClusterMs ?? 0)
}

/** Returns whether the verification has failed, and these services have not recovered since. */
export function isStillFailed(
  { now }: Moment,
  verification: Verification | undefined,
  services: readonly Service[],
): boolean {
  return (
    verification?.state === 'failed' &&
    (now < verification.endedClusterMs + FRESH_MS ||
      services.some(({ routeFailure }) => routeFailure !== undefined))
  )
}

/** Returns what the update status and the tasks say about the current version. */
export function judgeTasks({ view, now }: Moment, service: Service): RevisionResult {
  if (isWaiting(service)) return hasFailedUpdate(service) ? 'failed' : 'unfinished'
  if (service.canary !== undefined) return service.canary.failure === '' ? 'unfinished' : 'failed'
  // A deployment only stores a scheduled job. Its runs have results of their own.
  if (isScheduled(service)) return 'succeeded'
  if (isJob(service)) return judgeJob(view, service)
  if (wasCutShort(view, service)) return 'failed'
  if (service.trial?.result === 'succeeded') return 'succeeded'
  const { hasFailures, steadyMs, hasStarted } = gatherEvidence(view, service)
  if (now >= steadyMs) return 'succeeded'
  if (hasFailures) return 'failed'
  const status = findCurrentStatus(service)
  const isOver = status === undefined ? hasStarted : !isUnderWay(status) && !isPaused(status)
  return isOver ? 'succeeded' : 'unfinished'
}

/** The late loss of what may be a server says nothing about its version. */
function wasCutShort(view: View, service: Service): boolean {
  const tasks = [...view.tasks.by('service', service.id)]
  const last = findUnfinishedRun(service, tasks)
  if (last === undefined || isOwnFailure(last)) return false
  return last.desiredClusterMs < last.createdClusterMs + TRIAL_MS || followsRun(last, tasks)
}

/** Returns what speaks for and against the current version of a service that is not a job. */
export function gatherEvidence(view: View, service: Service): Evidence {
  const isDirty = newDirtyTest(service, (id) => view.nodes.get(id))
  const tasks = [...view.tasks.by('service', service.id)]
  const current = tasks.filter((task) => !isDirty(task))
  const wanted = tasks.filter((task) => isWanted(task.desiredState))
  const { monitorMs } = findUpdateConfig(service) ?? DEFAULT_UPDATE
  const lifetimesMs = current
    .filter((task) => isTrialFailure(task, service))
    .map((task) => task.endedClusterMs - (task.runningClusterMs || task.endedClusterMs))
  const isCrashing = lifetimesMs.length > 1 || lifetimesMs.some((ms) => ms <= monitorMs)
  // A task that always crashes after a minute looks healthy for most of that minute.
  const proofMs = lifetimesMs.reduce((most, ms) => Math.max(most, 2 * ms), monitorMs)
  const startsMs = wanted
    .filter((task) => !isDirty(task) && getState(task) === 'running')
    .map((task) => task.runningClusterMs)
    .sort((left, right) => left - right)
  const status = findCurrentStatus(service)
  const needsAll = isUnderWay(status) || (isPaused(status) && wanted.some(isDirty))
  const startMs = startsMs[needsAll ? wanted.length - 1 : Math.floor(wanted.length / 2)]
  const isDone = wanted.length === 0 && current.some((task) => getState(task) === 'complete')
  return {
    hasFailures: isCrashing || hasFailedUpdate(service) || service.trial?.result === 'failed',
    steadyMs: isDone ? 0 : (startMs ?? Infinity) + Math.min(proofMs, TRIAL_MS),
    hasStarted: wanted.length === 0 || current.some((task) => task.runningClusterMs > 0),
  }
}

/** Returns the cluster time after which failures no longer count against the current version. */
export function getTrialEndMs(service: Service): number {
  const convergedMs = findCurrentStatus(service)?.convergedClusterMs ?? 0
  return Math.max(service.trial?.startedClusterMs ?? 0, convergedMs) + TRIAL_MS
}

/** Returns whether the task's failure counts against the service's current version. */
export function isTrialFailure(task: Task, service: Service): boolean {
  const { trial } = service
  if (trial === undefined || !isOwnFailure(task) || task.endedClusterMs < trial.startedClusterMs)
    return false
  // The first failed tasks of a version that never recovered are deleted, so later ones stand in.
  return trial.result === 'failed' || task.endedClusterMs <= getTrialEndMs(service)
}

/** Returns whether the task has failed, and not because of its node or a request to stop. */
export function isOwnFailure(task: Task): boolean {
  const state = getState(task)
  if (state !== 'failed' && state !== 'rejected') return false
  const wasStopped = !isWanted(task.desiredState) && task.desiredClusterMs < task.endedClusterMs
  return !wasStopped && !wasEnforced(task) && !wasFenced(task) && task.status?.unseen !== true
}

function hasFailedUpdate(service: Service): boolean {
  const status = findCurrentStatus(service)
  if (status === undefined) return false
  return (
    status.failedTaskIds.length > 0 || (isPaused(status) && !hasReason(status, 'paused-on-request'))
  )
}

function judgeJob(view: View, service: Service): RevisionResult {
  // A stack's rollback restores a job's spec without running it. The last run then says nothing.
  const tasks = listLastRun(view, service).filter((task) => isSameProgram(task, service))
  if (hasFailedSlot(tasks)) return 'failed'
  return tasks.some((task) => isActive(task.desiredState, getState(task)))
    ? 'unfinished'
    : 'succeeded'
}

/**
 * Returns whether a job has failed. A job has failed if, for one of its replicas, no task has
 * succeeded and no task is still active.
 */
export function hasJobFailed(view: View, service: Service): boolean {
  return hasFailedSlot(listLastRun(view, service))
}

function listLastRun(view: View, service: Service): readonly Task[] {
  return [...view.tasks.by('service', service.id)].filter(
    (task) => !isOfOldIteration(task, service),
  )
}

function hasFailedSlot(tasks: readonly Task[]): boolean {
  const slots = new Map<string, boolean>()
  for (const task of tasks) {
    const key = slotKey(task) ?? task.id
    const isFine = getState(task) === 'complete' || isActive(task.desiredState, getState(task))
    slots.set(key, isFine || slots.get(key) === true)
  }
  return [...slots.values()].includes(false)
}
