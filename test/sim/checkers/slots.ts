/**
 * Checks the rules for slots (docs/task-model.md).
 * - A task normally starts only after the other tasks of its slot have stopped.
 * - Two tasks of a slot run at the same time only in a `start-first` update, or while the slot
 *   moves to another node, for example during a drain.
 * - During an update, at most `parallelism` slots have no running task, and at most `parallelism`
 *   slots have two tasks. If a new spec lowers the parallelism, slots that are already being
 *   replaced are allowed to exceed the new limit.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { UpdateConfig } from '../../../proto/gen/specs.ts'
import { satisfiesAll } from './places.ts'
import type { Step, StepChecker, TaskStep } from './step.ts'
import {
  fenceMsOf,
  hasEnded,
  isFenced,
  isMissing,
  isUpToDate,
  isWanted,
  stateOf,
} from './task-facts.ts'
import { awaitsUpgrade } from './upgrade.ts'

/**
 * Unless an agent reports that an old task has ended, its replacement must wait at least this long
 * to start. The wait begins when the managers request the old task's shutdown.
 */
const STOP_WAIT_MS = 60_000
const STOP_GRACE_MS = 10_000
const STOP_MARGIN_MS = 10_000

export class SlotChecker implements StepChecker {
  /**
   * Maps each service id to the number of slots that were being updated after the last log entry.
   */
  readonly #taken: Map<string, number> = new Map()
  /**
   * The tasks that an update created to replace a slot's old task. Replacements for tasks that were
   * lost or exited on their own are not included.
   */
  readonly #takers: Set<string> = new Set();

  *check(step: Step): Iterable<string> {
    const services = new Set(step.services)
    for (const task of step.tasks) {
      if (isLetRun(task)) yield* checkLetRun(step, task.after)
      if (task.after === undefined) this.#takers.delete(task.id)
      else if (isTaker(step, task.before, task.after)) this.#takers.add(task.id)
      services.add((task.after ?? task.before)?.serviceId ?? '')
    }
    for (const id of services) yield* this.#checkUpdate(step.after, id)
  }

  restored(view: View): void {
    this.#taken.clear()
    for (const service of view.services.list())
      this.#taken.set(service.id, this.#countTaken(view, service))
  }

  /** Checks that an update replaces no more slots at once than its parallelism allows (rule T8). */
  *#checkUpdate(view: View, id: string): Iterable<string> {
    const service = view.services.get(id)
    if (service === undefined) {
      this.#taken.delete(id)
      return
    }
    const before = this.#taken.get(id) ?? 0
    const now = this.#countTaken(view, service)
    // Some new tasks are waiting to start. All of them might start at once, so let the next check
    // tolerate that many more replacements.
    this.#taken.set(id, now + countWaiting(view, id))
    const { parallelism = 1, order = 'stop-first' } = configOf(service) ?? {}
    if (parallelism > 0 && now > Math.max(parallelism, before))
      yield `T8: the ${order} update of service ${id} replaces ${now} slots at once, ${parallelism} are allowed`
  }

  /**
   * Counts the slots whose new task has yet to start, ignoring tasks that lack a suitable node.
   *
   * These slots form two groups: those with no running task, and those whose old task still runs.
   * The update's parallelism limits each group separately, so the result is the size of the larger
   * group.
   */
  #countTaken(view: View, service: Service): number {
    const down = new Set<string>()
    const doubled = new Set<string>()
    for (const task of view.tasks.by('service', service.id)) {
      const isNew = this.#takers.has(task.id) && task.specVersion === service.specVersion
      const isUp = task.runningClusterMs > 0 || task.endedClusterMs > 0
      if (!isNew || !isWanted(task) || isUp || isUnplaced(task)) continue
      if (!isServed(view, task)) down.add(slotOf(task))
      else if (task.desiredState === 'running') doubled.add(slotOf(task))
    }
    return Math.max(down.size, doubled.size)
  }
}

/**
 * Returns whether the task is stuck waiting for a node, with an error in its status that explains
 * why.
 */
export function isUnplaced(task: Task): boolean {
  return stateOf(task) === 'pending' && task.status?.error !== ''
}

