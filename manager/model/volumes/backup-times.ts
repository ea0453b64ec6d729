/** Computes the times of a backup schedule, which follow the clock changes of its time zone. */
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import type { BackupSettings } from '../../../proto/gen/specs.ts'
import { newTimetable } from '../schedules/cron.ts'

type Times = Pick<BackupSettings, 'everyMs' | 'atMs' | 'timezone'>

/** Periods in a time zone count from this day, 1 January 2024. */
const ORIGIN_MS = 19_723 * DAY_MS
/** A time zone makes each answer slow, and the check for problems repeats its questions. */
const ANSWERS = new Map<string, number>()
const ANSWERS_MAX = 10_000

/** Returns the schedule's first time after `afterMs`. A zone that this manager lacks counts as UTC. */
export function getNextBackupMs(times: Times, afterMs: number): number {
  const { everyMs, atMs, timezone } = times
  const countFrom = (ms: number): number =>
    (Math.floor((afterMs - ms) / everyMs) + 1) * everyMs + ms
  const firstMs = timezone === '' ? Infinity : getNextDailyMs(times, ORIGIN_MS)
  if (firstMs === Infinity) return countFrom(atMs)
  const dailyMs = getNextDailyMs(times, afterMs)
  if (everyMs % DAY_MS !== 0) return countFrom(DAY_MS % everyMs === 0 ? dailyMs : firstMs)
  const sinceMs = Math.round((dailyMs - firstMs) / DAY_MS) * DAY_MS
  const skippedMs = Math.ceil(sinceMs / everyMs) * everyMs - sinceMs
  return skippedMs === 0 ? dailyMs : getNextDailyMs(times, dailyMs + skippedMs - DAY_MS / 2)
}

function getNextDailyMs({ atMs, timezone }: Times, afterMs: number): number {
  const key = `${timezone} ${atMs} ${afterMs}`
  const cron = `${Math.floor((atMs % HOUR_MS) / MINUTE_MS)} ${Math.floor(atMs / HOUR_MS)} * * *`
  const restMs = atMs % MINUTE_MS
  const nextMs = ANSWERS.get(key) ?? newTimetable({ cron, timezone })(afterMs - restMs) + restMs
  if (ANSWERS.size >= ANSWERS_MAX) ANSWERS.clear()
  ANSWERS.set(key, nextMs)
  return nextMs
}
