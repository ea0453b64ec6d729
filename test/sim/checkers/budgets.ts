/**
 * Checks disruption budgets, which limit how many replicas (slots) of a service may be down at once
 * (docs/task-model.md).
 * - A log entry must not stop tasks in more slots than the remaining budget allows.
 * - With the order `start-first`, a slot must always have a running task, unless its node is being
 *   drained and the drain has timed out.
 * - An update must not stop a running task before its successor is prepared.
 *
 * A task that stops for its volume has no successor yet. The budget holds for a move or a backup.
 *
 * A slot counts as already down only if it has no running task both before and after the entry.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'
import { isUnplaced, mustLeave, slotOf } from './slots.ts'
import type { Step, StepChecker } from './step.ts'
import { isFenced, isMissing, isWanted, stateOf } from './task-facts.ts'
import { isClosed, listBound, mustFollow } from './volume-facts.ts'

export class BudgetChecker implements StepChecker {
  /**
   * The ids of the tasks that existed at a `--force-new-cluster`. The budget check ignores their
   * rejections, which may stem from changes that the recovery discarded.
   */
  readonly #restored: Set<string> = new Set();

  *check(step: Step): Iterable<string> {
    const taken = new Map<string, Set<string>>()
    /** The id of the operation on a volume for which each slot stops. */
    const following = new Map<string, string>()
    for (const { before, after } of step.tasks) {
      if (before === undefined || !isTakenDown(step, before, after)) continue
      if (after !== undefined && isRejected(after) && this.#restored.has(after.id)) continue
      if (mustFollow(step, before)) {
        const operationId = findPlannedStop(step.after, before)
        if (operationId === undefined) continue
        following.set(slotOf(before), operationId)
      } else if (after !== undefined) yield* checkPrepared(step, after)
      const slots = taken.get(before.serviceId) ?? new Set()
      taken.set(before.serviceId, slots.add(slotOf(before)))
    }
    for (const [id, slots] of taken) yield* checkService(step, id, slots, following)
  }

  restored(view: View): void {
    for (const { id } of view.tasks.list()) this.#restored.add(id)
  }
}

/**
 * Checks that an update does not stop a replica's last running task before the new task is ready to
 * start. The check is skipped if:
 * - the old task has to leave its node anyway
 * - the old task belongs to a canary that has ended, which stops its tasks at once
 * - the service forbids the two tasks to overlap
 */
function* checkPrepared({ before, after }: Step, old: Task): Iterable<string> {
  if (isRejected(old) || isFenced(old)) return
  if (mustLeave(before, old) || mustLeave(after, old)) return
  if (before.tasks.get(old.id)?.canary && !old.canary) return
  const others = [...after.tasks.by('slot', slotOf(old))].filter(({ id }) => id !== old.id)
  const next = others.find((task) => task.madeByUpdate && isWanted(task))
  const isPrepared = others.some((task) => {
    const was = before.tasks.get(task.id)
    return (
      was !== undefined && isWanted(was) && TaskStateNumber[stateOf(task)] >= TaskStateNumber.ready
    )
  })
  if (next !== undefined && !isPrepared)
    yield `T8: task ${old.id} is stopped for ${next.id}, which is ${stateOf(next)} and not prepared`
}

/** Returns the id of the move or backup that stops the task, unless another operation does too. */
function findPlannedStop(view: View, task: Task): string | undefined {
  const operations = listBound(view, task).flatMap((v) => (isClosed(v) && v.operation) || [])
  const isPlanned = operations.every(({ kind }) => kind === 'move' || kind === 'backup')
  return isPlanned ? operations[0]?.id : undefined
}

function* checkService(
  { before, after }: Step,
  id: string,
  slots: ReadonlySet<string>,
  following: ReadonlyMap<string, string>,
): Iterable<string> {
  const services = [before.services.get(id), after.services.get(id)]
  const budgets = services.map((service) => service?.spec?.disruptionBudget?.maxUnavailable)
  const names = [...slots].join(', ')
  if (services.every(startsFirst)) {
    const rejected = [...slots].filter((slot) => [...after.tasks.by('slot', slot)].some(isRejected))
    const crowded = [...slots].filter(
      (slot) => following.has(slot) || isCrowded({ before, after }, slot),
    )
    if (rejected.length + crowded.length < slots.size)
      yield `T8: start-first service ${id} loses ${names} before anything else runs there`
  }
  if (budgets.some((max) => max === undefined)) return
  const max = Math.max(...budgets.map((value) => value ?? 0))
  // All tasks that share a volume must stop together, so they count as one.
  const operations = new Set([...slots].map((slot) => following.get(slot) ?? slot))
  const stopped = [...after.tasks.by('service', id)]
    .filter((task) => operations.has(findPlannedStop(after, task) ?? ''))
    .map(slotOf)
  const down = countDown(before, after, id, new Set([...slots, ...stopped]))
  if (operations.size + down > max)
    yield `T8: service ${id} loses ${names} at once, ${down} of its slots are down, and ${max} may be`
}