/**
 * Counts the service's tasks that cannot start yet. They either lack a suitable node, or wait for
 * an update to stop their predecessor.
 */
function countWaiting(view: View, id: string): number {
  return [...view.tasks.by('service', id)].filter(
    (task) => isUnplaced(task) || (task.desiredState === 'ready' && isWaiting(view, task)),
  ).length
}

/**
 * Whether a new task is still waiting, for one of two reasons:
 * - The scheduler has found no node for the task.
 * - An update created the task, and another task in its slot is still running or starting.
 */
export function isWaiting(view: View, task: Task): boolean {
  const isNew = task.madeByUpdate && isWanted(task) && stateOf(task) !== 'running'
  return isUnplaced(task) || (isNew && isServed(view, task))
}

/** Whether another task of the slot is running or starting, and has not been told to stop. */
function isServed(view: View, task: Task): boolean {
  return [...view.tasks.by('slot', slotOf(task))].some(
    (other) =>
      other.id !== task.id && isWanted(other) && ['starting', 'running'].includes(stateOf(other)),
  )
}

/**
 * Whether a log entry makes `task` count toward an update's parallelism limit. That happens if the
 * entry:
 * - creates `task` to replace a live task whose node is neither down nor drained, or
 * - marks the existing `task` as part of the update
 */
function isTaker({ before, after }: Step, was: Task | undefined, task: Task): boolean {
  if (task.canary || !task.madeByUpdate || was?.madeByUpdate === true) return false
  const replaced = before.tasks.get(task.replaces) ?? after.tasks.get(task.replaces)
  if (was !== undefined || replaced === undefined) return true
  if (standsIn({ before, after }, task)) return false
  const isGone = [before, after].some((view) => {
    const now = view.tasks.get(replaced.id)
    return (
      (now !== undefined && hasEnded(now)) || isLost(view, replaced) || isDrained(view, replaced)
    )
  })
  return !isGone
}

/**
 * Whether `task` is a rolling update's retry in its slot. That is so if the update's previous task
 * there had the current spec, but was just given up without ever running.
 */
function standsIn({ before, after }: Pick<Step, 'before' | 'after'>, task: Task): boolean {
  const service = after.services.get(task.serviceId)
  return [...before.tasks.by('slot', slotOf(task))].some((other) => {
    const now = after.tasks.get(other.id)
    const isOver = now === undefined || !isWanted(now)
    const isWaitedFor = other.madeByUpdate && isWanted(other) && other.runningClusterMs === 0
    return isWaitedFor && isOver && service !== undefined && isUpToDate(other, service)
  })
}

function isDrained(view: View, task: Task): boolean {
  return view.nodes.get(task.nodeId)?.spec?.availability === 'drain'
}

/**
 * Whether the task must leave its node, because the node is drained, the node violates the
 * service's constraints, or the service is being rebalanced.
 */
export function mustLeave(view: View, task: Task): boolean {
  const node = view.nodes.get(task.nodeId)
  const { constraints = [] } = view.services.get(task.serviceId)?.spec?.task?.placement ?? {}
  const isMarked = (view.tasks.get(task.id)?.moveUntilMs ?? 0) > 0
  const isMisplaced = node !== undefined && !satisfiesAll(node, constraints)
  return isMarked || isMisplaced || isDrained(view, task)
}

/**
 * Whether the log entry sets the task's desired state to `running`. The task is either new or had
 * another desired state before.
 */
function isLetRun(task: TaskStep): task is TaskStep & { readonly after: Task } {
  const { before, after } = task
  return after?.desiredState === 'running' && before?.desiredState !== 'running'
}

/**
 * Checks that a new task is allowed to run only after the old task in its slot has stopped. An
 * overlap is accepted mainly in these cases:
 * - The update order is `start-first`, by the spec or by default.
 * - The old task is being moved off its node, for example by a drain.
 * - The old task's node is down or was removed.
 *
 * An overlap is never accepted if the old task is fenced, which means that its spec forbids two
 * running copies.
 */
