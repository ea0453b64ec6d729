/**
 * Recognises a one-time service, such as a migration with `restart: "no"`. It is no job, but its
 * program ends by itself. Any change of its tasks runs it, so a rollback leaves its spec as it is.
 */
import { MINUTE_MS } from '../../../lib/clock.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { ServiceSpec, TaskSpec } from '../../../proto/gen/specs.ts'
import { isWanted } from '../../../proto/task-state.ts'
import { SERVES_MS } from '../../../rules/routes/declared-ports.ts'
import { isRouted } from '../../../rules/routes/service-routes.ts'
import type { View } from '../../store/view.ts'
import { getReplicas } from '../autoscaling/replicas.ts'
import { isJob, isScheduled } from '../mode.ts'
import { isSameProgram } from '../outdated-task.ts'
import { isSameSpec } from '../stacks.ts'
import { replacesTasks } from '../start-order.ts'
import { getState } from '../task.ts'

/** A one-time service may run for this long. That outlasts a drain. */
export const RUN_MS: number = 120 * MINUTE_MS

/**
 * Returns whether the service's program ends by itself. Its own `tasks` decide. If they do not tell, a
 * service without restarts and without visitors counts, because a second run could not be undone.
 */
export function isOneTime(service: Service, tasks: readonly Task[]): boolean {
  const { spec } = service
  const condition = spec?.task?.restart?.condition ?? 'any'
  if (condition === 'any' || isJob(service)) return false
  const own = tasks.filter((task) => isSameProgram(task, service))
  if (own.some(isComplete)) return true
  // A stopped server may exit with 0 too, but it gets the state `shutdown`.
  const serves = (task: Task): boolean =>
    task.runningClusterMs > 0 &&
    getState(task) !== 'failed' &&
    !wasInterrupted(task) &&
    !followsRun(task, tasks)
  if (own.some(serves) || isRouted(spec?.annotations?.labels) || spec?.endpoint?.ports[0])
    return false
  return condition === 'none' || tasks.some(isComplete)
}

/** Returns how long the task must run to show that it is a server. A silent program may be a long migration. */
export function getServesMs({ status }: Task): number {
  const answers =
    status?.health?.state === 'healthy' || Boolean(status?.activity?.listeningPorts.length)
  return answers ? SERVES_MS : RUN_MS
}

/** Returns whether this task may be in the middle of the run of a one-time service. */
export function isRunningOnce(view: View, task: Task, now: number): boolean {
  const service = view.services.get(task.serviceId)
  const state = getState(task)
  const mayRun = task.desiredState === 'running' && ['ready', 'starting', 'running'].includes(state)
  if (service === undefined || !mayRun) return false
  // The program may have ended since its node was last seen.
  const node = view.nodes.get(task.nodeId)
  const seenMs = node?.status?.state === 'down' ? node.stateSinceMs : now
  const isYoung = seenMs < task.runningClusterMs + getServesMs(task)
  const tasks = [...view.tasks.by('service', service.id)]
  return isOneTime(service, isYoung ? tasks.filter(({ id }) => id !== task.id) : tasks)
}

/** Like `isOneTime`, but a first run that is under way has not yet shown that it is a server. */
export function mayBeOneTime(view: View, service: Service, now: number): boolean {
  const tasks = [...view.tasks.by('service', service.id)]
  return isOneTime(service, tasks) || tasks.some((task) => isRunningOnce(view, task, now))
}

/** Returns whether the task has ended as it should: with 0, in a slot where no server ran. */
export function hasDoneItsWork(task: Task, slot: readonly Task[]): boolean {
  const before = findPredecessor(task, slot)
  const hadEnded =
    before !== undefined && ['complete', 'failed', 'rejected'].includes(getState(before))
  const isRetry = slot.some(
    ({ id, spec, desiredState, desiredClusterMs }) =>
      id === task.replaces &&
      spec?.restart?.condition === 'none' &&
      !isWanted(desiredState) &&
      desiredClusterMs < task.createdClusterMs,
  )
  const mayEnd = (task.spec?.restart?.condition ?? 'any') !== 'any'
  return (hadEnded || isRetry) && isComplete(task) && mayEnd
}

