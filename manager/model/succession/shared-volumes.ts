/**
 * Decides whether a new task may start while the old one still writes to its volumes, although the
 * service names no order. Nobody can see whether a program bears a second writer. So it may only if
 * the program has one already.
 */
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { View } from '../../store/view.ts'
import { getState } from '../task.ts'
import { choosesOrder, findExclusiveUse, findNamedOrder } from '../update-status.ts'
import { listWritten } from '../volumes/writers.ts'

/** Returns whether another replica on the task's node writes to all of the task's volumes. */
export function mayShareVolumes(view: View, service: Service, before: Task): boolean {
  if (findNamedOrder(service) !== undefined) return false
  if (!choosesOrder(view, service) || findExclusiveUse(service.spec) !== undefined) return false
  const { env = [], hostname = '' } = before.spec?.container ?? {}
  // A program that knows its slot, or keeps its name, may keep files for that slot alone.
  if (before.hostname !== '') return false
  if ([hostname, ...env].some((text) => text.includes('.Task.Slot'))) return false
  const names = listWritten(before)
  return [...view.tasks.by('node', before.nodeId)].some(
    (other) =>
      other.serviceId === service.id &&
      other.slot !== before.slot &&
      getState(other) === 'running' &&
      names.every((name) => listWritten(other).includes(name)),
  )
}
