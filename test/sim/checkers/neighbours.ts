/**
 * Checks affinities between services (rule T7 in docs/contributing/invariants.md;
 * docs/scheduler.md).
 * - Affinity: a task is placed only on a node that has a task of the other service. If a service
 *   has an affinity for itself, its first task may start anywhere.
 * - Anti-affinity: tasks of the two services are never placed on the same node.
 *
 * The rules apply only at placement time, so a task that already has a node may stay there.
 * Services are identified by their current names. Tasks that are shutting down or have no node yet
 * are ignored.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { Step, StepChecker } from './step.ts'
import { isPlaced, isWanted, shareRoom } from './task-facts.ts'

export class NeighbourChecker implements StepChecker {
  *check(step: Step): Iterable<string> {
    const came = new Set<string>()
    for (const { before, after } of step.tasks)
      if (after !== undefined && isThere(after) && (before === undefined || !isPlaced(before)))
        came.add(after.id)
    for (const id of came) {
      const task = step.after.tasks.get(id)
      if (task === undefined) continue
      yield* checkFar(step.after, task)
      yield* checkNear(step, task)
    }
  }
}

/**
 * Checks that the task was not placed on the same node as a task that it has an anti-affinity with.
 * The rule is symmetric, so it does not matter which of the two tasks was placed first.
 */
function* checkFar(view: View, task: Task): Iterable<string> {
  const shunned = findShunned(view, task, task.nodeId)
  if (shunned !== undefined)
    yield `T7: task ${task.id} was placed on ${task.nodeId} beside ${shunned.id}, and their services have an anti-affinity`
}

/**
 * Checks that a task with an affinity was placed on a node that has a task of the target service.
 * One log entry can both place the task and change a task of the target service. The checker then
 * cannot tell what the scheduler saw, so it skips the check.
 */
function* checkNear({ before, after, tasks }: Step, task: Task): Iterable<string> {
  for (const { service, isAnti } of task.spec?.placement?.affinities ?? []) {
    if (isAnti || isNear(before, task, { service, nodeId: task.nodeId })) continue
    if (isNear(after, task, { service, nodeId: task.nodeId })) continue
    const ids = [before, after].map((view) => idOf(view, service))
    const isChanged = tasks.some(
      ({ after: other }) =>
        other !== undefined && other.id !== task.id && ids.includes(other.serviceId),
    )
    if (!isChanged)
      yield `T7: task ${task.id} was placed on ${task.nodeId}, which has no task of service ${service}`
  }
}

/**
 * Whether the task can be placed on the node without violating its own affinities or those of the
 * tasks already there.
 */
export function mayBeBeside(view: View, task: Task, nodeId: string): boolean {
  const { affinities = [] } = task.spec?.placement ?? {}
  return (
    findShunned(view, task, nodeId) === undefined &&
    affinities.every(({ service, isAnti }) => isAnti || isNear(view, task, { service, nodeId }))
  )
}

/**
 * Returns a task on the node that has an anti-affinity conflict with `task`, or undefined if there
 * is none.
 */
function findShunned(view: View, task: Task, nodeId: string): Task | undefined {
  const own = nameOf(task)
  const far = listFar(task)
  const ids = far.map((service) => idOf(view, service))
  for (const other of view.tasks.by('node', nodeId)) {
    if (other.id === task.id || !isThere(other) || shareRoom(task, other)) continue
    if (ids.includes(other.serviceId) || listFar(other).includes(own)) return other
  }
  return undefined
}

function isNear(
  view: View,
  task: Task,
  { service, nodeId }: { readonly service: string; readonly nodeId: string },
): boolean {
  const id = idOf(view, service)
  const tasks = id === undefined ? [] : [...view.tasks.by('service', id)]
  const there = tasks.filter((other) => other.id !== task.id && isThere(other))
  if (service === nameOf(task) && there.length === 0) return true
  return there.some((other) => other.nodeId === nodeId)
}

function isThere(task: Task): boolean {
  return isWanted(task) && isPlaced(task)
}

function listFar(task: Task): readonly string[] {
  const { affinities = [] } = task.spec?.placement ?? {}
  return affinities.filter(({ isAnti }) => isAnti).map(({ service }) => service)
}

function nameOf(task: Task): string {
  return task.serviceAnnotations?.name ?? ''
}

function idOf(view: View, name: string): string | undefined {
  const [service] = view.services.by('name', name)
  return service?.id
}
