/** Reads the value of `--at`: a time as people say it, or a point of the timeline. */
import { findDuration } from '../../lib/amount.ts'
import { DAY_MS, HOUR_MS, MILLISECOND_NS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { usageError } from '../usage-error.ts'

export type Moment =
  | { readonly kind: 'time'; readonly wallMs: number }
  | { readonly kind: 'point'; readonly id: string }

const UNITS_MS: Readonly<Record<string, number>> = {
  sec: SECOND_MS,
  second: SECOND_MS,
  min: MINUTE_MS,
  minute: MINUTE_MS,
  hour: HOUR_MS,
  day: DAY_MS,
  week: 7 * DAY_MS,
}
const SPAN = /^(\d+(?:\.\d+)?|an?) ?([a-z]+?)s?$/
const CLOCK =
  /^(?:(today|yesterday|\d{4}-\d\d-\d\d)[ t])?([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d)(\.\d+)?)? ?(z|utc|[+-]\d\d:\d\d)?$/
const POINT = /^(?:[\da-z]{12}|[\da-f]{8,64})$/

/**
 * A time without a zone is local. A time of day alone means the last time that the clock showed it.
 * A time without a fraction covers its whole second, because points are printed without one.
 */
export function parseMoment(given: string, flag: string, nowMs: number): Moment {
  const text = given.trim().toLowerCase().replace(/\s+/g, ' ')
  const agoMs = text === 'now' ? 0 : findSpanMs(text.replace(/ ago$/, ''))
  const wallMs = agoMs === undefined ? findClockMs(text, nowMs) : nowMs - agoMs
  const restMs = agoMs === undefined && !text.includes('.') ? SECOND_MS - 1 : 0
  if (wallMs !== undefined && wallMs > 0)
    return { kind: 'time', wallMs: Math.floor(wallMs) + restMs }
  if (/^\d{4}-\d\d-\d\d$/.test(text))
    throw usageError(
      `invalid value "${given}" for --${flag}: add a time of day, such as '${text} 00:00' for the start of that day, or '${text} 23:59:59' for its end`,
    )
  if (POINT.test(text) && /\d/.test(text)) return { kind: 'point', id: text }
  throw usageError(
    `invalid value "${given}" for --${flag}: use a time such as '10 minutes ago', 14:30 or '2026-01-02 14:30', or a point of the timeline`,
  )
}

/** Returns the moment as the API names it. */
export function formatMoment(moment: Moment): string {
  return moment.kind === 'point' ? moment.id : new Date(moment.wallMs).toISOString()
}

/** The id of a backup can look like a number of days. */
function findSpanMs(text: string): number | undefined {
  if (/^[\da-f]{8,}$/.test(text)) return undefined
  const [, number = '', unit = ''] = SPAN.exec(text) ?? []
  const unitMs = Object.hasOwn(UNITS_MS, unit) ? UNITS_MS[unit] : undefined
  if (unitMs !== undefined) return (Number.parseFloat(number) || Number(/^a/.test(number))) * unitMs
  const nanoseconds = /^\d.*[a-z]$/.test(text) ? findDuration(text) : undefined
  return nanoseconds === undefined ? undefined : nanoseconds / MILLISECOND_NS
}

function findClockMs(text: string, nowMs: number): number | undefined {
  const [found, day, hour = '', minute, second = '00', fraction = '', zone = ''] =
    CLOCK.exec(text) ?? []
  if (found === undefined) return undefined
  const clock = `${hour.padStart(2, '0')}:${minute}:${second}${fraction}${/^[zu]/.test(zone) ? 'Z' : zone}`
  const on = (date: string): number => Date.parse(`${date}T${clock}`)
  const before = (days: number): string => {
    const local = new Date(nowMs)
    local.setDate(local.getDate() - days)
    return new Date(local.getTime() - local.getTimezoneOffset() * MINUTE_MS)
      .toISOString()
      .slice(0, 10)
  }
  if (day === undefined)
    return [-1, 0, 1, 2].map((days) => on(before(days))).find((ms) => ms <= nowMs)
  if (day === 'today' || day === 'yesterday') return on(before(Number(day === 'yesterday')))
  // JavaScript would take the 31st of February for a day in March.
  const isReal = Date.parse(day) > 0 && new Date(day).toISOString().startsWith(day)
  return isReal ? on(day) : undefined
}
