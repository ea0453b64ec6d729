/**
 * Helpers for services that wait for other services (docs/task-model.md). A service lists its
 * dependencies in its spec. When a user creates or changes the service, its new tasks do not start
 * until all dependencies reach the requested state. In the meantime, tasks with the previous spec
 * keep running. `manager/orchestrator/start-order.ts` checks the states.
 */
import { isEqual } from '../../lib/equal.ts'
import { describeAwaited } from '../../proto/dependency-goal.ts'
import type { Service, Task, UpdateStatus } from '../../proto/gen/objects.ts'
import { emptyServiceSpec, type ServiceDependency } from '../../proto/gen/specs.ts'
import { isJob } from './mode.ts'
import { withoutCredentials } from './stacks.ts'
import { findCurrentStatus } from './update-status.ts'

/**
 * Returns whether the service is waiting for other services, so that tasks with its current spec
 * may not start yet.
 */
export function isWaiting({ waitsFor }: Pick<Service, 'waitsFor'>): boolean {
  return waitsFor.length > 0
}

/**
 * Returns whether the task must wait before it starts. While a service is waiting for other
 * services, tasks with its new spec must not start.
 */
export function isHeldBack(service: Service, { specVersion }: Pick<Task, 'specVersion'>): boolean {
  return isWaiting(service) && specVersion > service.startedSpecVersion
}

/**
 * Returns whether the service's outdated tasks might still have been waiting for other services
 * when a rollback or a new spec ended the wait. Such tasks must never start.
 */
export function mayHaveAbandonedTasks(service: Service): boolean {
  const { spec, previousSpec, startedSpecVersion } = service
  const hasDependencies = [spec, previousSpec].some((each) => (each?.dependencies.length ?? 0) > 0)
  return (hasDependencies || startedSpecVersion > 0) && !isWaiting(service) && !isJob(service)
}

/**
 * Returns the service object from which this task's replacement should be created. Usually that is
 * `service` itself, unchanged.
 *
 * While a service waits for its dependencies, tasks with its new spec must not start. If this task
 * has an earlier spec, the result is a copy of the service with that earlier spec. The replacement
 * can then start at once.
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
 * - `startedSpecVersion` is the newest spec version whose tasks may start during the wait.
 *
 * `before` and `after` are the service before and after the change. `before` is undefined for a new
 * service. A change that replaces no tasks, such as scaling, does not start a wait.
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
 * credentials does neither.
 */
export function replacesTasks(before: Service, after: Service): boolean {
  if (isJob(after)) return before.jobStatus?.iteration !== after.jobStatus?.iteration
  const [old, now] = [before, after].map(({ spec }) => spec && withoutCredentials(spec))
  return !isEqual(old?.task, now?.task) || !isEqual(old?.endpoint, now?.endpoint)
}

/**
 * Returns the new `previousSpec` and its version for a service that changes from `before` to
 * `after`. Normally the spec of `before` becomes the previous one. In two cases, that spec has not
 * proved itself yet, so `previousSpec` stays unchanged:
 * - The service is still waiting for dependencies, so no task has run with that spec.
 * - The update to that spec is unfinished, and the change replaces no tasks, as with scaling.
 */
export function formerOf(
  before: Service,
  after: Service,
): Pick<Service, 'previousSpec' | 'previousSpecVersion'> {
  const { spec, specVersion, previousSpec, previousSpecVersion, startedSpecVersion } = before
  const isUntried = isWaiting(before) && startedSpecVersion > 0
  const isContinued = isUnfinished(before) && !replacesTasks(before, after)
  if (previousSpec === undefined || !(isUntried || isContinued))
    return { previousSpec: spec ?? emptyServiceSpec, previousSpecVersion: specVersion }
  // A rollback of the update must not undo the scaling.
  const mode = after.spec?.mode
  const isScaled = isContinued && !isEqual(spec?.mode, mode)
  return { previousSpec: isScaled ? { ...previousSpec, mode } : previousSpec, previousSpecVersion }
}

/**
 * Returns the update status of a service that changes from `before` to `after`. A running update
 * continues if the change replaces no tasks, so that it still notices if its last new tasks fail.
 * Otherwise the status is cleared, and the update reconciler begins a new update if necessary.
 */
export function statusOf(before: Service, after: Service): UpdateStatus | undefined {
  const status = findCurrentStatus(before)
  if (status?.state !== 'updating' || isWaiting(before) || replacesTasks(before, after))
    return undefined
  return { ...status, targetSpecVersion: after.specVersion, failedTaskIds: [] }
}

/** Returns whether an update away from the service's previous spec is running or paused. */
function isUnfinished(service: Service): boolean {
  const status = findCurrentStatus(service)
  return (status?.state === 'updating' || status?.state === 'paused') && !status.followsRollback
}

/** Returns the dependencies that the service is waiting for. */
export function listAwaited({ spec, waitsFor }: Service): readonly ServiceDependency[] {
  return (spec?.dependencies ?? []).filter(({ service }) => waitsFor.includes(service))
}

/**
 * Returns a string such as `waits for shop_db to be healthy`, or '' if the service is not waiting.
 */
export function describeWait(service: Service): string {
  return describeAwaited(listAwaited(service))
}
