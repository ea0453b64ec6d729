/**
 * Checks the invariants of individual tasks.
 * - T1: states only advance, each transition is made by the responsible side (manager or agent),
 *   and write-once fields never change.
 * - T2: a task is created for an existing service, and no id is reused.
 * - T3: a task never changes its node.
 * - T6: a task keeps its ports.
 *
 * The `OWNER` table lists the responsible side for each state, as given in
 * docs/contributing/control-loops.md. To verify that a state came from an agent, the checker
 * records all agent reports.
 */
import { isEqual } from '../../../lib/equal.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import { type TaskState, TaskStateNumber } from '../../../proto/gen/types.ts'
import { satisfiesAll } from './places.ts'
import type { Step, StepChecker, TaskStep } from './step.ts'
import { hasEnded, isPlaced, stateOf } from './task-facts.ts'
import { isTaskKept } from './upgrade.ts'

/** Which side may write each observed task state: managers, agents or either. */
const OWNER: Readonly<Record<TaskState, 'manager' | 'agent' | 'either' | 'nobody'>> = {
  new: 'manager',
  pending: 'manager',
  assigned: 'manager',
  accepted: 'agent',
  preparing: 'agent',
  ready: 'agent',
  starting: 'agent',
  running: 'agent',
  complete: 'agent',
  shutdown: 'agent',
  failed: 'agent',
  // An agent rejects a task that cannot start. A manager rejects a task whose placement constraints
  // no longer hold.
  rejected: 'either',
  remove: 'nobody',
  orphaned: 'manager',
}

/** The final states that agents can report. */
const ENDS: readonly TaskState[] = ['complete', 'shutdown', 'failed', 'rejected']

/** All possible desired states. New tasks start in one of the first two. */
const DESIRED: readonly TaskState[] = ['ready', 'running', 'shutdown', 'remove']

/** How long managers wait for a task on a down node to end before they mark it as orphaned. */
const ORPHAN_MS = 24 * 3_600_000

/** Fields that are written once, when the task is created. */
const WRITTEN_ONCE = [
  'serviceId',
  'slot',
  'specVersion',
  'serviceAnnotations',
  'endpoint',
  'replaces',
  'createdClusterMs',
  'startAfterMs',
  'jobIteration',
  'scheduled',
] as const satisfies readonly (keyof Task)[]

export class TaskChecker implements StepChecker {
  readonly #wasCloned: (nodeId: string) => boolean
  /** Ids of all tasks that ever existed. */
  readonly #taskIds = new Set<string>()
  readonly #serviceIds = new Set<string>()
  /**
   * Maps each task id to the set of states that agents have reported for the task. Each element has
   * the form `<node id> <task state>`.
   */
  readonly #reported = new Map<string, Set<string>>()

  /**
   * `wasCloned` returns whether a node ever had a clone (a second host with the same identity). The
   * two hosts can report different ports for one task, so the checker allows a task's ports to
   * change on such a node.
   */
  constructor(wasCloned: (nodeId: string) => boolean = () => false) {
    this.#wasCloned = wasCloned
  }

  reported(nodeId: string, taskId: string, state: TaskState): void {
    const states = this.#reported.get(taskId)
    if (states === undefined) this.#reported.set(taskId, new Set([`${nodeId} ${state}`]))
    else states.add(`${nodeId} ${state}`)
  }

  *check(step: Step): Iterable<string> {
    for (const id of step.services) yield* this.#checkService(step, id)
    for (const task of step.tasks) yield* this.#checkTask(step, task)
  }

  *#checkService({ before, after }: Step, id: string): Iterable<string> {
    if (before.services.get(id) !== undefined || after.services.get(id) === undefined) return
    if (this.#serviceIds.has(id)) yield `T2: the id of service ${id} was used before`
    this.#serviceIds.add(id)
  }

  *#checkTask(step: Step, { id, before, after }: TaskStep): Iterable<string> {
    if (after === undefined) {
      if (before !== undefined) yield* this.#checkRemoved(step, before)
      return
    }
    if (before === undefined) {
      if (this.#taskIds.has(id)) yield `T2: the id of task ${id} was used before`
      this.#taskIds.add(id)
      yield* checkMade(step, after)
    } else {
      yield* checkDirections(before, after)
      yield* checkWrittenOnce(step.before, before, after)
      if (!this.#wasCloned(after.nodeId)) yield* checkPorts(before, after)
    }
    yield* this.#checkOwner(step, before, after)
    if (isPlaced(after) && after.nodeId === '')
      yield `T3: task ${id} is ${stateOf(after)} without a node`
  }

  /**
   * Checks that a task is removed only after its agent has reported that it ended (rule T1). A task
   * is exempt if it has no node, or if its node is gone, has long been down, or no longer meets the
   * task's constraints.
   */
  *#checkRemoved(step: Step, task: Task): Iterable<string> {
    if (!isPlaced(task) || mayBeOrphaned(step, task)) return
    const reported = this.#reported.get(task.id)
    if (ENDS.some((state) => reported?.has(`${task.nodeId} ${state}`))) return
    if (mayBeRejected(step, task)) return
    yield `T1: task ${task.id} was removed while it is ${stateOf(task)} on ${task.nodeId}`
  }

