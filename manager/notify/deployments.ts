/**
 * Reports the results of deployments, and of jobs that have no schedule. A deployment is a change
 * that replaces tasks. The services of a stack share one report, so they give one message, even if
 * a Docker client changes them one by one.
 *
 * A failure is reported at once, for all services that have changed. The rollback that follows adds
 * no message unless it fails too.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import {
  type Destination,
  emptyReport,
  type Report,
  type ReportedVersion,
  type ReportUpdate,
} from '../../proto/gen/notify.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { judgeService } from '../model/history/result.ts'
import { isJob, isScheduled } from '../model/mode.ts'
import { findCurrentStatus } from '../model/update-status.ts'
import { isolate } from '../store/runner.ts'
import { describeFailedCommit, findLastCommit, isCoveredByCommit } from './commits.ts'
import { judgeRollout, type Rollout } from './rollout.ts'
import {
  abridge,
  type Findings,
  getStack,
  hasQuietLabel,
  joinLines,
  listIds,
  type Message,
  newUpdate,
  type Survey,
  wants,
  wantsSuccess,
  wasTold,
} from './survey.ts'
import { describeFailedVerification, isUnverified } from './verifications.ts'

/** Changes that are further apart do not wait for each other, so a canary holds up nothing else. */
const GAP_MS = MINUTE_MS
/** The control loops need a moment to replace a task that has ended. */
const SETTLE_MS = SECOND_MS
/** New tasks often fail until another service is up. */
const FAILING_MS = MINUTE_MS
/** For this long, a failed deployment explains all problems of its services. */
const AFTERMATH_MS = MINUTE_MS

type Unit = {
  readonly id: string
  readonly services: readonly Service[]
  readonly stored: Report | undefined
  /** The stored versions, by the service's ID. */
  readonly reported: ReadonlyMap<string, ReportedVersion>
}

export function surveyDeployments(survey: Survey): Findings {
  const { view, destinations } = survey
  const sinceMs = Math.min(...destinations.map((each) => each.sinceMs))
  const unscheduled = [...view.services.list()].filter(({ spec }) => spec?.schedule === undefined)
  const groups = Map.groupBy(unscheduled, getReportId)
  const updates = [...groups].flatMap(([id, services]) => {
    const stored = view.reports.get(id)
    const reported = new Map(stored?.versions.map((each) => [each.serviceId, each]))
    const rollouts = services
      .filter((each) => trialMsOf(each) > Math.max(sinceMs, reported.get(each.id)?.trialMs ?? 0))
      .sort((left, right) => trialMsOf(left) - trialMsOf(right))
      .flatMap(
        (each) =>
          isolate('services', each.id, () =>
            judgeRollout(survey, each, reported.get(each.id)?.specVersion ?? 0),
          ) ?? [],
      )
    return (
      isolate('services', services[0]?.id ?? id, () =>
        findResult(survey, { id, services, stored, reported }, rollouts, sinceMs),
      ) ?? []
    )
  })
  return { updates, neededIds: [...groups.keys()] }
}

/**
 * Returns whether a reported deployment explains a problem of the service, which began at the
 * wall-clock time `sinceMs`.
 */
export function isExplained(
  survey: Survey,
  { serviceId, sinceMs }: { readonly serviceId: string; readonly sinceMs: number },
  destination: Destination,
): boolean {
  const { view, now } = survey
  const service = view.services.get(serviceId)
  const report = service && view.reports.get(getReportId(service))
  const version = report?.versions.find((each) => each.serviceId === serviceId)
  if (service === undefined || report === undefined || version === undefined) return false
  // The list keeps a problem for a while after a rollback or a correction has ended it.
  const isOutdated = sinceMs < (service.history[0]?.createdMs ?? 0)
  if (isOutdated && now < trialMsOf(service) + AFTERMATH_MS) return true
  if (!version.isFailed || !wasTold(report, destination)) return false
  return (
    now < report.changedMs + AFTERMATH_MS ||
    findCurrentStatus(service)?.state === 'rollback-started' ||
    (trialMsOf(service) === version.trialMs && judgeService(survey, service) === 'failed')
  )
}

