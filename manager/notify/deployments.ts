/**
 * Reports the managers' verdicts on deployments, and on jobs that have no schedule. A deployment is a change
 * that replaces tasks. The services of a stack share one report, so they give one message, even if
 * a Docker client changes them one by one.
 *
 * A failure is reported at once, for all services that have changed. The rollback that follows adds
 * no message unless it fails too.
 */

import { MINUTE_MS } from '../../lib/clock.ts'
import {
  type Destination,
  emptyReport,
  type Report,
  type ReportedVersion,
  type ReportUpdate,
} from '../../proto/gen/notify.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { Verification } from '../../proto/gen/verification.ts'
import { nameOf } from '../../proto/object-name.ts'
import { isDeployed } from '../model/history/changes.ts'
import { judgeService } from '../model/history/result.ts'
import { findLastVerification, hasEnded } from '../model/history/verification.ts'
import { findCurrentStatus } from '../model/update-status.ts'
import { isolate } from '../store/runner.ts'
import { describeFailures, describeSubject, type Failure, listFailures } from './failed-changes.ts'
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

/** Changes that are further apart do not wait for each other, so a canary holds up nothing else. */
const GAP_MS = MINUTE_MS
/** For this long, a failed deployment explains all problems of its services. */
const AFTERMATH_MS = MINUTE_MS

type Unit = {
  readonly id: string
  readonly services: readonly Service[]
  readonly stored: Report | undefined
  /** The stored versions, by the service's ID. */
  readonly reported: ReadonlyMap<string, ReportedVersion>
}

/** A service whose tasks were replaced since the last message, with the verdict on that change. */
type Rollout = { readonly service: Service; readonly verification: Verification }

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
      .flatMap((service) => {
        const verification = findLastVerification(view, service)
        return verification ? [{ service, verification }] : []
      })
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
  const toldMs = Math.max(sinceMs, unit.stored?.changedMs ?? 0)
  const failures = listFailures(survey.view, unit.services, toldMs)
  if (failures.length === 0) return findSuccess(survey, unit, rollouts)
  if (!failures.every(({ verification }) => hasEnded(verification))) return undefined
  return reportFailures(survey, unit, failures, rollouts)
}

function reportFailures(
  survey: Survey,
  unit: Unit,
  failures: readonly Failure[],
  rollouts: readonly Rollout[],
): ReportUpdate {
  const { view, now, destinations } = survey
  const { stored } = unit
  const lastMs = Math.max(...failures.map(({ verification }) => verification.endedClusterMs))
  // A deployment that has begun since gets a message of its own.
  const covered = rollouts.filter(
    ({ verification }) =>
      verification.change !== 'deployment' || verification.startedClusterMs < lastMs,
  )
  const report = {
    ...withVersions(unit, covered, true),
    isFailed: true,
    changedMs: Math.max(now, lastMs),
  }
  // Another service of a deployment that was reported as failed adds nothing when it is undone.
  const isKnown = failures.every(
    ({ verification: { rollbackRevision, startedClusterMs } }) =>
      rollbackRevision > 0 && stored?.isFailed && startedClusterMs < stored.changedMs,
  )
  if (isKnown) return newUpdate(view, report)
  const message = describeFailures(view, failures)
  // A new service that keeps failing is a problem with a fix and an end. That is the better message.
  const isListed = failures.every(
    ({ subject, verification }) =>
      verification.formerRevision === 0 &&
      verification.change === 'deployment' &&
      survey.troubledIds.has(subject.id),
  )
  const asProblem = { kind: 'problem', stack: message.stack } as const
  const ids = listIds(
    destinations.filter((each) => wants(each, message) && !(isListed && wants(each, asProblem))),
  )
  return newUpdate(view, { ...report, destinationIds: ids }, message, ids)
}

function findSuccess(
  survey: Survey,
  unit: Unit,
  rollouts: readonly Rollout[],
): ReportUpdate | undefined {
  const ended = splitAtGaps(rollouts).find((batch) =>
    batch.every(({ verification }) => hasEnded(verification)),
  )
  if (ended === undefined) return undefined
  const done = ended.filter(({ verification }) => verification.state === 'passed')
  const versions = withVersions(unit, ended, false)
  if (done.every((each) => isRollback(each) && unit.reported.get(each.service.id)?.isFailed))
    return newUpdate(survey.view, versions)
  const message = describeSuccess(done)
  const isQuiet = done.every(({ service }) => hasQuietLabel(service.spec?.annotations?.labels))
  const recipients = survey.destinations.filter(
    (each) =>
      wants(each, message) &&
      done.some(({ service }) => trialMsOf(service) > each.sinceMs) &&
      wantsSuccess(each, unit.stored, isQuiet),
  )
  const report = { ...versions, isFailed: false, destinationIds: [] }
  return newUpdate(survey.view, report, message, listIds(recipients))
}

function isRollback({ verification }: Rollout): boolean {
  return verification.change === 'rollback'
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

function describeSuccess(rollouts: readonly Rollout[]): Message {
  const { kind, stack, subject } = describeSubject(rollouts.map(({ service }) => service))
  const verb = rollouts.every(isRollback) ? 'was rolled back' : 'was deployed'
  const title = `${subject} ${kind === 'job' ? 'has succeeded' : verb}`
  return { kind, status: 'succeeded', stack, title, text: joinLines(describeChanges(rollouts)) }
}

function describeChanges(rollouts: readonly Rollout[]): readonly string[] {
  const revisions = rollouts.map(({ service }) => ({
    name: nameOf(service),
    ...service.history.find(isDeployed),
  }))
  const changes = revisions.flatMap(({ name, changes }) =>
    changes?.[0] ? `Change of ${name}: ${changes.join(', ')}` : [],
  )
  const authors = new Set(revisions.flatMap(({ author }) => author || []))
  return [...abridge(changes), ...(authors.size > 0 ? [`By: ${[...authors].join(', ')}`] : [])]
}

function getReportId({ id, spec }: Service): string {
  const stack = getStack(spec?.annotations?.labels)
  return stack === '' ? `service/${id}` : `stack/${stack}`
}

function trialMsOf({ trial }: Service): number {
  return trial?.startedClusterMs ?? 0
}
