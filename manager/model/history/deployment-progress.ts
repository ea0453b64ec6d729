/**
 * Says how far the services that a deployment created or changed have got. It reads only the store,
 * so a new leader goes on. `verification.ts` gives the verdict.
 */

import { MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import type { Canary, Service, Stack, Task } from '../../../proto/gen/objects.ts'
import type { Verification } from '../../../proto/gen/verification.ts'
import { isWanted } from '../../../proto/task-state.ts'
import { hasReason } from '../../../rules/reasons/codes.ts'
import type { View } from '../../store/view.ts'
import { findRefusal } from '../checkpoints/refusal.ts'
import { listReachable, stateOf } from '../checkpoints/sets.ts'
import { isJob, isScheduled } from '../mode.ts'
import { isDatabasePort } from '../specs/private-ports.ts'
import { findPreviewData, isDataUnderWay } from '../stack-settings/preview-data.ts'
import { awaitsCheckpoint, isWaiting, replacesTasks } from '../start-order.ts'
import { compareAge, getState } from '../task.ts'
import { findCurrentStatus, isPaused, isRollback, isUnderWay } from '../update-status.ts'
import { followsRun, isOneTime, RUN_MS } from './one-time.ts'
import { gatherEvidence, hasJobFailed, isOwnFailure, judgeTasks, type Moment } from './result.ts'
import { describeCut, findUnfinishedRun, isSpared } from './unfinished-run.ts'

/** A service without tasks looks finished, so the control loops get this long to create them. */
const SETTLE_MS = 2 * SECOND_MS
/** A service that does not run fails when nothing has moved for this long. */
const START_MS = 10 * MINUTE_MS
/** A new service often crashes once or twice until its database is up. */
const FAILURES_MAX = 3
/** A new database may need this long to create its files. Until it listens, no crash of others counts. */
const DATABASE_MS = 5 * MINUTE_MS
/** A job without a limit of attempts may fail for this long, because it may wait for its database. */
const RETRIES_MS = 3 * MINUTE_MS
/** An atomic deployment waits only this long for a task that reports why it cannot start. */
const STUCK_MS = 30 * SECOND_MS

export type Progress = {
  /** `late` is a failure for lack of progress, and `held` waits for a user. */
  readonly kind: Finding['kind'] | 'late'
  readonly reason: string
  /** The service that the reason is about. */
  readonly service?: Service
  /** The cluster time at which time alone may change the result. */
  readonly nextMs?: number
}

/** `busy` ends by itself. `starting` may never end, so it has a time limit. */
type Finding = {
  readonly kind: 'done' | 'failed' | 'held' | 'busy' | 'starting'
  readonly text: string
  readonly nextMs?: number
}

const DONE: Finding = { kind: 'done', text: '' }

/** `revision` is undefined for a service that was changed alone. */
export function judgeProgress(
  at: Moment,
  revision: Stack | undefined,
  run: Verification,
): Progress {
  const data = revision && findPreviewData(at.view, revision.name)
  if (isDataUnderWay(data)) return { kind: 'busy', reason: 'the preview waits for its data' }
  const services = [...run.specVersions.keys()].flatMap((id) => at.view.services.get(id) ?? [])
  const findings = services.map((service) => {
    const isGone = revision ? isReplaced(revision, service) : wasUndone(service, run)
    const { text, ...found } = isGone
      ? judgeReplaced(at, service, run)
      : judgeCurrent(at, service, run)
    return { ...found, reason: `service ${service.spec?.annotations?.name} ${text}`, service }
  })
  // The update of a service pauses while it waits for a failed or a long job, which has the last word.
  const causes = findings.filter(({ service }) => !isWaiting(service))
  const worst =
    findWorst(causes, ['failed', 'busy']) ??
    findWorst(findings, ['failed', 'busy', 'held', 'starting'])
  if (worst === undefined) {
    const nextMs = run.startedClusterMs + SETTLE_MS
    return {
      kind: services.some((each) => !isScheduled(each)) && at.now < nextMs ? 'starting' : 'done',
      reason: '',
      nextMs,
    }
  }
  if (worst.kind !== 'starting') return worst
  const movedMs = services.reduce(
    (ms, each) => Math.max(ms, getMovedMs(at, each), getReleasedMs(at, each)),
    0,
  )
  const lateMs = Math.max(run.startedClusterMs, movedMs, data?.endedMs ?? 0) + START_MS
  const nextMs = Math.min(lateMs, ...findings.map((each) => each.nextMs ?? Infinity))
  return at.now >= lateMs ? { ...worst, kind: 'late' } : { ...worst, nextMs }
}

function findWorst(
  all: readonly Progress[],
  kinds: readonly Progress['kind'][],
): Progress | undefined {
  return kinds.flatMap((kind) => all.find((each) => each.kind === kind) ?? [])[0]
}

/** Returns whether an explicit failure action or a failed canary has rolled the service back. */
export function wasUndone(service: Service, { specVersions }: Verification): boolean {
  return (
    service.specVersion > (specVersions.get(service.id) ?? 0) &&
    isRollback(findCurrentStatus(service))
  )
}

/** Returns why a task has not been able to start for too long, or undefined if none is stuck. */
export function findStuck({ view, now }: Moment, service: Service): string | undefined {
  const stuck = [...view.tasks.by('service', service.id)].find((task) => {
    const state = getState(task)
    // A pending task that is only to be ready waits for the end of the previous one.
    const isDue = state === 'preparing' || (state === 'pending' && task.desiredState !== 'ready')
    return (
      isDue &&
      isWanted(task.desiredState) &&
      task.status?.error &&
      !hasReason(task.status, 'volume-at-work') &&
      now >= task.createdClusterMs + STUCK_MS
    )
  })
  return stuck?.status?.error
}

/** Returns whether the service has other tasks than the revision gave it. */
export function isReplaced({ services }: Stack, service: Service): boolean {
  const name = service.spec?.annotations?.name
  const spec = services.find(({ annotations }) => annotations?.name === name)
  return spec !== undefined && replacesTasks({ ...service, spec }, service)
}

/** The service has rolled itself back, or somebody has updated it since. */
function judgeReplaced(at: Moment, service: Service, run: Verification): Finding {
  const version = run.specVersions.get(service.id)
  const status = findCurrentStatus(service)
  const hasFailed =
    isRollback(status) &&
    service.history.some(({ number, result }) => number >= (version ?? 0) && result === 'failed')
  return hasFailed ? newFailure(at, service, run, 'could not be updated') : DONE
}

function judgeCurrent(at: Moment, service: Service, run: Verification): Finding {
  const { view, now } = at
  // A deployment only stores a scheduled job. Its last run may be that of an earlier commit.
  if (isScheduled(service)) return DONE
  const tasks = [...view.tasks.by('service', service.id)]
  const unfinished = findUnfinishedRun(service, tasks)
  // Going back runs no one-time service, so it does not answer for an earlier run.
  const isPast =
    run.change !== 'deployment' &&
    (unfinished?.desiredClusterMs ?? Infinity) <= run.startedClusterMs
  if (isPast || isSpared(service, tasks)) return DONE
  const status = findCurrentStatus(service)
  const refusal = findRefusal(view, service)
  // A second rollback of one service would have no spec to return to.
  const way = isRollback(status) && service.verification === run ? " (use 'service update')" : ''
  if (refusal !== undefined) return { kind: 'failed', text: `was not started: ${refusal}${way}` }
  if (isPaused(status))
    return hasReason(status, 'paused-on-request')
      ? { kind: 'held', text: 'has a paused update' }
      : newFailure(at, service, run, 'could not be updated')
  if (awaitsCheckpoint(service)) return { kind: 'busy', text: 'waits for a checkpoint' }
  if (isWaiting(service)) return { kind: 'starting', text: 'waits for other services' }
  if (service.canary !== undefined) return judgeCanary(service.canary)
  if (isUnderWay(status)) return { kind: 'busy', text: 'is being updated' }
  if (unfinished !== undefined && !isOwnFailure(unfinished))
    return { kind: 'failed', text: `was cut short: ${describeCut(view, unfinished)}` }
  const wanted = tasks.filter(({ desiredState }) => isWanted(desiredState))
  const reason = wanted.find((task) => task.status?.error)?.status?.error
  const starting: Finding = {
    kind: 'starting',
    text: `is not running${reason ? `: ${reason}` : ''}`,
  }
  if (isJob(service)) {
    if (hasJobFailed(view, service)) return newFailure(at, service, run, 'has failed')
    if (judgeTasks(at, service) === 'succeeded') return DONE
    const failed = listFailures(at, service, run)
    const isEndless = !service.spec?.task?.restart?.maxAttempts && failed.length >= FAILURES_MAX
    if (isEndless && now >= Math.max(run.startedClusterMs, getReleasedMs(at, service)) + RETRIES_MS)
      return newFailure(at, service, run, 'keeps failing')
    const isRunning = tasks.some((task) => getState(task) === 'running')
    return isRunning ? { kind: 'busy', text: 'is running' } : starting
  }
  const runEndMs = run.change === 'deployment' ? getRunEndMs(service, tasks) : 0
  if (now < runEndMs) return { kind: 'busy', text: 'is running', nextMs: runEndMs }
  if (hasLeftPorts(service, tasks, run))
    return {
      kind: 'failed',
      text: 'has ended with code 0, so its ports do not answer: keep its program in the foreground',
    }
  const failures = listFailures(at, service, run)
  const { steadyMs } = gatherEvidence(view, service)
  if (now >= steadyMs || wanted.length + failures.length === 0) return DONE
  if (steadyMs < Infinity)
    return { ...starting, ...(!reason && { text: 'has only just started' }), nextMs: steadyMs }
  const patientMs = run.startedClusterMs + DATABASE_MS
  const version = now < patientMs ? getListeningVersion(view, service, run) : 0
  const counted = failures.filter(({ meta }) => (meta?.version ?? 0) >= version)
  if (wanted.length === 0 || counted.length >= FAILURES_MAX * wanted.length)
    return newFailure(at, service, run, 'does not start')
  return version > 0 ? { ...starting, nextMs: patientMs } : starting
}

/** A program that ends with 0 is done, unless somebody is meant to reach it. */
function hasLeftPorts({ spec }: Service, tasks: readonly Task[], run: Verification): boolean {
  return (
    spec?.endpoint?.ports[0] !== undefined &&
    !tasks.some(({ desiredState }) => isWanted(desiredState)) &&
    tasks.some(
      (task) => getState(task) === 'complete' && task.createdClusterMs >= run.startedClusterMs,
    )
  )
}

/**
 * Returns a version of the store since which the deployment's other new databases listen. That is
 * infinite while one does not, and 0 if there is none.
 */
function getListeningVersion(view: View, service: Service, run: Verification): number {
  return [...run.specVersions.keys()]
    .flatMap((id) => (id === service.id ? [] : (view.services.get(id) ?? [])))
    .filter(
      (each) => !isJob(each) && each.updateStatus === undefined && isDatabasePort(each.spec, 0),
    )
    .flatMap(({ id }) => [...view.tasks.by('service', id)])
    .filter(({ desiredState }) => isWanted(desiredState))
    .map(({ meta, status }) =>
      status?.activity?.listeningPorts[0] ? (meta?.version ?? 0) : Infinity,
    )
    .reduce((latest, version) => Math.max(latest, version), 0)
}

/** Returns until when the deployment waits for the end of a one-time service. It may have become a server. */
function getRunEndMs(service: Service, tasks: readonly Task[]): number {
  if (!isOneTime(service, []) || !isOneTime(service, tasks)) return 0
  return tasks
    .filter((task) => isWanted(task.desiredState) && getState(task) === 'running')
    .filter((task) => followsRun(task, tasks))
    .reduce((ms, task) => Math.max(ms, task.runningClusterMs + RUN_MS), 0)
}

function newFailure(at: Moment, service: Service, run: Verification, what: string): Finding {
  const status = findCurrentStatus(service)
  // A task that no node has taken has not ended, and only the update has counted it.
  const last =
    listFailures(at, service, run).at(-1) ?? at.view.tasks.get(status?.failedTaskIds.at(-1) ?? '')
  const newest = [...at.view.tasks.by('service', service.id)].sort(compareAge).at(-1)
  const isCut = isJob(service) && newest !== undefined && getState(newest) !== 'complete'
  const cause = last?.status?.error || (isCut ? describeCut(at.view, newest) : status?.message)
  return { kind: 'failed', text: cause ? `${what}: ${cause}` : what }
}

/** Returns the tasks that the deployment created and that have failed, oldest first. */
export function listFailures(
  { view }: Moment,
  { id }: Service,
  run: Verification,
): readonly Task[] {
  // The old version still gets new tasks during a canary, and while the service waits for others.
  const version = run.specVersions.get(id) ?? 0
  return [...view.tasks.by('service', id)]
    .filter((task) =>
      run.change === 'restore'
        ? task.endedClusterMs >= run.startedClusterMs
        : task.createdClusterMs >= run.startedClusterMs && task.specVersion >= version,
    )
    .filter(isOwnFailure)
    .sort((left, right) => left.endedClusterMs - right.endedClusterMs)
}

/** Returns when the service's update or job ended, for which others may have waited. */
function getMovedMs({ view }: Moment, service: Service): number {
  if (isScheduled(service)) return 0
  if (!isJob(service)) return findCurrentStatus(service)?.convergedClusterMs ?? 0
  const tasks = [...view.tasks.by('service', service.id)]
  return tasks.reduce((ms, { endedClusterMs }) => Math.max(ms, endedClusterMs), 0)
}

/** Returns when the service stopped waiting for a checkpoint. */
function getReleasedMs({ view }: Moment, service: Service): number {
  return listReachable(view, service).reduce(
    (ms, each) => Math.max(ms, stateOf(each).releasedMs),
    0,
  )
}

function judgeCanary({ isReady, settings, failure }: Canary): Finding {
  return isReady && settings?.isAutomatic !== true && failure === ''
    ? { kind: 'held', text: 'has a canary that waits for promotion' }
    : { kind: 'busy', text: 'has a canary' }
}