/** Returns whether going back to this spec would run a one-time service again. */
export function runsAgain(view: View, service: Service, spec: ServiceSpec): boolean {
  const former = { ...service, spec, specVersion: 0 }
  const starts = replacesTasks(service, former) || getReplicas(former) > getReplicas(service)
  return starts && isOneTime(former, [...view.tasks.by('service', service.id)])
}

/** Returns whether the rollback of this service alone would run it again. Unlike a stack's, it reruns a job. */
export function rerunsInRollback(
  view: View,
  service: Service,
  spec: ServiceSpec | undefined,
): boolean {
  if (spec === undefined) return false
  return isJob(service) ? !isScheduled(service) : runsAgain(view, service, spec)
}

/**
 * Prepares the deployment of a service that a rollback has spared, as if that had restored its spec.
 * The restored spec does not run. Any other one does, even if the service still has it. `complete`
 * returns the spec that the deployment would store for a given service, because no file has the ids,
 * digests, volumes and fences that the managers add.
 */
export function resume(
  service: Service,
  spec: ServiceSpec,
  complete: (service: Service) => ServiceSpec,
): ServiceSpec {
  const { sparedTask, spec: present = spec } = service
  if (sparedTask === undefined || spec.task === undefined) return spec
  const restored = { ...spec, task: { ...sparedTask, forceUpdate: spec.task.forceUpdate } }
  const { task = spec.task } = complete({ ...service, spec: restored })
  // A finished task is not replaced for its placement.
  const { placement, disconnect } = sparedTask
  const asked = { ...task, placement, disconnect: task.disconnect ?? disconnect }
  return isSameSpec({ ...spec, task: asked }, restored) ? present : withNextRun(spec)
}

/** Returns the spec with which the service runs again, although nothing else has changed. */
export function withNextRun(spec: ServiceSpec): ServiceSpec {
  const { task } = spec
  return task ? { ...spec, task: { ...task, forceUpdate: task.forceUpdate + 1 } } : spec
}

/** Returns whether the service was spared nothing but new versions of its secrets and configs. */
export function lacksOnlyFiles({ spec, sparedTask }: Service): boolean {
  if (spec?.task === undefined || sparedTask === undefined) return false
  const toBare = ({ container, ...task }: TaskSpec): ServiceSpec => ({
    ...spec,
    task: { ...task, container: container && { ...container, secrets: [], configs: [] } },
  })
  return isSameSpec(toBare(spec.task), toBare(sparedTask))
}

/** Returns whether the slot's last program has ended with 0. Tries that did not get there are skipped. */
export function followsRun(task: Task, slot: readonly Task[]): boolean {
  const before = findPredecessor(task, slot)
  if (before === undefined) return false
  return isComplete(before) || (isFinalFailure(before) && followsRun(before, slot))
}

/** A program that is restarted after a failure may well be a server. */
function isFinalFailure(task: Task): boolean {
  return ['failed', 'rejected'].includes(getState(task)) && task.spec?.restart?.condition === 'none'
}

function findPredecessor({ replaces }: Task, slot: readonly Task[]): Task | undefined {
  const before = slot.find(({ id }) => id === replaces)
  return before && wasInterrupted(before) ? findPredecessor(before, slot) : before
}

function wasInterrupted(task: Task): boolean {
  const { runningClusterMs, endedClusterMs, desiredClusterMs, desiredState } = task
  // A task on a lost node may never report its end.
  const isLost = !isWanted(desiredState) && ['running', 'orphaned'].includes(getState(task))
  const ranMs = runningClusterMs && (isLost ? desiredClusterMs : endedClusterMs) - runningClusterMs
  return (isLost || getState(task) === 'shutdown') && ranMs < getServesMs(task)
}

function isComplete(task: Task): boolean {
  return getState(task) === 'complete'
}
