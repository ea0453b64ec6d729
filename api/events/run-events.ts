/** Derives the events of a scheduled job's runs (docs/events.md). Their type is `service`. */
import { getScheduleStatus } from '../../manager/model/schedules/runs.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { JobRun } from '../../proto/gen/schedules.ts'
import { formatSetTime } from '../time.ts'
import { NO_LABELS, type SwarmEvent } from './event.ts'

/** Returns the events for one change of a service, oldest first. */
export function listRunEvents(
  was: Service | undefined,
  is: Service | undefined,
): readonly SwarmEvent[] {
  if (is?.scheduleStatus === undefined) return []
  const before = was === undefined ? [] : getScheduleStatus(was).runs
  const { name = '', labels = NO_LABELS } = is.spec?.annotations ?? {}
  return is.scheduleStatus.runs.toReversed().flatMap((run) => {
    const old = before.find((each) => isSameEntry(each, run))
    return listActions(old, run).map((action): SwarmEvent => {
      const facts = {
        name,
        run: run.number === 0 ? '' : String(run.number),
        cause: run.scheduledWallMs === 0 ? 'request' : 'schedule',
        scheduled: formatSetTime(run.scheduledWallMs) ?? '',
        until: formatSetTime(run.lastScheduledWallMs) ?? '',
        message: action === 'run: started' ? '' : run.reason,
      }
      const attributes = Object.fromEntries(Object.entries(facts).filter(([, text]) => text))
      return { type: 'service', action, id: is.id, attributes, labels, container: undefined }
    })
  })
}

function isSameEntry(left: JobRun, right: JobRun): boolean {
  return left.number === right.number && left.scheduledWallMs === right.scheduledWallMs
}

function listActions(old: JobRun | undefined, run: JobRun): readonly SwarmEvent['action'][] {
  const { result, lastScheduledWallMs } = run
  if (result === 'skipped')
    return old?.lastScheduledWallMs === lastScheduledWallMs ? [] : ['run: skipped']
  return [
    ...(old === undefined ? (['run: started'] as const) : []),
    ...(result === 'running' || result === old?.result ? [] : ([`run: ${result}`] as const)),
  ]
}
