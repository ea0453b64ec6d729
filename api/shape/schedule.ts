/** Converts the schedule of a job, its state and its runs. They are tsswarm extensions. */

import {
  findLastResult,
  getScheduleStatus,
  listRunning,
} from '../../manager/model/schedules/runs.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { emptyJobSchedule, type JobRun, type JobSchedule } from '../../proto/gen/schedules.ts'
import type { RunJson } from '../../rules/api/services.ts'
import type { ScheduleStatusJson } from '../../rules/docker/extensions.ts'
import { formatSetTime } from '../time.ts'
import { choice, durationMs, fieldsOf, object, type Shape, text } from './shape.ts'

const ofSchedule = fieldsOf<JobSchedule>()

export const jobSchedule: Shape<JobSchedule> = object(
  emptyJobSchedule,
  {
    Cron: ofSchedule.always('cron', text),
    Timezone: ofSchedule.some('timezone', text),
    Overlap: ofSchedule.some('overlap', choice(['skip', 'replace', 'allow'], { fallback: 'skip' })),
    Deadline: ofSchedule.some('deadlineMs', durationMs),
    Timeout: ofSchedule.some('timeoutMs', durationMs),
  },
  { required: ['Cron'] },
)

/** Returns undefined if the service has no schedule. */
export function scheduleStatusToJson(service: Service): ScheduleStatusJson | undefined {
  if (service.spec?.schedule === undefined) return undefined
  const { nextWallMs, pause } = getScheduleStatus(service)
  const last = findLastResult(service)
  return {
    NextRun: formatSetTime(nextWallMs),
    Paused: pause === 'none' ? undefined : pause,
    Running: listRunning(service).map(({ number }) => number),
    LastRun: last && runToJson(last),
  }
}

export function runToJson(run: JobRun): Omit<RunJson, 'Tasks'> {
  return {
    Run: run.number || undefined,
    Result: run.result,
    Reason: run.reason || undefined,
    ScheduledAt: formatSetTime(run.scheduledWallMs),
    LastScheduledAt: formatSetTime(run.lastScheduledWallMs),
    Author: run.author || undefined,
    StartedAt: formatSetTime(run.startedWallMs),
    EndedAt: formatSetTime(run.endedWallMs),
  }
}
