/**
 * Helpers for services that wait for other services (docs/start-order.md). A service lists its
 * dependencies in its spec. When a user creates or changes the service, its new tasks do not start
 * until all dependencies reach the requested state. In the meantime, tasks with the previous spec
 * keep running. `manager/orchestrator/start-order.ts` checks the states.
 */
import { isEqual } from '../../lib/equal.ts'
import type { Service, Task, UpdateStatus } from '../../proto/gen/objects.ts'
import type { ServiceDependency } from '../../proto/gen/specs.ts'
import { isTerminal } from '../../proto/task-state.ts'
import { type Awaited, describeAwaited } from '../../rules/dependency-goal.ts'
import type { View } from '../store/view.ts'
import { isJob, isScheduled } from './mode.ts'
import { listAbsences } from './returning-dependencies.ts'
import { withoutCredentials } from './stacks.ts'
import { getState } from './task.ts'
import { findCurrentStatus } from './update-status.ts'

/** Stands in `waitsFor` while the service's data gets a checkpoint. No service can have this name. */
export const CHECKPOINT_WAIT = 'a checkpoint'

export function awaitsCheckpoint(service: Service | undefined): boolean {
  return service?.waitsFor.includes(CHECKPOINT_WAIT) === true
}

/**
 * Returns whether the service is waiting for other services, so that tasks with its current spec
 * may not start yet.
 */
export function isWaiting({ waitsFor }: Pick<Service, 'waitsFor'>): boolean {
  return waitsFor.length > 0
}

/**
 * Returns whether the task must wait for the service's dependencies before it starts. A task does
 * not wait if its spec version has already been allowed to start.
 */
export function isHeldBack(service: Service, { specVersion }: Pick<Task, 'specVersion'>): boolean {
  return isWaiting(service) && specVersion > service.startedSpecVersion
}

/**
 * Returns whether the service might have abandoned tasks. A task is abandoned if its spec was
 * replaced while it waited for dependencies. Such a task must not start.
 */
export function mayHaveAbandonedTasks(service: Service): boolean {
  const { spec, previousSpec, startedSpecVersion } = service
  const hasDependencies = [spec, previousSpec].some((each) => (each?.dependencies.length ?? 0) > 0)
  return (hasDependencies || startedSpecVersion > 0) && !isWaiting(service) && !isJob(service)
}

/**
 * Returns the service to use as the template for this task's replacement. Usually that is `service`
 * itself.
 *
 * Tasks with a new spec cannot start until the service's dependencies are met. Until then, an old
 * task is replaced from a copy of the service that has the task's old spec.
 */
export function versionFor(service: Service, task: Task): Service {
  if (!isWaiting(service) || isHeldBack(service, task) || service.spec === undefined) return service
  const { spec, serviceAnnotations, endpoint } = task
  return {
    ...service,
    specVersion: task.specVersion,
    spec: { ...service.spec, task: spec, annotations: serviceAnnotations, endpoint },
  }
}

type Start = Pick<Service, 'waitsFor' | 'startedSpecVersion'>

/**
 * Returns the fields that make a new or updated service wait for its dependencies:
 * - `waitsFor` lists the dependencies.
 * - `startedSpecVersion` is the newest spec version whose tasks can start without waiting.
 *
 * `before` and `after` are the service before and after the change. `before` is undefined for a new
 * service. A change that replaces no tasks, such as scaling, does not make a running service wait.
 */
export function startOf(before: Service | undefined, after: Service): Start {
  const names = (after.spec?.dependencies ?? []).map(({ service }) => service)
  const isNew = before === undefined || replacesTasks(before, after)
  if (names.length === 0 || (!isNew && !isWaiting(before)))
    return { waitsFor: [], startedSpecVersion: 0 }
  const startedSpecVersion =
    before === undefined || isWaiting(before)
      ? (before?.startedSpecVersion ?? 0)
      : before.specVersion
  return { waitsFor: names, startedSpecVersion }
}

/**
 * Returns whether the spec change replaces the service's tasks or reruns a job. Renewing registry
 * credentials does neither. For a scheduled job, the tasks of its next run count as replaced.
 */
export function replacesTasks(before: Service, after: Service): boolean {
  if (isJob(after) && !isScheduled(after))
    return before.jobStatus?.iteration !== after.jobStatus?.iteration
  const [old, now] = [before, after].map(({ spec }) => spec && withoutCredentials(spec))
  return !isEqual(old?.task, now?.task) || !isEqual(old?.endpoint, now?.endpoint)
}

/**
 * Returns the update status of a service that changes from `before` to `after`. If a rolling update
 * is running and the change replaces no tasks (as with scaling), the status is carried over. The
 * update can then keep watching its new tasks for failures.
 *
 * Otherwise returns undefined, and the update reconciler begins a new update if necessary.
 */
export function statusOf(before: Service, after: Service): UpdateStatus | undefined {
  const status = findCurrentStatus(before)
  if (status?.state !== 'updating' || isWaiting(before) || replacesTasks(before, after))
    return undefined
  return { ...status, targetSpecVersion: after.specVersion, failedTaskIds: [] }
}

/** Returns the dependencies that the service is waiting for. */
export function listAwaited({ spec, waitsFor }: Service): readonly ServiceDependency[] {
  return (spec?.dependencies ?? []).filter(({ service }) => waitsFor.includes(service))
}

/**
 * Returns a string such as `waits for shop_db to be healthy`, or '' if the service is not waiting.
 */
export function describeWait(service: Service): string {
  return describeAwaited(listShownWaits(service))
}

/** Returns the waits that the API shows: a pending checkpoint, and the unmet dependencies. */
export function listShownWaits(service: Service): readonly Awaited[] {
  return awaitsCheckpoint(service)
    ? [{ service: CHECKPOINT_WAIT, condition: '' }, ...listAwaited(service)]
    : listAwaited(service)
}

/** Does the same for one task, which may also wait for a dependency to return. */
export function describeTaskWait(view: View, task: Task): string {
  const service = view.services.get(task.serviceId)
  if (service === undefined || task.desiredState !== 'ready' || isTerminal(getState(task)))
    return ''
  if (isHeldBack(service, task)) return describeWait(service)
  return describeAwaited(listAbsences(view, task, view.timeMs))
}

/** Returns the changed service as it waits for a checkpoint. `view` has it from before the change. */
export function withCheckpointWait(view: View, service: Service): Service {
  const before = view.services.get(service.id)
  const startedSpecVersion =
    before && !isWaiting(before) ? before.specVersion : (before?.startedSpecVersion ?? 0)
  return { ...service, waitsFor: [...service.waitsFor, CHECKPOINT_WAIT], startedSpecVersion }
}
