/**
 * Decides whether a new task may start while the old one still has its volumes, although the service
 * names no order. It may if the old task holds none of their files, and they have no database. In
 * doubt, the old task stops first.
 *
 * The store knows only the last look at the old task. The agent therefore looks again before it starts
 * the new one, and reports what it finds. The answer here then changes, and the old task is stopped.
 */
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { compareTaskState } from '../../../proto/task-state.ts'
import { listVolumeMounts, type VolumeMount } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { getState } from '../task.ts'
import {
  choosesOrder,
  findExclusiveUse,
  findUpdateConfig,
  listWrittenMounts,
} from '../update-status.ts'
import { findDatabaseByPath, findWriterLimit } from '../volumes/databases.ts'
import { findVolume, listTaskVolumes, mounterOf } from '../volumes/homes.ts'

export const NOT_LISTENING = 'its task was not seen to listen'

/** Returns whether only the use of its volumes decides about the service's order. */
export function sharesIfFree(view: View, service: Service): boolean {
  return (
    listWrittenMounts(service.spec).length > 0 &&
    choosesOrder(view, service.spec) &&
    (findUpdateConfig(service)?.order ?? 'unset') === 'unset' &&
    findExclusiveUse(service.spec) === undefined
  )
}

/** Returns why a task of the service's spec must not have its volumes together with `before`. */
export function findSharingObstacle(
  view: View,
  service: Service,
  before: Task,
): string | undefined {
  const after = mounterOf(service, before.slot)
  const mounts = listVolumeMounts(after).filter(({ isWritable }) => isWritable)
  const bound = listTaskVolumes(view, before)
  const old = listVolumeMounts(before)
  for (const mount of mounts) {
    const { name } = mount
    const limit = findDatabaseOrLimit(view, service, mount, before.slot)
    if (limit !== undefined) return `volume ${name} ${limit}`
    // Without a home, the new task may get another node, which cannot look at the old one.
    const isAtHome = bound.some((each) => each.name === name && each.nodeId === before.nodeId)
    if (!isAtHome && old.some((each) => each.name === name))
      return `volume ${name} has no home, so its use is not known`
  }
  const { activity } = before.status ?? {}
  if (activity?.volumeUse) return activity.volumeUse
  return activity?.listeningPorts.length ? undefined : NOT_LISTENING
}

/** A database that is declared shared suits a helper beside it, but never a second server. */
export function findDatabaseOrLimit(
  view: View,
  service: Service,
  { name }: VolumeMount,
  slot: number,
): string | undefined {
  const task = mounterOf(service, slot)
  const database = findVolume(view, name)?.database || findDatabaseByPath(task, name)
  return (
    findWriterLimit(view, name, [task]) ?? (database ? `holds the files of ${database}` : undefined)
  )
}

/**
 * Returns whether `after` may run beside `before` by these rules. Both have the same id if the new
 * task does not exist yet.
 */
export function mayShareVolumes(view: View, service: Service, before: Task, after: Task): boolean {
  if (!sharesIfFree(view, service)) return false
  if (after.id === before.id) return findSharingObstacle(view, service, before) === undefined
  if (!after.succession?.needsFreeVolumes) return false
  if (after.nodeId !== '' && after.nodeId !== before.nodeId) return false
  // The agent has found the volumes free. An upload that the old task takes later must not stop it.
  return hasStarted(after) || findSharingObstacle(view, service, before) === undefined
}

/** Returns whether the agent does not start `after` until `before` has ended. */
export function waitsForVolumes(before: Task, after: Task): boolean {
  return (
    after.succession?.needsFreeVolumes === true &&
    after.nodeId === before.nodeId &&
    !hasStarted(after) &&
    Boolean(before.status?.activity?.volumeUse)
  )
}

function hasStarted(task: Task): boolean {
  return compareTaskState(getState(task), 'starting') >= 0
}
