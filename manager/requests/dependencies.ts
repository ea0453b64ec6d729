/**
 * Validates the dependencies between services, and restarts dependent services when a dependency
 * changes. Both happen in the same log entry as the user's change. `model/start-order.ts` describes
 * how services wait for each other.
 */

import { SwarmError } from '../../lib/errors.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { mayBeOneTime } from '../model/history/one-time.ts'
import type { Moment } from '../model/history/result.ts'
import { previousSpecOf } from '../model/history/service-history.ts'
import { isJob } from '../model/mode.ts'
import { checkServiceName } from '../model/naming.ts'
import { replacesTasks, startOf } from '../model/start-order.ts'
import type { Change, Put } from '../store/change.ts'
import type { Draft } from '../store/draft.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { continueCanary } from './canary.ts'
import { ConflictError } from './hidden-services.ts'

const DEPENDENCIES_MAX = 100

/**
 * Throws SwarmError if a service has too many dependencies, waits for itself, or names a dependency
 * twice.
 */
export function checkDependencies({ annotations, dependencies }: ServiceSpec): void {
  if (dependencies.length > DEPENDENCIES_MAX)
    throw refusal(`${dependencies.length} entries exceed the limit of ${DEPENDENCIES_MAX}`)
  const known = new Set<string>()
  for (const { service } of dependencies) {
    checkServiceName(service)
    if (nameKey(service) === nameKey(annotations?.name ?? ''))
      throw refusal(`service "${service}" cannot wait for itself`)
    if (known.has(nameKey(service))) throw refusal(`service "${service}" is named twice`)
    known.add(nameKey(service))
  }
}

/** Throws SwarmError if one of these services waits, directly or not, for a cycle of services. */
export function checkNoCycle(view: View, services: Iterable<Service>): void {
  const finished = new Set<string>()
  // The search keeps its own stack, because a chain of services can be longer than the call stack.
  const path: { readonly spec: ServiceSpec; next: number }[] = []
  const entered = new Set<string>()
  const enter = (name: string): void => {
    const key = nameKey(name)
    const [{ spec } = { spec: undefined }] = view.services.by('name', key)
    if (spec === undefined || finished.has(key)) return
    if (entered.has(key)) {
      const specs = path.map((step) => step.spec)
      throw newCycleError([...specs.slice(specs.indexOf(spec)), spec])
    }
    entered.add(key)
    path.push({ spec, next: 0 })
  }
  for (const { spec } of services) {
    if (spec !== undefined && spec.dependencies.length > 0) enter(spec.annotations?.name ?? '')
    for (let step = path.at(-1); step !== undefined; step = path.at(-1)) {
      const dependency = step.spec.dependencies[step.next++]
      if (dependency !== undefined) enter(dependency.service)
      else finished.add(nameKey(path.pop()?.spec.annotations?.name ?? ''))
    }
  }
}

function newCycleError(cycle: readonly ServiceSpec[]): ConflictError {
  const services = cycle.map(({ annotations }) => annotations)
  const unnamed = 'Dependencies: services wait for each other'
  const named = `${unnamed}: ${services.map((service) => service?.name).join(' -> ')}`
  return new ConflictError('invalid-argument', { named, unnamed, services })
}

/**
 * Returns the service updates that restart dependent services. A service can set the `restart`
 * option on a dependency. The service then restarts whenever the dependency's tasks are replaced.
 * `before` is the cluster state before the user's request, and `draft` has the request's changes.
 *
 * A service is skipped if its own tasks are being replaced anyway. Jobs and one-time services are
 * skipped too, because they run again only when they change themselves.
 */
export function restartDependents(
  before: View,
  draft: Draft,
  now: number,
): readonly Put<'services'>[] {
  const replaced = new Set<string>()
  for (const { old, service } of listUpdated(before, draft))
    if (replacesTasks(old, service)) replaced.add(keyOf(service))
  if (replaced.size === 0) return []
  const users = [...draft.view.services.by('restarts', 'restarts')].flatMap((user) =>
    (isJob(user) || mayBeOneTime(before, user, now) ? [] : (user.spec?.dependencies ?? []))
      .filter(({ restart }) => restart)
      .map(({ service }) => ({ user, key: nameKey(service) })),
  )
  const usersOf = Map.groupBy(users, ({ key }) => key)
  const restarted: Service[] = []
  // Restarts can cascade, because other services may depend on a restarted one. The loop also
  // visits the names that it adds to the set.
  for (const key of replaced) {
    for (const { user } of usersOf.get(key) ?? []) {
      const old = before.services.get(user.id)
      if (old === undefined || replaced.has(keyOf(user))) continue
      replaced.add(keyOf(user))
      restarted.push(restart({ view: before, now }, old, user))
    }
  }
  return restarted.map((object) => ({ kind: 'update', table: 'services', object }))
}

/**
 * Increases `forceUpdate` in the service's spec, so that all of its tasks are replaced. `old` is
 * the same service before the current API request, and is used to choose the rollback target.
 */
function restart(at: Moment, old: Service, service: Service): Service {
  const { spec } = service
  if (spec?.task === undefined) return service
  const task = { ...spec.task, forceUpdate: spec.task.forceUpdate + 1 }
  const next: Service = {
    ...service,
    spec: { ...spec, task },
    specVersion: old.specVersion + 1,
    updateStatus: undefined,
  }
  const after = { ...next, ...previousSpecOf(at, old, next), ...startOf(old, next) }
  return { ...after, canary: continueCanary(service, after) }
}

/**
 * Returns the changes that stop an updated service from waiting forever for a service that the same
 * request deleted. Only waits that this request started are cancelled.
 */
export function forgetRemoved(before: View, draft: Draft): readonly Put<'services'>[] {
  return listUpdated(before, draft).flatMap(({ old, service }) => {
    const wasMet = (name: string): boolean =>
      old.spec?.dependencies.some((each) => each.service === name) === true &&
      !old.waitsFor.includes(name)
    const isRemoved = (name: string): boolean =>
      wasMet(name) && [...draft.view.services.by('name', nameKey(name))].length === 0
    const waitsFor = service.waitsFor.filter((name) => !isRemoved(name))
    if (waitsFor.length === service.waitsFor.length) return []
    return [{ kind: 'update', table: 'services', object: { ...service, waitsFor } }]
  })
}

/** Returns the services that these changes create or update. */
export function listChanged(changes: readonly Change[]): readonly Service[] {
  return changes.flatMap((change) =>
    change.table === 'services' && change.kind !== 'remove' ? [change.object] : [],
  )
}

/** Returns the old and the new version of each service that the draft updates. */
function listUpdated(before: View, draft: Draft): readonly { old: Service; service: Service }[] {
  return [...new Set(listChanged(draft.changes).map(({ id }) => id))].flatMap((id) => {
    const old = before.services.get(id)
    const service = draft.view.services.get(id)
    return old === undefined || service === undefined ? [] : [{ old, service }]
  })
}

function keyOf({ spec }: Service): string {
  return nameKey(spec?.annotations?.name ?? '')
}

function refusal(reason: string): SwarmError {
  return new SwarmError('invalid-argument', `Dependencies: ${reason}`)
}
