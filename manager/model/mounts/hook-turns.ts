/**
 * Lets a service give way to a job that it waits for, such as a pre-start hook, if both write to a
 * volume with one writer (`volumes/writers.ts`). The service's old task would otherwise run until the
 * job has completed, and the job would wait for that task. So the task stops first.
 */
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { isWanted } from '../../../proto/task-state.ts'
import type { Changed } from '../../store/round.ts'
import { isolate } from '../../store/runner.ts'
import type { View } from '../../store/view.ts'
import { isHeldBack } from '../start-order.ts'
import { isDead } from '../task.ts'
import { listAwaitedServices, listWritten, Writers } from '../volumes/writers.ts'

/** Returns whether the task must end, because a job that comes before it waits for its volume. */
export function mustGiveWay(view: View, task: Task): boolean {
  if (task.nodeId === '' || task.slot === 0 || listWritten(task).length === 0) return false
  const service = view.services.get(task.serviceId)
  if (!service?.spec?.dependencies[0] || isHeldBack(service, task)) return false
  return new Writers(view).findEarlierJob(task)?.nodeId === ''
}

/** Returns the services whose tasks may have to give way after these changes. */
export function listGivingWay(view: View, { ids }: Changed): ReadonlySet<Service> {
  const changedIds = new Set(ids.services)
  for (const id of ids.tasks) {
    const task = view.tasks.get(id)
    if (task?.nodeId === '' && task.spec?.container?.mounts[0]) changedIds.add(task.serviceId)
  }
  const services = new Set<Service>()
  for (const id of changedIds)
    isolate('services', id, () => {
      const service = view.services.get(id)
      const { dependencies = [], task } = service?.spec ?? {}
      if (service && ids.services.has(id) && dependencies[0] && task?.container?.mounts[0])
        services.add(service)
      for (const later of listLaterServices(view, service)) services.add(later)
    })
  return services
}

function listLaterServices(view: View, job: Service | undefined): readonly Service[] {
  const { task, mode } = job?.spec ?? {}
  const ends = mode?.kind !== 'replicated' || (task?.restart?.condition ?? 'any') !== 'any'
  if (job === undefined || !ends || !task?.container?.mounts[0]) return []
  const isWaiting = (each: Task): boolean =>
    each.nodeId === '' && isWanted(each.desiredState) && !isDead(each)
  if (![...view.tasks.by('service', job.id)].some(isWaiting)) return []
  return [...view.services.list()].filter(
    (each) => each.spec?.dependencies[0] && listAwaitedServices(view, each.id).has(job.id),
  )
}
