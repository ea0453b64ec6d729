/** Handles the requests to run a scheduled job by hand, and to pause and resume its schedule. */
import { refusal, SwarmError } from '../../lib/errors.ts'
import type { ServicePause } from '../../proto/gen/control.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { ServiceRun } from '../../proto/gen/schedules.ts'
import { nameOf } from '../../proto/object-name.ts'
import { occasionOf } from '../model/history/service-history.ts'
import { isJob, isScheduled } from '../model/mode.ts'
import { getScheduleStatus, withScheduleStatus } from '../model/schedules/runs.ts'
import type { Handle, Handled } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { beginRun, findOverlap, followSchedule } from './schedule.ts'

/** Begins a run, even if the schedule is paused. `reply.id` is the number of the run. */
export const handleServiceRun: Handle<ServiceRun> = (view, { id }, context) => {
  const service = getScheduledJob(view, id)
  const overlap = findOverlap(service)
  if (overlap !== undefined)
    throw refusal(
      `job ${nameOf(service)} was not started, because ${overlap}: see 'tsswarm service runs ${nameOf(service)}'`,
      'already-exists',
    )
  const object = beginRun(service, { author: occasionOf(view, context).author }, context)
  return put(object, String(object.jobStatus?.iteration))
}

/** A pause stops no run. The times that pass during it are recorded, and never made up for. */
export const handleSchedulePause: Handle<ServicePause> = (view, { id, isPaused }, context) => {
  const service = getScheduledJob(view, id)
  const pause = isPaused ? 'requested' : 'none'
  if (getScheduleStatus(service).pause === pause) return { changes: [], reply: { id } }
  const settled = isPaused ? service : followSchedule(service, context)
  return put(followSchedule(withScheduleStatus(settled, { pause }), context), id)
}

function getScheduledJob(view: View, id: string): Service {
  const service = view.services.get(id)
  if (service === undefined) throw new SwarmError('not-found', `service ${id} not found`)
  if (isScheduled(service)) return service
  const verb = isJob(service) ? 'run it again' : 'restart it'
  throw refusal(
    `service ${nameOf(service)} has no schedule: ${verb} with 'tsswarm service update --force ${nameOf(service)}'`,
  )
}

function put(object: Service, id: string): Handled {
  return { changes: [{ kind: 'update', table: 'services', object }], reply: { id } }
}
