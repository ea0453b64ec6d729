/** Says whether a one-time service has had its run, so that no automatic change may replace its tasks. */
import type { Service } from '../../../proto/gen/objects.ts'
import type { View } from '../../store/view.ts'
import { hasStarted } from '../mounts/host-folders.ts'
import { isSameProgram } from '../outdated-task.ts'
import { getState } from '../task.ts'
import { isOneTime } from './one-time.ts'

/** Returns undefined for any other service, and for one whose present spec has not run. */
export function findPastRun(view: View, service: Service): 'complete' | 'failed' | undefined {
  if ((service.spec?.task?.restart?.condition ?? 'any') === 'any') return undefined
  const tasks = [...view.tasks.by('service', service.id)]
  if (!isOneTime(service, tasks)) return undefined
  const own = tasks.filter((task) => isSameProgram(task, service))
  if (own.some((task) => getState(task) === 'complete')) return 'complete'
  return own.some(hasStarted) ? 'failed' : undefined
}
