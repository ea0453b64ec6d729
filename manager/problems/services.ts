/**
 * Finds services that lack tasks or keep failing, and updates that have failed. If a node, a volume or
 * a dependency explains the missing tasks, the service's problem follows that one.
 */

import { formatMilliseconds } from '../../lib/amount.ts'
import { DAY_MS, MINUTE_MS } from '../../lib/clock.ts'
import type { Node, Service, Task } from '../../proto/gen/objects.ts'
import { isActive, isWanted } from '../../proto/task-state.ts'
import { hasReason } from '../../rules/reasons/codes.ts'
import { matchesConstraints, parseConstraints } from '../model/constraint.ts'
import { isOneTime, rerunsInRollback } from '../model/history/one-time.ts'
import { describeCut, findUnfinishedRun, isSpared } from '../model/history/unfinished-run.ts'
import { findServiceLogin } from '../model/logins/logins.ts'
import { isJob, isScheduled } from '../model/mode.ts'
import { listAttachments } from '../model/networks.ts'
import { PendingTasks } from '../model/placement/pending-tasks.ts'
import { describeTaskWait } from '../model/start-order.ts'
import { getState, isOfOldIteration } from '../model/task.ts'
import { findCurrentStatus, isPaused, isUnderWay } from '../model/update-status.ts'
import { isolate } from '../store/runner.ts'
import { nameKey, slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import type { Facts } from './facts.ts'
import { keyOfLogin } from './logins.ts'
import { keyOfNode, type Problem, QUORUM_KEY, subjectOfService } from './problem.ts'
import { keyOfFailure } from './routing/failures.ts'
import { checkRoutes, type RouteEffect } from './routing/routes.ts'
import { adviseOnTask } from './task-advice.ts'
import {
  countReplicas,
  findBlockedTask,
  findLatestFailure,
  findLoop,
  hasFailed,
  listHistories,
} from './task-failures.ts'
import { checkVolumes, type VolumeWait } from './volumes.ts'

const DELAYS_MS = {
  /** A task may briefly wait for room that another task is about to leave. */
  blocked: 10_000,
  /** After a single failure, the next task runs within this time. */
  failed: 15_000,
  /** An update judges its own failures, and then pauses or rolls back. */
  updating: MINUTE_MS,
  /** Without an error, tasks are probably pulling a large image or starting slowly. */
  starting: 5 * MINUTE_MS,
} as const
/** One cause explains a service. After an outage, each service would otherwise list every node. */
const BLOCKING_NODES_MAX = 100

type Context = Facts & {
  readonly pending: PendingTasks
  readonly waits: ReadonlyMap<string, VolumeWait>
  readonly effects: ReadonlyMap<string, RouteEffect>
  /** The nodes that are down, or whose disk is full. */
  readonly ailing: readonly Node[]
}

/** Also returns the problems of volumes and routes, because they shape those of the services. */
export function findServiceProblems(facts: Facts): readonly Problem[] {
  const { view, suspects } = facts
  const volumes = checkVolumes(facts)
  const routes = checkRoutes(facts)
  const context: Context = {
    ...facts,
    pending: new PendingTasks(view),
    waits: volumes.waits,
    effects: routes.effects,
    ailing: [...view.nodes.list()].filter(
      ({ status, description }) => status?.state !== 'ready' || description?.diskFull,
    ),
  }
  const check = (service: Service): readonly Problem[] => {
    const tasks = [...view.tasks.by('service', service.id)]
    if (isJob(service)) return findStuckJob(context, service, tasks)
    if (isSpared(service, tasks) && !context.effects.has(service.id)) return []
    return [...findFailedUpdate(context, service, tasks), ...findLack(context, service, tasks)]
  }
  const ofServices = suspects.flatMap(
    (each) => isolate('services', each.id, () => check(each)) ?? [],
  )
  return [...volumes.problems, ...ofServices, ...routes.problems]
}

function findFailedUpdate(
  { view, wallMs }: Context,
  service: Service,
  tasks: readonly Task[],
): readonly Problem[] {
  const { updateStatus: status, previousSpec } = service
  // An automatic rollback leaves no previous spec, but a manual one does.
  const isReverted =
    findCurrentStatus(service)?.state === 'rollback-completed' &&
    previousSpec === undefined &&
    wallMs - (status?.completedMs ?? 0) < DAY_MS
  if (status === undefined || !(isPaused(status) || isReverted)) return []
  const problem = newProblem(service, isReverted ? 'rollback' : 'update')
  const { name } = problem.subject
  if (isReverted) {
    const title = `an update of "${name}" failed and was rolled back`
    const fix = `see tsswarm service ps --no-trunc ${name}`
    // A canary can be rolled back for its errors, although none of its tasks has failed.
    const cause = findLatestFailure(tasks)?.status?.error ?? status.message
    return [{ ...problem, severity: 'warning', title, cause, fix, isResult: true }]
  }
  const canGoBack = previousSpec && !rerunsInRollback(view, service, previousSpec)
  const back = canGoBack ? `, or roll back: tsswarm service rollback ${name}` : ''
  return [
    {
      ...problem,
      severity: hasReason(status, 'paused-on-request') ? 'warning' : 'problem',
      title: `the ${status.state === 'paused' ? 'update' : 'rollback'} of "${name}" is paused`,
      cause: status.message,
      fix: `update it again after you fix the cause${back}`,
    },
  ]
}

function findLack(context: Context, service: Service, tasks: readonly Task[]): readonly Problem[] {
  const { view, wallMs, pending, waits, effects } = context
  const { running, desired } = countReplicas(service, tasks)
  if (running >= desired && !tasks.some(hasFailed)) return []
  const histories = listHistories(view, service, tasks)
  const loop = findLoop(histories, wallMs)
  if (running >= desired && loop === undefined) return []
  const effect = effects.get(service.id)
  const hasFinished =
    histories.length >= desired &&
    histories.every(([last]) => last && getState(last) === 'complete')
  if (hasFinished && effect === undefined && isOneTime(service, tasks)) return []
  const problem: Problem = { ...newProblem(service, 'tasks'), ...(effect && { isOutage: true }) }
  const { name } = problem.subject
  const causeKey = service.routeFailure?.causeKey
  const title = `"${name}" has ${running} of ${desired} tasks running${effect ? `, so ${effect.text}` : ''}`
  const volume = waits.get(service.id)
  const wait = volume?.text ?? tasks.map((task) => describeTaskWait(view, task)).find(Boolean)
  const blocked = wait === undefined ? (loop?.last ?? findBlockedTask(tasks, histories)) : undefined
  const late = tasks.filter((task) => isWanted(task.desiredState) && getState(task) !== 'running')
  const follows = [
    ...(volume?.key === undefined ? [] : [volume.key]),
    `update ${service.id}`,
    ...listOutsideCauses(context, service, blocked ? [blocked] : late),
    // A program that answers with errors often fails its health check later.
    ...(causeKey === '' ? [keyOfFailure(service.id)] : []),
  ]
  if (volume?.key !== undefined)
    return [{ ...problem, title, cause: volume.text, follows, delayMs: DELAYS_MS.blocked }]
  if (blocked === undefined) {
    const cut = findUnfinishedRun(service, tasks)
    if (cut !== undefined) {
      const fix = `check its data, and then run it again: tsswarm service update --force ${name}`
      const cause = describeCut(view, cut)
      return [{ ...problem, title, cause, fix, follows, delayMs: DELAYS_MS.failed }]
    }
    // A service whose tasks end by themselves, and restart later or never, does what it should.
    const isDone = histories.some(([last, before]) =>
      [last, before].some((task) => task && getState(task) === 'complete'),
    )
    const delayMs = isDone ? Number.POSITIVE_INFINITY : DELAYS_MS.starting
    const waiting = { title, cause: wait ?? '', follows: [...follows, QUORUM_KEY], delayMs }
    // A slow start is no longer harmless once visitors get errors because of it.
    if (causeKey === problem.key) return [{ ...problem, ...waiting, delayMs: DELAYS_MS.failed }]
    return [{ ...problem, ...waiting, severity: 'warning' }]
  }
  const task = pending.explain(blocked)
  const error = task.status?.error ?? ''
  const fix = effect?.findAdvice(task.status) ?? adviseOnTask(view, service, task)
  const failedMs = isUnderWay(findCurrentStatus(service)) ? DELAYS_MS.updating : undefined
  if (loop !== undefined) {
    const span = formatMilliseconds(Math.ceil(loop.spanMs / 1_000) * 1_000)
    const cause = `${error} (${loop.count} times in ${span})`
    const delayMs = failedMs ?? 0
    return [{ ...problem, title: `"${name}" keeps failing`, cause, fix, follows, delayMs }]
  }
  const delayMs = hasFailed(task) ? (failedMs ?? DELAYS_MS.failed) : DELAYS_MS.blocked
  return [{ ...problem, title, cause: error, fix, follows, delayMs }]
}

/** A job that a user has started is only a warning, because that user sees how it ends. */
function findStuckJob(context: Context, job: Service, all: readonly Task[]): readonly Problem[] {
  const { view, pending } = context
  const tasks = isScheduled(job)
    ? listUnfinished(all)
    : all.filter((task) => !isOfOldIteration(task, job))
  const blocked = findBlockedTask(tasks, listHistories(view, job, tasks))
  if (blocked === undefined) return []
  const task = pending.explain(blocked)
  const problem = newProblem(job, 'tasks')
  const isOver = !tasks.some((each) => isActive(each.desiredState, getState(each)))
  return [
    {
      ...problem,
      check: 'jobs',
      severity: 'warning',
      title: `job ${problem.subject.name} ${isOver ? 'has failed' : 'does not advance'}`,
      cause: task.status?.error ?? '',
      fix: adviseOnTask(view, job, task),
      follows: listOutsideCauses(context, job, [blocked]),
      delayMs: isOver ? 0 : DELAYS_MS.failed,
    },
  ]
}

/** Returns the tasks of the slots that are still trying. Other failures become a run's result. */
function listUnfinished(tasks: readonly Task[]): readonly Task[] {
  return [...Map.groupBy(tasks, slotKey).values()]
    .filter((slot) => slot.some((task) => isActive(task.desiredState, getState(task))))
    .flat()
}

/** Returns the keys of the problems that would keep these tasks from running. */
function listOutsideCauses(
  context: Context,
  service: Service,
  tasks: readonly Task[],
): readonly string[] {
  const { view } = context
  const unplaced = tasks.find((task) => getState(task) === 'pending')
  const nodeIds = new Set([
    ...tasks.map(({ nodeId }) => nodeId).filter(Boolean),
    ...(unplaced ? listBlockingNodes(context, unplaced) : []).map(({ id }) => id),
  ])
  // A program that has exited by itself has not failed because of its node.
  const isOwn = tasks.every(({ status }) => hasReason(status, 'non-zero-exit'))
  const isDenied = tasks.some(({ status }) => hasReason(status, 'pull-denied'))
  const login = isDenied ? findServiceLogin(view, service) : undefined
  return [
    ...(login === undefined ? [] : [keyOfLogin(login.id)]),
    ...[...nodeIds].flatMap((id) => (isOwn ? [] : [keyOfNode(id), `runtime ${id}`])),
    ...[...nodeIds]
      .filter((id) => view.nodes.get(id)?.description?.diskFull)
      .map((id) => `disk ${id}`),
    ...listAttachments(service.spec?.task).map(({ target }) => `network ${target}`),
    ...service.waitsFor.flatMap((name) => listTaskKeys(view, name)),
  ]
}

/** Returns the ailing nodes that could otherwise take a task which waits for a node. */
function listBlockingNodes({ ailing }: Context, task: Task): readonly Node[] {
  const constraints = parseConstraints(task.spec?.placement)
  const blocking: Node[] = []
  for (const node of ailing) {
    if (blocking.length === BLOCKING_NODES_MAX) break
    if ([node.id, ''].includes(task.nodeId) && matchesConstraints(constraints, node))
      blocking.push(node)
  }
  return blocking
}

function listTaskKeys(view: View, serviceName: string): readonly string[] {
  return [...view.services.by('name', nameKey(serviceName))].map(({ id }) => `tasks ${id}`)
}

function newProblem(service: Service, topic: string): Problem {
  const subject = subjectOfService(service)
  const key = `${topic} ${service.id}`
  return { key, check: 'services', severity: 'problem', subject, title: '', cause: '', fix: '' }
}