function findResult(
  survey: Survey,
  unit: Unit,
  rollouts: readonly Rollout[],
  sinceMs: number,
): ReportUpdate | undefined {
  const { view, now, destinations } = survey
  const stack = getStack(unit.services[0]?.spec?.annotations?.labels)
  const commit = findLastCommit(view, stack)
  const toldMs = Math.max(sinceMs, unit.stored?.changedMs ?? 0)
  const unverified = describeFailedVerification(view, stack, toldMs)
  // The managers judge the whole deployment. Only tasks that keep failing may be listed before that.
  if (unverified === undefined && (commit?.state === 'deploying' || isUnverified(view, stack))) {
    const failing = rollouts.filter(({ state }) => state === 'failing')
    return findFailure(survey, unit, failing)
  }
  const failure = unverified ?? describeFailedCommit(stack, commit, toldMs)
  if (failure === undefined)
    return findFailure(survey, unit, rollouts) ?? findSuccess(survey, unit, rollouts)
  const ids = listIds(destinations.filter((each) => wants(each, failure)))
  // A deployment that has begun since gets a message of its own.
  const covered = isUnverified(view, stack) ? [] : rollouts
  const report = { ...withVersions(unit, covered, true), destinationIds: ids }
  return newUpdate(view, { ...report, isFailed: true, changedMs: now }, failure, ids)
}

function findFailure(
  survey: Survey,
  unit: Unit,
  rollouts: readonly Rollout[],
): ReportUpdate | undefined {
  const failed = rollouts.filter((rollout) => hasFailed(survey, rollout))
  if (failed.length === 0) return undefined
  // Another service of a deployment that was reported as failed adds nothing when it is undone.
  if (failed.every((each) => each.state === 'undone' && followsFailure(unit, each)))
    return newUpdate(survey.view, withVersions(unit, failed, true))
  const message = describeFailure(failed, rollouts)
  // Tasks that keep failing are a problem with a fix and an end. That is the better message.
  const isListed = failed.every(
    (each) =>
      each.state === 'failing' &&
      hasProblem(survey, each) &&
      !isCoveredByCommit(survey, message.stack, each.service.id),
  )
  const asProblem = { kind: 'problem', stack: message.stack } as const
  const ids = listIds(
    listRecipients(survey, message, rollouts).filter(
      (each) => !(isListed && wants(each, asProblem)),
    ),
  )
  const report = withVersions(unit, rollouts, true)
  const told = { ...report, isFailed: true, destinationIds: ids, changedMs: survey.now }
  return newUpdate(survey.view, told, message, ids)
}

function hasFailed(survey: Survey, rollout: Rollout): boolean {
  const { state, service } = rollout
  const key = `${state} ${service.id} ${trialMsOf(service)}`
  if (state === 'failing') return survey.hasLasted(key, FAILING_MS) || hasProblem(survey, rollout)
  if (state === 'failed') return !isJob(service) || survey.hasLasted(key, SETTLE_MS)
  return state === 'undone'
}

function hasProblem({ troubledIds }: Survey, { service }: Rollout): boolean {
  return troubledIds.has(service.id)
}

function followsFailure({ reported }: Unit, { service, revision }: Rollout): boolean {
  const version = reported.get(service.id)
  return version?.isFailed === true && (revision?.number ?? 0) <= version.specVersion
}

function findSuccess(
  survey: Survey,
  unit: Unit,
  rollouts: readonly Rollout[],
): ReportUpdate | undefined {
  const done = splitAtGaps(rollouts).find((batch) => {
    const key = batch.map(({ service }) => `${service.id} ${trialMsOf(service)}`).join()
    const isDone = batch.every(({ state }) => state === 'succeeded')
    // Asking about a busy batch keeps the surveys going, because time alone can end it.
    return survey.hasLasted(`${isDone} ${key}`, SETTLE_MS) && isDone
  })
  if (done === undefined) return undefined
  if (done.every((each) => each.isRollback && unit.reported.get(each.service.id)?.isFailed))
    return newUpdate(survey.view, withVersions(unit, done, false))
  const message = describeSuccess(done)
  const isQuiet = done.every(({ service }) => hasQuietLabel(service.spec?.annotations?.labels))
  const recipients = listRecipients(survey, message, done).filter((each) =>
    wantsSuccess(each, unit.stored, isQuiet),
  )
  const report = { ...withVersions(unit, done, false), isFailed: false, destinationIds: [] }
  return newUpdate(survey.view, report, message, listIds(recipients))
}

