/**
 * Checks that the committed state converges after all faults end, with no work left to do (rules L1
 * to L7 in docs/contributing/invariants.md). These situations also count as converged:
 * - An update is paused, which may leave tasks with two different specs.
 * - A task fits on no node, and its status says so.
 * - A task cannot move to another node, because its service's disruption budget is used up.
 * - An update waits for that budget, and its ten minutes are not over.
 *
 * `converge.ts` also compares the state with the containers on the hosts.
 */

import type { View } from '../../../manager/store/view.ts'
import type { Node, Service, Task } from '../../../proto/gen/objects.ts'
import { findPlace } from './placeable.ts'
import { isReady, satisfiesAll } from './places.ts'
import { findScheduleUnrest } from './schedules.ts'
import { slotOf } from './slots.ts'
import { hasEnded, isMissing, isUpToDate, isWanted, keepMsOf, stateOf } from './task-facts.ts'

/** An update fails after it has waited this long for replicas that are down (docs/updates.md). */
const STALL_MS = 600_000

type Survey = {
  readonly view: View
  /** The tasks in each slot of the service, the oldest first. */
  readonly slots: ReadonlyMap<string, readonly Task[]>
}

/**
 * Checks that the cluster state in `view` has converged, so that the managers have no work left.
 * Returns undefined if so. Otherwise, describes the first unfinished piece of work, prefixed with
 * its rule code from docs/contributing/invariants.md.
 */
export function findUnrest(view: View): string | undefined {
  for (const service of view.services.list()) {
    const survey = { view, slots: listSlots(view, service) }
    const missing =
      (isPaused(service) ? undefined : findMissingSlots(survey, service)) ??
      findUnfinishedUpdate(survey, service) ??
      findMissingVerdict(service) ??
      findLongHistory(survey, service)
    if (missing !== undefined) return missing
  }
  for (const task of view.tasks.list()) {
    const missing = findUnsettled(view, task)
    if (missing !== undefined) return missing
  }
  return undefined
}

/** Returns the tasks that should run but are still waiting for a node. */
export function listWaiting(view: View): readonly Task[] {
  return [...view.tasks.list()].filter((task) => stateOf(task) === 'pending' && isWanted(task))
}

function listSlots(view: View, service: Service): ReadonlyMap<string, readonly Task[]> {
  const slots = new Map<string, Task[]>()
  for (const task of view.tasks.by('service', service.id)) {
    const slot = slots.get(slotOf(task))
    if (slot === undefined) slots.set(slotOf(task), [task])
    else slot.push(task)
  }
  for (const tasks of slots.values())
    tasks.sort((left, right) => left.createdClusterMs - right.createdClusterMs)
  return slots
}

/**
 * Checks that the service has as many slots as its spec requests, with one task in each (rules L1
 * and L2).
 */
function findMissingSlots(survey: Survey, service: Service): string | undefined {
  let filled = 0
  for (const [slot, tasks] of survey.slots) {
    const problem = findProblem(tasks, waitsForBudget(survey, service, tasks))
    if (problem !== undefined) return `L2: slot ${slot} of service ${service.id}: ${problem}`
    if (isFilled(survey.view, tasks)) filled++
  }
  const { mode, schedule } = service.spec ?? {}
  if (schedule !== undefined) return findScheduleUnrest(survey.view, service)
  if (mode?.kind === 'replicatedJob' || mode?.kind === 'globalJob')
    return findUnfinishedJob(survey, service)
  if (mode?.kind === 'replicated') {
    const wanted = service.autoscaling?.replicas ?? mode.replicated.replicas
    return filled === wanted ? undefined : `L1: service ${service.id} has ${filled} of ${wanted}`
  }
  for (const node of survey.view.nodes.list()) {
    const tasks = survey.slots.get(`${service.id}/${node.id}`) ?? []
    if (mustRun(service, node) && !isFilled(survey.view, tasks))
      return `L1: global service ${service.id} has no task on ${node.id}`
  }
  return undefined
}

/**
 * Checks that a job has converged:
 * - Each slot is completed, out of attempts, waiting for a node, or held back by the job's
 *   concurrency limit.
 * - No task is still running.
 * - All tasks of the job's earlier runs have been told to stop.
 */