function* checkLetRun({ before, after }: Step, task: Task): Iterable<string> {
  // With `start-first`, a new task is allowed to run alongside its predecessors, even those from
  // earlier updates.
  const isBeside = isStartFirst(before, task) || isStartFirst(after, task)
  for (const other of after.tasks.by('slot', slotOf(task))) {
    const isMoved = mustLeave(before, other) || mustLeave(after, other)
    if ((isBeside || isMoved) && !isFenced(other)) continue
    if (other.id === task.id || isMissing(other)) continue
    // The other task may have joined the slot later in the same log entry.
    if (before.tasks.get(other.id)?.canary === true && !task.canary) continue
    if (isFenced(other)) {
      if (![before, after].some((view) => isOver(view, other, after.timeMs)))
        yield `D3: task ${task.id} is let run while ${other.id} of its slot ${slotOf(task)}, which is fenced, may run`
      continue
    }
    if (hasEnded(other)) continue
    if (isLost(before, other) || isLost(after, other)) continue
    if (other.desiredState === 'running') {
      yield `T8: slot ${slotOf(task)} has tasks ${other.id} and ${task.id} let run at once, and no start-first update`
      continue
    }
    if (other.desiredState === 'ready') continue
    if (other.desiredClusterMs + stopWaitMs(other) > after.timeMs)
      yield `T8: task ${task.id} was let run while ${other.id} of its slot ${slotOf(task)} is ${stateOf(other)} on ${other.nodeId}`
  }
}

/**
 * Whether the task is guaranteed to have stopped. Either its agent has reported that, or the agent
 * has been out of contact long enough to have stopped the task on its own.
 */
function isOver(view: View, task: Task, nowMs: number): boolean {
  const node = view.nodes.get(task.nodeId)
  if (stateOf(task) === 'orphaned' && node === undefined)
    return task.endedClusterMs + fenceMsOf(task) <= nowMs
  if (hasEnded(task)) return true
  return node?.status?.state === 'down' && node.stateSinceMs + fenceMsOf(task) <= nowMs
}

function isStartFirst(view: View, task: Task): boolean {
  const service = view.services.get(task.serviceId)
  if (service === undefined) return true
  const { update, rollback } = service.spec ?? {}
  const orders = [update?.order ?? 'unset', rollback?.order ?? 'unset']
  if (orders.includes('start-first')) return true
  // A rollback that names no order stops first if the update says so.
  return (
    orders.includes('unset') &&
    orders[0] !== 'stop-first' &&
    mayChooseStartFirst(view, service, task)
  )
}

/** Whether a service that names no order may start first. `slot-writers.ts` judges shared volumes. */
function mayChooseStartFirst(view: View, { id, spec, stopsFirst }: Service, task: Task): boolean {
  const [cluster] = view.clusters.list()
  if (stopsFirst || (awaitsUpgrade(view) && !cluster?.production?.isOn)) return false
  if (spec?.endpoint?.ports.some(({ publishMode }) => publishMode === 'host')) return false
  // Each task has its own anonymous volumes, so two tasks never write to the same one.
  const writes = spec?.task?.container?.mounts.some(
    ({ type, source, readOnly }) => type !== 'tmpfs' && source !== '' && !readOnly,
  )
  return !writes || [...view.tasks.by('service', id)].some(({ slot }) => slot !== task.slot)
}

/** Returns the update config, or the rollback config during a rollback. */
function configOf({ spec, updateStatus }: Service): UpdateConfig | undefined {
  const isRollback = updateStatus?.state.startsWith('rollback') === true
  return isRollback ? spec?.rollback : spec?.update
}

/** Returns the store's key for the task's slot. */
export function slotOf(task: Task): string {
  if (task.scheduled) return `${task.serviceId}/${task.slot || task.nodeId}/${task.jobIteration}`
  if (task.canary) return `${task.serviceId}/${task.slot}/canary`
  return task.slot > 0 ? `${task.serviceId}/${task.slot}` : `${task.serviceId}/${task.nodeId}`
}

function isLost(view: View, task: Task): boolean {
  if (task.nodeId === '') return false
  const node = view.nodes.get(task.nodeId)
  return node === undefined || node.status?.state === 'down'
}

function stopWaitMs(task: Task): number {
  const graceMs = task.spec?.container?.stopGraceMs ?? STOP_GRACE_MS
  return Math.max(STOP_WAIT_MS, graceMs + STOP_MARGIN_MS)
}
