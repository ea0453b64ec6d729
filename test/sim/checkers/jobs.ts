/**
 * Checks the rules for jobs (docs/task-model.md).
 * - J1: at most `maxConcurrent` slots are active.
 * - J2: a job has one slot per requested completion, and a completed slot never runs again.
 * - J3: failed tasks are retried only as their restart policy allows.
 * - J4: after a rerun, the leader promptly shuts down the tasks of earlier runs (iterations). It
 *   creates and starts no tasks for those runs.
 *
 * `rest.ts` checks whether a job finishes. For a scheduled job, `schedules.ts` takes the place of J4.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'
import { slotOf } from './slots.ts'
import type { Step, StepChecker } from './step.ts'
import { isWanted, stateOf } from './task-facts.ts'
import { hasFailingClaim, listBound, mustFollow } from './volume-facts.ts'

/**
 * The time limit for the leader to shut down the old tasks when a job is rerun. A stalled leader
 * cannot meet this limit. So a violation also requires that `ENDING_ENTRIES` log entries were
 * committed since the rerun.
 */
const ENDING_MS = 5_000
const ENDING_ENTRIES = 20

/** The cluster time and log index at which a job began its current run (iteration). */
type Begun = { readonly iteration: number; readonly atMs: number; readonly index: number }

export class JobChecker implements StepChecker {
  /**
   * Counts the retries of failed tasks. Each key combines a slot and the number of the job's run.
   */
  readonly #retries: Map<string, number> = new Map()
  /** Maps each job to its current run (iteration) and the moment when that run began. */
  readonly #begun: Map<string, Begun> = new Map()
  /** The tasks that were told to run. Any other task of a scheduled job may move to another node. */
  readonly #started: Set<string> = new Set();

  *check(step: Step): Iterable<string> {
    const services = new Set(step.services)
    for (const id of services) this.#noteIteration(step.after, id)
    for (const { before, after } of step.tasks) {
      if (before !== undefined) yield* this.#checkOld(step, before)
      if (after === undefined || after.jobIteration === 0) continue
      if (after.desiredState === 'running') this.#started.add(after.id)
      services.add(after.serviceId)
      if (before === undefined) yield* this.#checkMade(step, after)
      if (after.desiredState === 'running' && before?.desiredState !== 'running')
        yield* checkLetRun(step, after)
    }
    for (const id of services) yield* checkCounts(step.after, id)
  }

  restored(view: View): void {
    this.#retries.clear()
    this.#begun.clear()
    for (const { id } of view.tasks.by('desired', 'ready')) this.#started.delete(id)
    for (const { id } of view.services.list()) this.#noteIteration(view, id)
    for (const task of view.tasks.list())
      if (isRetry(task) && hasFailedBefore([view], task)) this.#count(task)
  }

  #noteIteration({ timeMs, index, services }: View, id: string): void {
    const iteration = iterationOf(services.get(id))
    if (iteration === 0) this.#begun.delete(id)
    else if (this.#begun.get(id)?.iteration !== iteration)
      this.#begun.set(id, { iteration, atMs: timeMs, index })
  }

  /**
   * Checks that when a job is rerun, the leader promptly shuts down the tasks of earlier runs (rule
   * J4).
   */
  *#checkOld({ before }: Step, task: Task): Iterable<string> {
    const begun = task.scheduled ? undefined : this.#begun.get(task.serviceId)
    if (begun === undefined || task.jobIteration >= begun.iteration || !isWanted(task)) return
    if (before.timeMs < begun.atMs + ENDING_MS || before.index < begun.index + ENDING_ENTRIES)
      return
    yield `J4: task ${task.id} of iteration ${task.jobIteration} of job ${task.serviceId} is still wanted, ${before.timeMs - begun.atMs} ms after iteration ${begun.iteration} began`
  }

  *#checkMade(step: Step, task: Task): Iterable<string> {
    const { before, after } = step
    const { id, serviceId, slot } = task
    const iteration = iterationOf(before.services.get(serviceId))
    if (task.jobIteration < iteration && !task.scheduled)
      yield `J4: task ${id} was made for iteration ${task.jobIteration} of job ${serviceId}, which is at iteration ${iteration}`
    const total = findService([after, before], task)?.spec?.mode
    // A run of a scheduled job keeps its slots when an update lowers their number.
    const isKept = task.scheduled && (isRetry(task) || step.services.includes(serviceId))
    if (total?.kind === 'replicatedJob' && slot > total.replicatedJob.totalCompletions && !isKept)
      yield `J2: task ${id} was made in slot ${slot} of job ${serviceId}, which has ${total.replicatedJob.totalCompletions} completions`
    if (!isRetry(task)) return
    const old = before.tasks.get(task.replaces) ?? after.tasks.get(task.replaces)
    const isUnbegun = old !== undefined && TaskStateNumber[stateOf(old)] < TaskStateNumber.starting
    if (isUnbegun && mustFollow({ before, after }, old)) return
    if (isUnbegun && listBound(after, old).some(hasFailingClaim)) return
    const isUnstarted = old !== undefined && !this.#started.has(old.id)
    if (task.scheduled && isUnstarted && !hasFailedBefore([after, before], task)) return
    // A run of a scheduled job goes on through an update. The policy of the failed task counts then.
    const policy = (task.scheduled && old ? old : task).spec?.restart
    const {
      condition = task.scheduled ? 'none' : 'any',
      maxAttempts = 0,
      windowMs = 0,
    } = policy ?? {}
    if (condition !== 'none' && !hasFailedBefore([after, before], task)) return
    const count = this.#count(task)
    if (condition === 'none' || (maxAttempts > 0 && windowMs === 0 && count > maxAttempts))
      yield `J3: task ${id} is retry ${count} of slot ${slotOf(task)}, ${condition === 'none' ? 0 : maxAttempts} are allowed`
  }

  #count(task: Task): number {
    const key = `${slotOf(task)} ${task.jobIteration}`
    const count = (this.#retries.get(key) ?? 0) + 1
    this.#retries.set(key, count)
    return count
  }
}