  /**
   * Checks that a change to a task's status came from the responsible side (rule T1). Managers set
   * some states themselves. The other states are valid only if the task's agent has reported them.
   */
  *#checkOwner(step: Step, before: Task | undefined, after: Task): Iterable<string> {
    const state = stateOf(after)
    const was = before === undefined ? undefined : stateOf(before)
    if (state === was) return
    const owner = OWNER[state]
    const wasReported = this.#reported.get(after.id)?.has(`${after.nodeId} ${state}`) === true
    if (owner === 'nobody') yield `T1: task ${after.id} is observed as ${state}`
    if (owner === 'agent' && !wasReported)
      yield `T1: task ${after.id} became ${state}, which ${after.nodeId || 'no node'} never reported`
    // An agent can report on a task only after an earlier log entry assigned the task to its node.
    if (owner === 'agent' && (was === 'new' || was === 'pending'))
      yield `T1: task ${after.id} became ${state} before it was assigned`
    if (state === 'orphaned' && !mayBeOrphaned(step, after))
      yield `T1: task ${after.id} was orphaned while its node ${after.nodeId} is not lost`
    if (state === 'rejected' && !wasReported && (was === undefined || was === 'new'))
      yield `T1: task ${after.id} was rejected before it had a node`
  }
}

/**
 * Checks that a new task belongs to an existing service and starts in an early state (rules T1 and
 * T2).
 */
function* checkMade({ before, after }: Step, task: Task): Iterable<string> {
  if (!after.services.get(task.serviceId) && !before.services.get(task.serviceId))
    yield `T2: task ${task.id} was made for service ${task.serviceId}, which does not exist`
  if (!DESIRED.includes(task.desiredState))
    yield `T1: task ${task.id} was made with the desired state ${task.desiredState}`
  if (TaskStateNumber[stateOf(task)] > TaskStateNumber.assigned && !isManagersEnd(task))
    yield `T1: task ${task.id} was made as ${stateOf(task)}`
}

function isManagersEnd(task: Task): boolean {
  return stateOf(task) === 'rejected' || stateOf(task) === 'orphaned'
}

function* checkDirections(before: Task, after: Task): Iterable<string> {
  const was = stateOf(before)
  const state = stateOf(after)
  const { id, desiredState } = after
  if (TaskStateNumber[state] < TaskStateNumber[was])
    yield `T1: task ${id} went back from ${was} to ${state}`
  if (TaskStateNumber[was] >= TaskStateNumber.complete && state !== was)
    yield `T1: task ${id} had ended as ${was} and became ${state}`
  if (TaskStateNumber[desiredState] < TaskStateNumber[before.desiredState])
    yield `T1: desired state of ${id} went back from ${before.desiredState} to ${desiredState}`
  if (!DESIRED.includes(desiredState)) yield `T1: task ${id} is desired ${desiredState}`
  if (before.nodeId !== '' && before.nodeId !== after.nodeId)
    yield `T3: task ${id} moved from ${before.nodeId} to ${after.nodeId}`
}

function* checkWrittenOnce(view: Step['before'], before: Task, after: Task): Iterable<string> {
  if (!isTaskKept(view, before.spec, after.spec)) yield `T1: spec of task ${after.id} changed`
  for (const field of WRITTEN_ONCE)
    if (before[field] !== after[field] && !isEqual(before[field], after[field]))
      yield `T1: ${field} of task ${after.id} changed`
}

/**
 * Checks that a task keeps its ports until it ends (rule T6). The report that ends the task may
 * omit them, because an agent that lost its saved state no longer knows them.
 */
function* checkPorts(before: Task, after: Task): Iterable<string> {
  if (hasEnded(after)) return
  const had = before.status?.hostPorts ?? []
  if (had.length > 0 && !isEqual(had, after.status?.hostPorts ?? []))
    yield `T6: the ports of task ${after.id} changed while it had them`
}

/**
 * Whether the managers are allowed to mark the task as orphaned and stop waiting for it to end.
 * This is allowed in two cases:
 * - The task's node was removed.
 * - The node is down, and the task's desired state has not changed for `ORPHAN_MS`.
 */
function mayBeOrphaned({ before, after }: Step, task: Task): boolean {
  const isLost = (view: Step['after']): boolean => {
    const node = view.nodes.get(task.nodeId)
    if (node === undefined) return true
    return node.status?.state === 'down' && task.desiredClusterMs + ORPHAN_MS <= after.timeMs
  }
  return isLost(before) || isLost(after)
}

/**
 * Whether the task's node violates any placement constraint. Both the task's constraints and those
 * in the service's current spec count.
 */
function mayBeRejected({ before, after }: Step, task: Task): boolean {
  return [before, after].some((view) => {
    const node = view.nodes.get(task.nodeId)
    const placement = view.services.get(task.serviceId)?.spec?.task?.placement
    const constraints = [
      ...(task.spec?.placement?.constraints ?? []),
      ...(placement?.constraints ?? []),
    ]
    return node !== undefined && !satisfiesAll(node, constraints)
  })
}