/**
 * Whether the slot's new task could not run alongside the old one, because the old one is fenced
 * or the cluster lacked the resources.
 * Sometimes the checker has to guess. If one log entry stops the old task and creates the new task
 * on the same node, the checker assumes that the new task needed the old task's resources.
 */
function isCrowded({ before, after }: Pick<Step, 'before' | 'after'>, slot: string): boolean {
  const ended = [...before.tasks.by('slot', slot)].filter(runs)
  if (ended.some(isFenced)) return true
  return [...after.tasks.by('slot', slot)].some((task) => {
    const was = before.tasks.get(task.id)
    const isInItsRoom = ended.some(({ nodeId }) => nodeId === task.nodeId)
    if (ended.some(({ id }) => id === task.takesRoomOf)) return true
    return isWanted(task) && (isUnplaced(task) || (was ? isUnplaced(was) : isInItsRoom))
  })
}

/**
 * Counts the service's slots that were down (had no running task) before a log entry and are still
 * down after it. The count excludes:
 * - the slots in `taken`, which the caller counts itself
 * - slots that the entry removed and recreated by scaling the service down and up
 */
function countDown(before: View, after: View, id: string, taken: ReadonlySet<string>): number {
  const then = listDown(before, id)
  const wasTakenAway = (slot: string): boolean =>
    [...before.tasks.by('slot', slot)].some((task) => {
      if (!isWanted(task)) return false
      const now = after.tasks.get(task.id)
      return now === undefined || now.desiredState === 'remove'
    })
  return [...listDown(after, id)].filter(
    (slot) => then.has(slot) && !taken.has(slot) && !wasTakenAway(slot),
  ).length
}

function listDown(view: View, id: string): ReadonlySet<string> {
  const down = new Set<string>()
  for (const task of view.tasks.by('service', id)) if (isWanted(task)) down.add(slotOf(task))
  for (const task of view.tasks.by('service', id)) if (runs(task)) down.delete(slotOf(task))
  return down
}

/**
 * Whether the log entry caused avoidable downtime in a slot: it stopped a task that could have kept
 * running, and no other task runs in that slot.
 */
function isTakenDown(step: Step, was: Task, now: Task | undefined): boolean {
  if (!runs(was) || now === undefined || !isOnPurpose(step, now)) return false
  const tasks = [...step.after.tasks.by('slot', slotOf(was))]
  const isGlobal = was.slot === 0
  return !tasks.some(runs) && (!isGlobal || tasks.some(isWanted))
}

/**
 * Whether a manager ended the task by choice, not because its node was down, shutting down, removed
 * or fully drained. Ending a task means shutting it down, or rejecting it for a constraint.
 */
function isOnPurpose({ before, after }: Step, task: Task): boolean {
  const isTold = task.desiredState === 'shutdown' && stateOf(task) === 'running'
  if (!isTold && !isRejected(task)) return false
  return [before, after].every((view) => {
    const node = view.nodes.get(task.nodeId)
    if (node === undefined || node.status?.state === 'down') return false
    if (node.description?.isShuttingDown) return false
    const isDrained = node.spec?.availability === 'drain'
    return !isDrained || node.drainUntilMs > after.timeMs
  })
}

function runs(task: Task): boolean {
  return task.desiredState === 'running' && stateOf(task) === 'running' && !isMissing(task)
}

/**
 * Whether a manager rejected the task because of its constraints, as opposed to an agent rejecting
 * it for another reason.
 */
function isRejected(task: Task): boolean {
  return stateOf(task) === 'rejected' && task.status?.message.includes('enforcer') === true
}

/**
 * Whether this is a replicated service that uses `start-first` for both updates and rollbacks. The
 * checker requires each slot of such a service to always have a running task. A global service
 * cannot guarantee that, because its tasks cannot move to another node.
 */
function startsFirst(service: Service | undefined): boolean {
  const { mode, update, rollback } = service?.spec ?? {}
  const orders = [update?.order, rollback?.order]
  return mode?.kind === 'replicated' && orders.every((order) => order === 'start-first')
}
