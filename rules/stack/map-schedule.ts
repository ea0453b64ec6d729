/** Converts `x-tsswarm.schedule` of a Compose service to the schedule of a job. */
import { adviseOnCronjob } from '../../lib/docker/cronjob-labels.ts'
import { at, compact, type Json, labelsAt, objectAt, textAt } from '../../lib/json/json.ts'
import { nanoseconds, note, refuse, type ServiceContext } from './mapping.ts'

export function hasSchedule(service: Json): boolean {
  return at(service, 'x-tsswarm', 'schedule') !== undefined
}

/** Returns undefined if the service has no schedule. */
export function mapSchedule(context: ServiceContext): Json {
  const { service, project } = context
  const advice = adviseOnCronjob(labelsAt(service, 'deploy', 'labels'))
  if (advice !== undefined) note(context, 'the swarm.cronjob labels', advice)
  for (const [name, dependency] of Object.entries(objectAt(service, 'depends_on')))
    if (
      textAt(dependency, 'condition') === 'service_completed_successfully' &&
      hasSchedule(at(project.model, 'services', name))
    )
      throw refuse(
        context,
        ['depends_on', name],
        `${name} runs on a schedule and not in a deployment: wait for a job without a schedule`,
      )
  const schedule = at(service, 'x-tsswarm', 'schedule')
  if (schedule === undefined) return undefined
  if (typeof schedule === 'string') return { Cron: schedule }
  return compact({
    Cron: at(schedule, 'cron'),
    Timezone: at(schedule, 'timezone'),
    Overlap: at(schedule, 'overlap'),
    Deadline: nanoseconds(at(schedule, 'deadline')),
    Timeout: nanoseconds(at(schedule, 'timeout')),
  })
}