function findUnfinishedJob({ view, slots }: Survey, service: Service): string | undefined {
  const { iteration = 0 } = service.jobStatus ?? {}
  for (const task of view.tasks.by('service', service.id)) {
    if (isWanted(task) && task.jobIteration !== iteration)
      return `L1: task ${task.id} of iteration ${task.jobIteration} of job ${service.id} is wanted, but the job is at iteration ${iteration}`
    if (isWanted(task) && stateOf(task) === 'running')
      return `L1: task ${task.id} of job ${service.id} does not end`
  }
  const places = listPlaces(view, service)
  const ofSlot = new Map(
    places.map((place) => [
      place,
      (slots.get(place) ?? []).filter((task) => task.jobIteration === iteration),
    ]),
  )
  const waiting = places.filter((place) => ofSlot.get(place)?.some(isWanted))
  const { mode } = service.spec ?? {}
  const most = mode?.kind === 'replicatedJob' ? mode.replicatedJob.maxConcurrent : Infinity
  const left = places.find((place) => {
    const tasks = ofSlot.get(place) ?? []
    return !isFilled(view, tasks) && !tasks.some((task) => stateOf(task) === 'complete')
  })
  if (left === undefined || waiting.length >= most) return undefined
  return `L1: slot ${left} of job ${service.id} is not completed, although only ${waiting.length} of ${most} allowed tasks wait`
}

/**
 * Returns one key for each slot that the job needs, such as `SERVICE_ID/1`. The store identifies
 * slots by the same keys.
 */
function listPlaces(view: View, service: Service): readonly string[] {
  const { mode } = service.spec ?? {}
  if (mode?.kind === 'replicatedJob')
    return Array.from(
      { length: mode.replicatedJob.totalCompletions },
      (_, at) => `${service.id}/${at + 1}`,
    )
  return [...view.nodes.list()]
    .filter((node) => mustRun(service, node))
    .map((node) => `${service.id}/${node.id}`)
}

/**
 * Checks that the active tasks of one slot (one replica of a service) are `running` or `pending`,
 * and that at most one is running. Returns a description of any violation.
 *
 * `isBlocked` means that the service's disruption budget prevents stopping a task. A replacement is
 * then allowed to wait in the `ready` state.
 */
function findProblem(tasks: readonly Task[], isBlocked: boolean): string | undefined {
  const mayWait = (task: Task): boolean =>
    isBlocked && task.desiredState === 'ready' && stateOf(task) === 'ready'
  const wanted = tasks.filter((task) => isWanted(task) && !isMissing(task) && !mayWait(task))
  const running = wanted.filter((task) => stateOf(task) === 'running')
  if (running.length > 1) return `${running.map((task) => task.id).join(' and ')} both run`
  for (const task of wanted)
    if (stateOf(task) !== 'running' && stateOf(task) !== 'pending')
      return `task ${task.id} is wanted ${task.desiredState} and is ${stateOf(task)} on ${task.nodeId}`
  return undefined
}

/**
 * Whether the service's disruption budget keeps the slot's running task from moving to another
 * node. The task needs to move if its node violates the service's placement constraints.
 */
function waitsForBudget(survey: Survey, service: Service, tasks: readonly Task[]): boolean {
  const { view } = survey
  const node = view.nodes.get(tasks.find((task) => runs(view, task))?.nodeId ?? '')
  const constraints = service.spec?.task?.placement?.constraints ?? []
  return node !== undefined && !satisfiesAll(node, constraints) && isBudgetUsedUp(survey, service)
}

function isBudgetUsedUp({ view, slots }: Survey, { spec }: Service): boolean {
  const max = spec?.disruptionBudget?.maxUnavailable
  if (max === undefined || spec?.mode?.kind !== 'replicated') return false
  const available = [...slots.values()].filter((slot) => slot.some((task) => runs(view, task)))
  return spec.mode.replicated.replicas - available.length >= max
}

function runs(view: View, task: Task): boolean {
  return isWanted(task) && stateOf(task) === 'running' && !isAway(view, task)
}

