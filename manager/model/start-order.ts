/**
 * Functions for services that wait for other services (docs/task-model.md). A service lists its
 * dependencies in its spec. When a user creates or changes the service, its new tasks are held back
 * until all dependencies have reached the requested state. Until then, the tasks with the previous
 * spec continue. `manager/orchestrator/start-order.ts` checks the states.
 */
import { isEqual } from '../../lib/equal.ts'
import { describeAwaited } from '../../proto/dependency-goal.ts'
import type { Service, Task } from '../../proto/gen/objects.ts'
import { emptyServiceSpec, type ServiceDependency } from '../../proto/gen/specs.ts'
import { isJob } from './mode.ts'
import { withoutCredentials } from './stacks.ts'

/**
 * Returns whether tasks with the service's current spec may not start yet, because the service
 * waits for other services.
 */
export function isWaiting({ waitsFor }: Pick<Service, 'waitsFor'>): boolean {
  return waitsFor.length > 0
}

/**
 * Returns whether the task has to wait before it starts. While a service waits for other services,
 * tasks with its new spec must not start.
 */
export function isHeldBack(service: Service, { specVersion }: Pick<Task, 'specVersion'>): boolean {
  return isWaiting(service) && specVersion > service.startedSpecVersion
}

/**
 * Returns the service with the spec that a successor of this task must get. While a service waits
 * for its dependencies, tasks with its new spec may not start. So the successor of a task with the
 * previous spec gets the previous spec too, and can start at once. In all other cases, the service
 * is returned unchanged.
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
 * Returns the fields that make a service with a new spec wait for its dependencies. `waitsFor`
 * lists these dependencies. `startedSpecVersion` is the last version of the spec whose tasks may
 * start in the meantime. `after` is the service with the new spec, and `before` is undefined for a
 * new service. A change that does not concern tasks, such as another number of replicas, does not
 * make the service wait.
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
 * Returns whether the change of the spec replaces the service's tasks, or runs a job again. Renewed
 * registry credentials do neither.
 */
export function replacesTasks(before: Service, after: Service): boolean {
  if (isJob(after)) return before.jobStatus?.iteration !== after.jobStatus?.iteration
  const [old, now] = [before, after].map(({ spec }) => spec && withoutCredentials(spec))
  return !isEqual(old?.task, now?.task) || !isEqual(old?.endpoint, now?.endpoint)
}

/**
 * Returns the values for `previousSpec` and its version when the service is changed. Normally the
 * current spec becomes the previous one. If the current spec is still waiting for dependencies and
 * has never started, the spec of the running tasks is kept instead.
 */
export function formerOf(service: Service): Pick<Service, 'previousSpec' | 'previousSpecVersion'> {
  const { spec, specVersion, previousSpec, previousSpecVersion, startedSpecVersion } = service
  if (isWaiting(service) && startedSpecVersion > 0 && previousSpec !== undefined)
    return { previousSpec, previousSpecVersion }
  return { previousSpec: spec ?? emptyServiceSpec, previousSpecVersion: specVersion }
}

/** Returns the dependencies for which the service is waiting. */
export function listAwaited({ spec, waitsFor }: Service): readonly ServiceDependency[] {
  return (spec?.dependencies ?? []).filter(({ service }) => waitsFor.includes(service))
}

/**
 * Returns a string such as `waits for shop_db to be healthy`. The string is empty if the service
 * does not wait.
 */
export function describeWait(service: Service): string {
  return describeAwaited(listAwaited(service))
}