/**
 * Checks that a task is not started in a completed slot (rule J2). Also checks that no task from an
 * earlier run of the job is started (rule J4).
 */
function* checkLetRun({ before }: Step, task: Task): Iterable<string> {
  const { id, serviceId, jobIteration } = task
  const iteration = iterationOf(before.services.get(serviceId))
  if (jobIteration < iteration && !task.scheduled)
    yield `J4: task ${id} of iteration ${jobIteration} of job ${serviceId} was told to run, and the job is at iteration ${iteration}`
  for (const other of before.tasks.by('slot', slotOf(task)))
    if (other.jobIteration === jobIteration && stateOf(other) === 'complete')
      yield `J2: task ${id} was told to run in slot ${slotOf(task)}, which ${other.id} has completed`
}

/**
 * Checks that the numbers of active and completed slots stay within the limits in the job's spec
 * (rules J1 and J2).
 */
function* checkCounts(view: View, id: string): Iterable<string> {
  const service = view.services.get(id)
  const mode = service?.spec?.mode
  if (service === undefined || mode?.kind !== 'replicatedJob') return
  // A run of a scheduled job goes on through an update, and may have begun with other numbers.
  if (service.spec?.schedule !== undefined && service.specVersion > 1) return
  const { maxConcurrent, totalCompletions } = mode.replicatedJob
  const active = new Set<string>()
  const taken = new Set<string>()
  for (const task of view.tasks.by('service', id)) {
    if (task.jobIteration !== iterationOf(service)) continue
    const isDone = stateOf(task) === 'complete'
    if (isWanted(task) && !isDone) active.add(slotOf(task))
    if (isWanted(task) || isDone) taken.add(slotOf(task))
  }
  if (active.size > maxConcurrent)
    yield `J1: job ${id} runs in ${active.size} slots, ${maxConcurrent} are allowed`
  if (taken.size > totalCompletions)
    yield `J2: job ${id} has ${taken.size} completed or active slots, ${totalCompletions} are requested`
}

/**
 * Looks up the task's job in each cluster state in `views`. Returns the first result with the same
 * run number (iteration) as the task.
 */
function findService(views: readonly View[], task: Task): Service | undefined {
  return views
    .map((view) => view.services.get(task.serviceId))
    .find((service) => iterationOf(service) === task.jobIteration)
}

/** Returns the job's iteration; 0 if the service is not a job. */
function iterationOf(service: Service | undefined): number {
  return service?.jobStatus?.iteration ?? 0
}

/** Whether the task replaces an earlier one of the same job. */
function isRetry({ jobIteration, replaces }: Task): boolean {
  return jobIteration > 0 && replaces !== ''
}

/**
 * Whether the previous task in the slot counts as a failed attempt. It does if it failed on its
 * own, not through a node or runtime outage.
 */
function hasFailedBefore(views: readonly View[], { replaces, startAfterMs }: Task): boolean {
  const found = views.flatMap((view) => view.tasks.get(replaces) ?? [])
  if (found.length === 0) return startAfterMs > 0
  return found.some(
    (task) =>
      ['failed', 'rejected'].includes(stateOf(task)) &&
      !task.status?.unseen &&
      !task.status?.fenced,
  )
}

/** Returns the number of completed slots in the job's current iteration. */
export function countDone(view: View, service: Service): number {
  const done = new Set<string>()
  for (const task of view.tasks.by('service', service.id))
    if (task.jobIteration === iterationOf(service) && stateOf(task) === 'complete')
      done.add(slotOf(task))
  return done.size
}