function splitAtGaps(rollouts: readonly Rollout[]): readonly (readonly Rollout[])[] {
  const batches: Rollout[][] = []
  let lastMs = -Infinity
  for (const rollout of rollouts) {
    if (trialMsOf(rollout.service) - lastMs > GAP_MS) batches.push([])
    batches.at(-1)?.push(rollout)
    lastMs = trialMsOf(rollout.service)
  }
  return batches
}

function listRecipients(
  { destinations }: Survey,
  message: Message,
  rollouts: readonly Rollout[],
): readonly Destination[] {
  return destinations.filter(
    (each) =>
      wants(each, message) && rollouts.some(({ service }) => trialMsOf(service) > each.sinceMs),
  )
}

function withVersions(unit: Unit, rollouts: readonly Rollout[], isFailed: boolean): Report {
  const covered = new Set(rollouts.map(({ service }) => service))
  const versions = unit.services.flatMap((service) => {
    const { id: serviceId, specVersion } = service
    return covered.has(service)
      ? { serviceId, specVersion, trialMs: trialMsOf(service), isFailed }
      : (unit.reported.get(serviceId) ?? [])
  })
  return { ...(unit.stored ?? emptyReport), id: unit.id, versions }
}

function describeFailure(failed: readonly Rollout[], rollouts: readonly Rollout[]): Message {
  const { kind, stack, subject } = describeSubject(rollouts)
  const isUndone = failed.some(({ state }) => state === 'undone')
  const noun = !isUndone && failed.every(({ isRollback }) => isRollback) ? 'rollback' : 'deployment'
  const what = kind === 'job' ? subject : `the ${noun} of ${subject}`
  const text = joinLines([
    ...abridge(failed.map(({ service, reason }) => `${nameOf(service)}: ${reason}`)),
    ...describeChanges(rollouts),
    failed[0] && `Details: tsswarm service ps --no-trunc ${nameOf(failed[0].service)}`,
  ])
  const title = `${what} has failed${isUndone ? ', and is rolled back' : ''}`
  return { kind, status: 'failed', stack, title, text }
}

function describeSuccess(rollouts: readonly Rollout[]): Message {
  const { kind, stack, subject } = describeSubject(rollouts)
  const verb = rollouts.every(({ isRollback }) => isRollback) ? 'was rolled back' : 'was deployed'
  const title = `${subject} ${kind === 'job' ? 'has succeeded' : verb}`
  return { kind, status: 'succeeded', stack, title, text: joinLines(describeChanges(rollouts)) }
}

function describeSubject(rollouts: readonly Rollout[]) {
  const [first, ...others] = rollouts.map(({ service }) => service)
  const stack = getStack(first?.spec?.annotations?.labels)
  const name = first ? nameOf(first) : ''
  if (first && isJob(first) && !isScheduled(first) && others.length === 0)
    return { kind: 'job', stack, subject: `job ${name}` } as const
  const subject = stack === '' ? `service ${name}` : `stack ${stack}`
  return { kind: 'deployment', stack, subject } as const
}

function describeChanges(rollouts: readonly Rollout[]): readonly string[] {
  const changes = rollouts.flatMap(({ service, revision }) =>
    revision?.changes[0] ? `Change of ${nameOf(service)}: ${revision.changes.join(', ')}` : [],
  )
  const authors = new Set(rollouts.flatMap(({ revision }) => revision?.author || []))
  return [...abridge(changes), ...(authors.size > 0 ? [`By: ${[...authors].join(', ')}`] : [])]
}

function getReportId({ id, spec }: Service): string {
  const stack = getStack(spec?.annotations?.labels)
  return stack === '' ? `service/${id}` : `stack/${stack}`
}

function trialMsOf({ trial }: Service): number {
  return trial?.startedClusterMs ?? 0
}

function nameOf({ id, spec }: Service): string {
  return spec?.annotations?.name ?? id
}