/** Whether the budget forbids the stop of an outdated task, and the update may still wait for it. */
function isStalled(survey: Survey, service: Service): boolean {
  const { view, slots } = survey
  const tasks = [...slots.values()].flat()
  const progressMs = Math.max(
    service.updateStatus?.startedClusterMs ?? 0,
    ...tasks.flatMap(({ runningClusterMs, endedClusterMs }) => [runningClusterMs, endedClusterMs]),
  )
  return (
    view.timeMs < progressMs + STALL_MS &&
    isBudgetUsedUp(survey, service) &&
    tasks.some((task) => runs(view, task) && !isUpToDate(task, service))
  )
}

function isFilled(view: View, tasks: readonly Task[]): boolean {
  return tasks.some(isWanted) || isFinished(view, tasks)
}

/**
 * Whether this slot is finished for good: its newest task has ended or is on an unavailable node,
 * and the restart policy forbids another task.
 */
function isFinished(view: View, tasks: readonly Task[]): boolean {
  const kept = tasks.filter((task) => task.desiredState !== 'remove')
  const newest = kept.at(-1)
  if (newest === undefined || !(hasEnded(newest) || isAway(view, newest))) return false
  const { condition = 'any', maxAttempts = 0 } = newest.spec?.restart ?? {}
  if (condition === 'none') return true
  // The restart attempt limit applies only to tasks whose program exited, not to tasks that were
  // lost with their node.
  if (!hasEnded(newest)) return false
  if (condition === 'on-failure' && stateOf(newest) === 'complete') return true
  if (maxAttempts === 0) return false
  // Count the slot's tasks to see if the restart limit is reached. For a job, count the tasks of
  // the current run. Counting by spec version would be wrong for a job, because the version can
  // change during a run, for example when a secret is replaced.
  const isOfSameRow = (task: Task): boolean =>
    newest.jobIteration > 0
      ? task.jobIteration === newest.jobIteration
      : task.specVersion === newest.specVersion
  return kept.filter(isOfSameRow).length >= maxAttempts
}

function mustRun({ spec }: Service, node: Node): boolean {
  return isReady(node) && satisfiesAll(node, spec?.task?.placement?.constraints ?? [])
}

/**
 * Checks that the service's update has ended, and that a completed update left no task running with
 * an old spec (rule L3 in docs/contributing/invariants.md).
 */
function findUnfinishedUpdate(survey: Survey, service: Service): string | undefined {
  const state = service.updateStatus?.state
  const waits = [...survey.slots.values()]
    .flat()
    .some((task) => isWanted(task) && stateOf(task) === 'pending')
  if (isUpdating(service))
    return waits || isStalled(survey, service)
      ? undefined
      : `L3: the update of service ${service.id} is ${state}`
  // An update of a scheduled job leaves the tasks of its runs alone.
  if (isPaused(service) || waits || service.spec?.schedule !== undefined) return undefined
  for (const [slot, tasks] of survey.slots) {
    const stale = tasks.find(
      (task) => isWanted(task) && !isUpToDate(task, service) && !isKeptAway(survey.view, task),
    )
    if (stale !== undefined && !wasGivenUp(tasks, service))
      return `L3: the update of service ${service.id} is ${state ?? 'over'} and task ${stale.id} of slot ${slot} is of another spec`
  }
  return undefined
}

/** Checks that an update that has failed gets its verdict, and the rollback that is due (rule L3). */
function findMissingVerdict(service: Service): string | undefined {
  const { id, verification, updateStatus, specVersion } = service
  if (verification?.state === 'failed' && !verification.obstacle && !verification.rollbackRevision)
    return `L3: the change of service ${id} has failed, and is not rolled back`
  const hasFailed =
    isPaused(service) &&
    updateStatus?.targetSpecVersion === specVersion &&
    updateStatus.failedTaskIds.length > 0
  return hasFailed && verification?.state === 'open'
    ? `L3: the update of service ${id} has failed, and has no verdict`
    : undefined
}

/**
 * Whether this global service task is waiting for its node to come back up. Updates do not wait for
 * such tasks.
 */
function isKeptAway(view: View, task: Task): boolean {
  return task.slot === 0 && keepMsOf(task) > 0 && isAway(view, task)
}

/**
 * Whether the update failed for this replica: the update created a new task, and that task has
 * ended. The old task is then allowed to keep running.
 */
function wasGivenUp(tasks: readonly Task[], service: Service): boolean {
  return tasks.some(
    (task) => task.madeByUpdate && task.specVersion === service.specVersion && hasEnded(task),
  )
}

