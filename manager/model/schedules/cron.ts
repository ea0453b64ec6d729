/**
 * Computes the times of a cron expression with the library croner. The library gets every time as
 * an argument and starts no timer, so the results do not depend on the host's clock or time zone.
 */
import { Cron } from 'croner'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { messageOf, refusal } from '../../../lib/errors.ts'
import type { JobSchedule } from '../../../proto/gen/schedules.ts'

/** Returns the first scheduled time after `afterMs`, or Infinity if there is none. */
export type Timetable = (afterMs: number) => number

const CRON_LENGTH_MAX = 200
/** croner would read a text with a colon as a date. */
const CRON = /^[\w*?/,#@+ -]+$/
const ZONE = /^[A-Za-z][\w+/-]{0,63}$/
/**
 * croner searches 400 years for a time, but not beyond the year 9999. A search from this date is
 * much shorter, and still covers the 28 years after which the calendar repeats itself.
 */
const PROBE_MS = Date.UTC(9971, 0)

/** A zone that this manager's time zone data lack has no times. */
export function newTimetable({
  cron,
  timezone,
}: Pick<JobSchedule, 'cron' | 'timezone'>): Timetable {
  const [second, ...rest] = cron.trim().split(/ +/)
  if (rest.length !== 5) return askCroner(cron, timezone)
  // croner would try each second of the hour that daylight saving time skips, which is too slow.
  const minutes = askCroner(rest.join(' '), timezone)
  const seconds = askCroner(`${second} * * * * *`, '')
  return (afterMs) => {
    const minuteMs = minutes(Math.floor(seconds(afterMs) / MINUTE_MS) * MINUTE_MS - 1)
    return minuteMs === Infinity ? Infinity : seconds(Math.max(afterMs, minuteMs - 1))
  }
}

function askCroner(cron: string, timezone: string): Timetable {
  const times = new Cron(cron, {
    mode: '5-or-6-parts',
    // As in Debian's cron, times without a wildcard run once on both nights of a clock change.
    fixedTimeRule: 'no-wildcard',
    ...(timezone === '' ? { utcOffset: 0 } : { timezone }),
  })
  const findNextMs: Timetable = (afterMs) => {
    try {
      return times.nextRun(new Date(afterMs))?.getTime() ?? Infinity
    } catch {
      // croner looks the zone up only here.
      return Infinity
    }
  }
  // A time zone makes each answer slow, and callers often repeat their last question.
  let last = { afterMs: Number.NaN, nextMs: 0 }
  return (afterMs) => {
    if (afterMs !== last.afterMs) last = { afterMs, nextMs: findNextMs(afterMs) }
    return last.nextMs
  }
}

/** Throws SwarmError `invalid-argument` unless the zone is known or empty. */
export function checkTimezone(timezone = '', field = 'timezone'): void {
  if (timezone !== '' && !(ZONE.test(timezone) && hasTimes('@daily', timezone)))
    throw refusal(
      `${field}: unknown time zone ${JSON.stringify(timezone.slice(0, 64))}: use a name such as Europe/Berlin or UTC`,
    )
}

/** Throws SwarmError `invalid-argument` unless the expression and the zone give times. */
export function checkTimetable({ cron, timezone }: JobSchedule): void {
  checkTimezone(timezone, 'Schedule.Timezone')
  const fault = findCronFault(cron, timezone)
  if (fault !== undefined)
    throw refusal(
      `Schedule.Cron: invalid schedule ${JSON.stringify(cron.slice(0, CRON_LENGTH_MAX))} (${fault}): write minute, hour, day, month and weekday, such as "0 3 * * *"`,
    )
}

function findCronFault(cron: string, timezone: string): string | undefined {
  const text = cron.trim()
  if (text === '') return 'it is empty'
  if (cron.length > CRON_LENGTH_MAX) return `it is longer than ${CRON_LENGTH_MAX} characters`
  if (!CRON.test(cron)) return 'it has a character that cron does not use'
  if (
    text.startsWith('@') &&
    !/^@(?:hourly|daily|midnight|weekly|monthly|yearly|annually)$/.test(text)
  )
    return 'the short forms are @hourly, @daily, @weekly, @monthly and @yearly'
  const fields = text.split(/ +/).length
  if (!text.startsWith('@') && fields !== 5 && fields !== 6) return 'it needs 5 fields'
  try {
    if (hasTimes(cron, timezone)) return undefined
    return hasTimes(cron, '') ? 'daylight saving time skips all its times' : 'no day matches it'
  } catch (error) {
    return messageOf(error).replace(/^CronPattern: |\.$/g, '')
  }
}

function hasTimes(cron: string, timezone: string): boolean {
  return newTimetable({ cron, timezone })(PROBE_MS) !== Infinity
}
