/** Converts the schedule of a job to its part of the service's row in the dashboard. */
import {
  findLastResult,
  getScheduleStatus,
  isFailure,
  listRunning,
} from '../../manager/model/schedules/runs.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { ScheduleRow } from '../../rules/api/overview.ts'

/** Returns undefined if the service has no schedule. */
export function scheduleToRow(service: Service): ScheduleRow | undefined {
  const schedule = service.spec?.schedule
  if (schedule === undefined) return undefined
  const { nextWallMs, pause } = getScheduleStatus(service)
  const last = findLastResult(service)
  return {
    Cron: schedule.cron,
    Timezone: schedule.timezone || 'UTC',
    Overlap: schedule.overlap,
    DeadlineMs: schedule.deadlineMs,
    TimeoutMs: schedule.timeoutMs,
    NextRun: nextWallMs,
    IsPaused: pause !== 'none',
    IsRunning: listRunning(service).length > 0,
    HasFailed: last !== undefined && isFailure(last),
  }
}