/** Checks that each slot keeps no more ended tasks than the history limit allows (rule L5). */
function findLongHistory({ view, slots }: Survey, service: Service): string | undefined {
  const [cluster] = view.clusters.list()
  const limit = cluster?.spec?.taskHistoryLimit ?? 0
  if (limit < 0) return undefined
  for (const [slot, tasks] of slots) {
    // While an update is in progress, the tasks that it created do not count toward the task
    // history limit. The managers keep them even after they end, to know which slots the update has
    // processed.
    const dead = tasks.filter(
      (task) =>
        !isWanted(task) &&
        task.desiredState !== 'remove' &&
        hasEnded(task) &&
        // Do not count a job's completed tasks. They are kept as the record of finished work.
        !(task.jobIteration > 0 && stateOf(task) === 'complete') &&
        !(isUpdating(service) && task.madeByUpdate),
    )
    const attempts = Math.max(0, ...dead.map((task) => task.spec?.restart?.maxAttempts ?? 0))
    // Until a successor runs, a task stays for the files of its anonymous volume.
    const hasFiles = (task: Task): boolean =>
      task.spec?.container?.mounts.some(({ type, source }) => type === 'volume' && !source) === true
    const awaitsHeir = dead.some(hasFiles) && !tasks.some((task) => stateOf(task) === 'running')
    const least = Number(!tasks.some(isWanted)) + Number(awaitsHeir)
    const most = Math.max(limit, attempts === 0 ? 0 : attempts + 1, least)
    if (dead.length > most)
      return `L5: slot ${slot} of service ${service.id} keeps ${dead.length} dead tasks, ${most} are allowed`
  }
  return undefined
}

/**
 * Checks a task (rules L4 and L7 in docs/contributing/invariants.md):
 * - A `pending` task must have a valid reason.
 * - A task that should stop must have stopped, unless its node is down.
 */
function findUnsettled(view: View, task: Task): string | undefined {
  const state = stateOf(task)
  if (task.canary && view.services.get(task.serviceId) !== undefined)
    return `L3: task ${task.id} still belongs to a canary`
  if (isWanted(task)) {
    const node = view.nodes.get(task.nodeId)
    if (isMissing(task) && node?.status?.state === 'ready')
      return `D4: task ${task.id} is back on ${task.nodeId} but did not get its slot back`
    const isDown = node?.status?.state === 'down' && state === 'running'
    if (isDown && view.timeMs >= node.stateSinceMs + keepMsOf(task))
      return `D2: task ${task.id} is wanted on ${task.nodeId}, which is down`
    if (view.services.get(task.serviceId) === undefined)
      return `L7: task ${task.id} of a removed service is wanted`
    if (isOnDrained(view, task)) return `L6: task ${task.id} is wanted on ${task.nodeId}, drained`
    if (state === 'new') return `L4: task ${task.id} is new`
    if (state !== 'pending') return undefined
    const place = findPlace(view, task)
    if (place !== undefined)
      return `L4: task ${task.id} waits and could be placed on ${place.id} (${task.status?.error})`
    return task.status?.error === '' ? `L4: task ${task.id} waits without a reason` : undefined
  }
  if (isAway(view, task)) return undefined
  if (!hasEnded(task)) return `L7: task ${task.id} should end, but is ${state} on ${task.nodeId}`
  return task.desiredState === 'remove' ? `L7: task ${task.id} should be removed` : undefined
}

/**
 * Whether the task is still on a drained node after the drain deadline. Until the deadline, a task
 * may stay for two reasons: it fits on no other node, or its service's disruption budget is used
 * up.
 */
function isOnDrained(view: View, task: Task): boolean {
  const node = view.nodes.get(task.nodeId)
  return node?.spec?.availability === 'drain' && node.drainUntilMs <= view.timeMs
}

function isAway(view: View, { nodeId }: Task): boolean {
  return nodeId !== '' && view.nodes.get(nodeId)?.status?.state !== 'ready'
}

function isPaused(service: Service): boolean {
  const state = service.updateStatus?.state
  return state === 'paused' || state === 'rollback-paused'
}

function isUpdating(service: Service): boolean {
  const state = service.updateStatus?.state
  return state === 'updating' || state === 'rollback-started'
}
