/**
 * Pairs the data of a point with the code that wrote it. A point stores its origin when it is made,
 * so no clock takes part. `revisions.ts` finds the points of a revision.
 */
import { crc32c } from '../../../lib/crc32c.ts'
import { emptyPointOrigin, type PointOrigin } from '../../../proto/gen/checkpoints.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { emptyServiceSpec, encodeServiceSpec, type ServiceSpec } from '../../../proto/gen/specs.ts'
import { nameOfSpec } from '../../../proto/object-name.ts'
import type { View } from '../../store/view.ts'
import { hasStarted } from '../mounts/host-folders.ts'
import { isSameProgram } from '../outdated-task.ts'
import {
  listChangedSince,
  listRevisions,
  listStackServices,
  withoutCredentials,
} from '../stacks.ts'
import { awaitsCheckpoint } from '../start-order.ts'
import { listSet, stateOf } from './sets.ts'

/** Returns the origin of the data that the volumes of a set have now. */
export function getOrigin(view: View, key: string, volumeIds: readonly string[]): PointOrigin {
  const services = listStackServices(view, key)
  if (services.length === 0) return { ...emptyPointOrigin, volumeIds }
  // The specs of a deployment that still waits have not written anything.
  if (services.some(awaitsCheckpoint)) {
    const [former] = listSet(view, key).flatMap((volume) => stateOf(volume).formerOrigin ?? [])
    return withLateStart(view, { ...emptyPointOrigin, ...former, volumeIds })
  }
  const revision = listRevisions(view, key)[0]?.revision ?? 0
  const isChanged = revision === 0 || listChangedSince(view, key).length > 0
  const changesSum = isChanged ? sumUp(services.flatMap(({ spec }) => spec ?? [])) : 0
  return { stack: key, revision, changesSum, volumeIds }
}

/**
 * Returns the origin for the point before a write, which leads to the state `after`. A deployment that
 * the write replaces before any of its tasks has started has written nothing.
 */
export function getFormerOrigin(view: View, after: View, key: string): PointOrigin {
  const origin = getOrigin(view, key, [])
  const revisions = listRevisions(view, key)
  const [earlier] = listSet(view, key).flatMap((volume) => stateOf(volume).formerOrigin ?? [])
  const number = findRevisionOf(view, key, earlier)
  const former = revisions.find(({ revision }) => revision === number)
  const state = revisions[0]?.verification?.state
  if (!earlier || !former || (state !== 'open' && state !== 'failed')) return origin
  const sums = new Set(former.services.map((spec) => sumUp([spec])))
  const sumOf = (service: Service | undefined): number => sumUp(service?.spec ? [service.spec] : [])
  const changed = listStackServices(view, key).filter((service) => !sums.has(sumOf(service)))
  const isStarting = (service: Service): boolean =>
    [...view.tasks.by('service', service.id)].some(
      (task) => task.desiredState === 'running' && isSameProgram(task, service),
    )
  const isSkipped = (service: Service): boolean =>
    sumOf(after.services.get(service.id)) !== sumOf(service) &&
    !hasRun(view, service) &&
    !isStarting(service)
  return changed.length > 0 && changed.every(isSkipped) ? earlier : origin
}

/** A task of a replaced deployment may still start while the next one waits for its point. */
export function withLateStart(view: View, origin: PointOrigin): PointOrigin {
  const revisions = listRevisions(view, origin.stack).toReversed()
  const number = findRevisionOf(view, origin.stack, origin) ?? Number.POSITIVE_INFINITY
  const since = revisions.filter(({ revision }) => revision >= number)
  const started = listStackServices(view, origin.stack)
    .filter(awaitsCheckpoint)
    .flatMap((service) => {
      const isOwn = (spec: ServiceSpec): boolean => nameOfSpec(spec) === nameOfSpec(service.spec)
      const tasks = [...view.tasks.by('service', service.id)]
      return tasks
        .filter((task) => task.desiredState === 'running' && !isWaitingTask(task, service))
        .flatMap((task) => {
          const has = (spec: ServiceSpec) =>
            isOwn(spec) && isSameProgram(task, { ...service, spec })
          return since.find(({ services }) => services.some(has))?.revision ?? []
        })
    })
  const revision = Math.max(0, ...started)
  return revision > number ? { ...origin, revision, changesSum: 0 } : origin
}

function isWaitingTask(task: Task, service: Service): boolean {
  return !hasStarted(task) && isSameProgram(task, service)
}

/** Returns whether a task has started with the service's present program. */
export function hasRun(view: View, service: Service): boolean {
  return [...view.tasks.by('service', service.id)].some(
    (task) => hasStarted(task) && isSameProgram(task, service),
  )
}

/**
 * Returns the number of the stored revision that has the code of this origin. Changes outside of a
 * deployment become a revision only later.
 */
export function findRevisionOf(
  view: View,
  name: string,
  { stack, revision, changesSum }: PointOrigin = emptyPointOrigin,
): number | undefined {
  const revisions = stack === name ? listRevisions(view, name) : []
  const own = revisions.find((each) => each.revision === revision)
  if (changesSum === 0) return own?.revision
  const later = revisions.filter((each) => each.revision > revision).toReversed()
  return [...later, own].find((each) => each && sumUp(each.services) === changesSum)?.revision
}

/** Covers what the tasks run, so a scaling leaves the sum as it is. It is never 0. */
function sumUp(specs: readonly ServiceSpec[]): number {
  const sum = specs.reduce((before, spec) => {
    const annotations = { name: nameOfSpec(spec), labels: new Map() }
    const code = withoutCredentials({ ...emptyServiceSpec, annotations, task: spec.task })
    return crc32c(encodeServiceSpec(code), before)
  }, 0)
  return sum || 1
}
