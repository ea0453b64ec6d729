/**
 * Judges a change of a stack or service whose verification is open (docs/failed-deployments.md). It
 * has passed once its services run, and neither their tasks nor the stack's routes have failed for the
 * time of the watch. The result follows from the store alone. `manager/verification` stores it, and
 * rolls back. Commands, histories and notifications read what is stored.
 */
import { MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import type { Node, Service, Stack, Task } from '../../../proto/gen/objects.ts'
import type { RouteTrouble, Verification } from '../../../proto/gen/verification.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { isTerminal, isWanted } from '../../../proto/task-state.ts'
import { nameKey, slotKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { isJob, isScheduled } from '../mode.ts'
import { nameOfNode } from '../node.ts'
import { findStackName, listRevisions, listStackServices } from '../stacks.ts'
import { isWaiting } from '../start-order.ts'
import { getState } from '../task.ts'
import { findCurrentStatus, isUnderWay } from '../update-status.ts'
import { isNodeUp } from '../volumes/homes.ts'
import {
  findStuck,
  isReplaced,
  judgeProgress,
  listFailures,
  wasUndone,
} from './deployment-progress.ts'
import { FRESH_MS, getChangedMs, type Moment } from './result.ts'
import { findSilentService, type SilentService } from './silent-ports.ts'

/** A new site may install itself for this long, and a site may wait this long for a host. */
const PATIENCE_MS = 3 * MINUTE_MS
/** The errors of visitors are reported for this long after they have ended. */
const ECHO_MS = 15 * SECOND_MS
const TASKS_MAX = 3

/** What a verification is stored with: the revision of a stack, or a service that was changed alone. */
export type Subject = Stack | Service

export type Failure = {
  readonly kind: 'failed'
  readonly reason: string
  /** Why a rollback would not help, or ''. */
  readonly obstacle: string
  readonly culpritId: string
  readonly tasks: Verification['tasks']
}

export type Judgement =
  | { readonly kind: 'passed' | 'replaced' }
  /** `nextMs` is the cluster time at which time alone may change the result. */
  | {
      readonly kind: 'open' | 'held'
      readonly reason: string
      readonly nextMs?: number | undefined
    }
  | Failure

type Case = Moment & {
  readonly verification: Verification
  /** All services of the stack, and those that have changed. */
  readonly services: readonly Service[]
  readonly changed: readonly Service[]
}

export function isStack(subject: Subject): subject is Stack {
  return 'revision' in subject
}

export function judgeVerification(
  at: Moment,
  subject: Subject,
  verification: Verification,
): Judgement {
  const services = listServices(at.view, subject)
  if (isOvertaken(at.view, subject, verification)) return { kind: 'replaced' }
  if (verification.awaitsData) return { kind: 'open', reason: 'the data is being restored' }
  // A change of one service may be the fix, so its verdict comes first.
  const later =
    isStack(subject) &&
    services.find((each) => findLaterChange(each, verification) && isReplaced(subject, each))
  const changed = services.filter(({ id }) => verification.specVersions.has(id))
  const given = { ...at, verification, services, changed }
  const judgement: Judgement = later
    ? { kind: 'open', reason: `service ${nameOf(later)} was changed again` }
    : judge(given, isStack(subject) ? subject : undefined)
  return verification.isAtomic && judgement.kind === 'open'
    ? hurry(given, judgement.reason)
    : judgement
}

/** Returns the open verification of a change that a user has made to the service since this one. */
function findLaterChange(
  { verification: own, history }: Service,
  earlier: Verification,
): Verification | undefined {
  const isLater = own?.state === 'open' && own.startedClusterMs > earlier.startedClusterMs
  return isLater && own.watchMs > 0 && history[0]?.author !== '' ? own : undefined
}

/**
 * Returns whether a later change has taken the place of this one. A deployment outlasts the change of
 * one of its services, unless a failure of either is to stay. Nobody else would undo the other services.
 */
function isOvertaken(view: View, subject: Subject, verification: Verification): boolean {
  if (!isStack(subject))
    return (
      getChangedMs(subject) > verification.startedClusterMs &&
      !(wasUndone(subject, verification) && subject.history[0]?.author === '')
    )
  const services = listServices(view, subject)
  return (
    listRevisions(view, subject.name)[0]?.id !== subject.id ||
    services.length < subject.services.length ||
    services.some(
      (each) =>
        isReplaced(subject, each) &&
        each.history[0]?.author !== '' &&
        (verification.obstacle !== '' || isKept(each, findLaterChange(each, verification))),
    )
  )
}

/** A canary may wait for a user for any length of time. */
function isKept({ canary }: Service, own: Verification | undefined): boolean {
  return own?.change === 'deployment' && (own.obstacle !== '' || canary !== undefined)
}

/** An atomic deployment also fails at its deadline, and with a task that cannot start. */
function hurry(given: Case, reason: string): Judgement {
  const { now, verification, changed } = given
  for (const service of changed) {
    const error = findStuck(given, service)
    if (error) return blame(given, service, `service ${nameOf(service)} does not start: ${error}`)
  }
  if (now < (verification.deadlineClusterMs || Infinity))
    return { kind: 'open', reason, nextMs: now + SECOND_MS }
  const late = `it was not verified in time${reason && `: ${reason}`}`
  return { kind: 'failed', reason: late, obstacle: '', culpritId: '', tasks: new Map() }
}

function judge(given: Case, stack: Stack | undefined): Judgement {
  const { now, verification, changed } = given
  const { startedClusterMs, watchMs } = verification
  const { kind, reason, service, nextMs: dueMs } = judgeProgress(given, stack, verification)
  if (service !== undefined && (kind === 'failed' || kind === 'late'))
    return blame(given, service, reason, kind === 'late' ? findOutage(given) : undefined)
  if (kind === 'held') return { kind, reason }
  const crash = findCrash(given)
  if (crash !== undefined) return crash
  if (kind !== 'done') return { kind: 'open', reason, nextMs: dueMs }
  const upsMs = changed.map((each) => getUpMs(given, each))
  const settledMs = Math.max(startedClusterMs, ...upsMs.filter(Number.isFinite))
  const [worst] = verification.troubles
    .map((trouble) => ({ trouble, endMs: getDeadlineMs(given, trouble, settledMs) }))
    .sort((left, right) => left.endMs - right.endMs)
  if (worst !== undefined)
    return now < worst.endMs
      ? { kind: 'open', reason: describeTrouble(worst.trouble), nextMs: worst.endMs }
      : blameRoute(given, worst.trouble)
  const silent = watchMs > 0 ? findSilentService(given.view, changed) : undefined
  if (silent !== undefined)
    return now < silent.deadlineMs
      ? { kind: 'open', reason: silent.reason, nextMs: silent.deadlineMs }
      : blameSilence(given, silent)
  const nextMs = settledMs + watchMs
  const watching = `watching the new version for ${Math.round(watchMs / SECOND_MS)} s`
  return now < nextMs ? { kind: 'open', reason: watching, nextMs } : { kind: 'passed' }
}

/** Returns whether the leader is about to roll the change back, or to remove the new stack. */
export function isRollbackDue(verification: Verification): boolean {
  const { state, obstacle, rollbackRevision, isCommit } = verification
  return state === 'failed' && obstacle === '' && rollbackRevision === 0 && !isCommit
}

/** Returns whether the leader has yet to judge the subject's change, or to undo it. */
export function isPending(subject: Subject | undefined): boolean {
  const verification = subject?.verification
  return (
    verification !== undefined && (verification.state === 'open' || isRollbackDue(verification))
  )
}

/** Returns whether the failure of an atomic deployment removes its stack. */
export function removesStack({ isAtomic, formerRevision }: Verification): boolean {
  return isAtomic && formerRevision === 0
}

/** Returns whether the change has its last word: a verdict, and the rollback that a failure needs. */
export function hasEnded(verification: Verification): boolean {
  return (
    verification.state !== 'open' && (!isRollbackDue(verification) || removesStack(verification))
  )
}

/** Returns the services whose routes the change can break: those of its stack that still exist. */
export function listServices(view: View, subject: Subject): readonly Service[] {
  if (isStack(subject))
    return subject.services.flatMap((spec) => [
      ...view.services.by('name', nameKey(spec.annotations?.name ?? '')),
    ])
  const stack = findStackName(subject)
  return stack === undefined ? [subject] : listStackServices(view, stack)
}

/** Returns the verifications of a service's own changes by their revisions, newest first. */
export function listOwnVerifications(service: Service): ReadonlyMap<number, Verification> {
  const { id, verification, history } = service
  const all = [verification, ...history.map((entry) => entry.verification)].flatMap(
    (each) => each ?? [],
  )
  const byRevision = Map.groupBy(all, ({ specVersions }) => specVersions.get(id) ?? 0)
  return new Map([...byRevision].flatMap(([number, [last]]) => (last ? [[number, last]] : [])))
}

/** Returns the verification of the last change that has reached the service, alone or with its stack. */
export function findLastVerification(view: View, service: Service): Verification | undefined {
  const { id, verification: own } = service
  const ofStack = listRevisions(view, findStackName(service) ?? '')
    .map(({ verification }) => verification)
    .find((each) => each?.specVersions.has(id))
  const versionOf = (each: Verification | undefined): number => each?.specVersions.get(id) ?? 0
  return versionOf(ofStack) > versionOf(own) ? ofStack : own
}

/**
 * One crash fails an update, as it does while the update monitors the task. A task may crash until
 * the other services have started, or while a host is down. Then it must fail repeatedly.
 */
function findCrash(given: Case): Failure | undefined {
  const { view, changed, verification } = given
  for (const service of changed) {
    const status = findCurrentStatus(service)
    const isReplacing = status === undefined || isUnderWay(status)
    if (isJob(service) || (isReplacing && verification.change !== 'restore')) continue
    // The watch may have had no leader that knew of it. A crash long after it has another cause.
    const endMs =
      Math.max(status?.convergedClusterMs ?? 0, verification.startedClusterMs) +
      verification.watchMs +
      FRESH_MS
    const failures = listFailures(given, service, verification).filter(
      ({ endedClusterMs }) => changed.length > 1 || endedClusterMs < endMs,
    )
    if (failures.length === 0 || findOutage(given) !== undefined) continue
    const others = changed.filter((each) => each !== service)
    const isAlone = others.every(({ id }) =>
      [...view.tasks.by('service', id)]
        .filter(isLive)
        .every((task) => getState(task) === 'running'),
    )
    const fromMs = Math.max(isAlone ? 0 : Infinity, ...others.map((each) => getUpMs(given, each)))
    const crashes = failures.filter(({ endedClusterMs }) => endedClusterMs > fromMs)
    const slots = new Set([...view.tasks.by('service', service.id)].map(slotKey)).size
    const last = crashes.at(-1)
    if (!last || crashes.length / slots <= (service.spec?.update?.maxFailureRatio ?? 0)) continue
    const lifetimeMs = last.endedClusterMs - (last.runningClusterMs || last.endedClusterMs)
    const after = `has crashed after ${Math.round(lifetimeMs / SECOND_MS)} s`
    return blame(given, service, `service ${nameOf(service)} ${after}: ${last.status?.error}`)
  }
  return undefined
}

/**
 * Returns since when the service has been up without a failure, or when its job ended. It is Infinity
 * until then. A task that exits with 0 and is restarted does not move the time.
 */
function getUpMs(given: Case, service: Service): number {
  if (isScheduled(service)) return 0
  const tasks = [...given.view.tasks.by('service', service.id)]
  if (isJob(service))
    return tasks.some(isLive) ? Infinity : Math.max(0, ...tasks.map((each) => each.endedClusterMs))
  const status = findCurrentStatus(service)
  const isStarting = isWaiting(service) || (isUnderWay(status) && status?.convergedClusterMs === 0)
  if (isStarting) return Infinity
  const failedMs = listFailures(given, service, given.verification).at(-1)?.endedClusterMs ?? 0
  const fromMs = Math.max(failedMs, service.trial?.startedClusterMs ?? 0)
  return [...Map.groupBy(tasks, slotKey).values()]
    .map((slot) =>
      Math.min(...slot.map((each) => each.runningClusterMs).filter((ms) => ms >= fromMs)),
    )
    .reduce((most, ms) => (ms === Infinity ? most : Math.max(most, ms)), failedMs)
}

/** Returns when errors that go on fail the deployment. */
function getDeadlineMs(given: Case, trouble: RouteTrouble, settledMs: number): number {
  const { view, verification } = given
  const fromMs = Math.max(settledMs, trouble.sinceClusterMs)
  const lastMs = fromMs + Math.max(PATIENCE_MS, verification.watchMs)
  if (verification.newRoutes.includes(trouble.route) || findOutage(given)) return lastMs
  // After a host has gone or returned, the site gets its time anew, from the last start of a task.
  const tasks = listTasks(given)
  const turns = tasks
    .map(({ nodeId }) => view.nodes.get(nodeId)?.stateSinceMs ?? 0)
    .filter((ms) => ms > verification.startedClusterMs - PATIENCE_MS)
  const times = turns.length === 0 ? [] : [...turns, ...tasks.map((each) => each.runningClusterMs)]
  const calmMs = times.reduce((most, ms) => Math.max(most, ms), fromMs)
  return Math.min(lastMs, calmMs + Math.max(verification.watchMs, ECHO_MS))
}

/** Returns a node that is not ready, and for lack of which a service of the stack does not run. */
function findOutage(given: Case): Node | undefined {
  const { view, services, verification } = given
  for (const service of services) {
    const tasks = [...view.tasks.by('service', service.id)]
    const isServing = tasks.some(
      (task) => isLive(task) && getState(task) === 'running' && isNodeUp(view, task.nodeId),
    )
    // A version that crashes by itself is not excused by a task that was lost long ago.
    if (isServing || isJob(service) || listFailures(given, service, verification).length > 0)
      continue
    const lost = tasks.find(
      (task) => task.nodeId !== '' && !isNodeUp(view, task.nodeId) && !isTerminal(getState(task)),
    )
    if (lost !== undefined) return view.nodes.get(lost.nodeId)
  }
  return undefined
}

function blame(given: Case, service: Service, reason: string, outage?: Node): Failure {
  const failedBefore = given.verification.failedBeforeIds.includes(service.id)
  const before = failedBefore ? `service ${nameOf(service)} was failing before the deployment` : ''
  const last = listFailures(given, service, given.verification).at(-1)
  // A rejected task has no log.
  const tasks = nameTasks(last !== undefined && getState(last) === 'failed' ? [last] : [])
  const obstacle = describeOutage(outage) || before
  return { kind: 'failed', reason, obstacle, culpritId: service.id, tasks }
}

function blameSilence(given: Case, { service, task, reason, isOld }: SilentService): Failure {
  const before = isOld ? 'it did not answer before the deployment either' : ''
  const obstacle = describeOutage(findOutage(given)) || before
  return { kind: 'failed', reason, obstacle, culpritId: service.id, tasks: nameTasks([task]) }
}

/** A proxy may only pass the errors of another service on, so each changed service gives a log. */
function blameRoute(given: Case, trouble: RouteTrouble): Failure {
  const { view, services, changed } = given
  const routed = services.filter(({ id }) => id === trouble.serviceId)
  const live = [...new Set([...changed.filter((each) => !isJob(each)), ...routed])].flatMap(
    ({ id }) => [...view.tasks.by('service', id)].find(isLive) ?? [],
  )
  const tasks = nameTasks(live.slice(0, TASKS_MAX))
  const before = trouble.isOld ? 'the route was failing before the deployment' : ''
  const obstacle = describeOutage(findOutage(given)) || before
  return { kind: 'failed', reason: describeTrouble(trouble), obstacle, culpritId: '', tasks }
}

function nameTasks(tasks: readonly Task[]): Verification['tasks'] {
  return new Map(tasks.map(({ id, serviceAnnotations }) => [id, serviceAnnotations?.name ?? '']))
}

function describeTrouble({ route, symptom }: RouteTrouble): string {
  return `route ${route} fails: ${symptom}`
}

function describeOutage(node: Node | undefined): string {
  return node === undefined ? '' : `node ${nameOfNode(node)} is down, which may be the cause`
}

function listTasks({ view, services }: Case): readonly Task[] {
  return services
    .flatMap(({ id }) => [...view.tasks.by('service', id)])
    .filter((task) => !isTerminal(getState(task)))
}

function isLive(task: Task): boolean {
  return isWanted(task.desiredState) && !isTerminal(getState(task))
}
