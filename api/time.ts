/**
 * Parses times in query parameters. A time is either a Unix timestamp in seconds, such as
 * `1700000000.5`, or an RFC 3339 string. The `until` filter also accepts a duration: `1h` means one
 * hour ago. Elsewhere, clients convert durations to times themselves.
 */

import { findDuration } from '../lib/amount.ts'
import { refusal } from '../lib/errors.ts'
import type { Filters } from './query.ts'

/**
 * Parses a time into wall-clock milliseconds. Returns undefined for an empty string. For an invalid
 * one, throws SwarmError `invalid-argument` with the parameter's name.
 */
export function parseTime(text: string, parameter: string): number | undefined {
  if (text === '') return undefined
  const ms = readTime(text)
  if (Number.isSafeInteger(ms)) return ms
  throw refusal(`${parameter}: "${text}" is neither seconds since 1970 nor an RFC 3339 time`)
}

function readTime(text: string): number {
  return /^\d+(?:\.\d{1,9})?$/.test(text) ? Math.floor(Number(text) * 1_000) : parseRfc(text)
}

/**
 * Returns a predicate that checks whether an object was created before the time in the `until`
 * filter. The time is parsed up front, so an invalid time causes an error even if there are no
 * objects to check.
 */
export function newUntilTest(filters: Filters, nowMs: number): (createdMs: number) => boolean {
  const limits = filters.get('until')?.map((text) => parseUntil(text, nowMs))
  return (createdMs) => limits?.every((limitMs) => createdMs < limitMs) ?? true
}

/**
 * Parses the `until` filter into wall-clock milliseconds. The value is either a time, or a duration
 * such as `1h30m` before the current time.
 */
function parseUntil(text: string, nowMs: number): number {
  // A bare 0 is the time 1970, and not a duration that would select everything.
  const agoNs = text === '0' ? undefined : findDuration(text)
  const atMs = agoNs === undefined ? readTime(text) : nowMs - agoNs / 1e6
  if (!Number.isNaN(atMs)) return atMs
  throw refusal(`failed to parse value as time or duration: ${JSON.stringify(text)}`)
}

function parseRfc(text: string): number {
  return /^\d{4}-\d\d-\d\d(?:T\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?(?:Z|[+-]\d\d:\d\d)?)?$/.test(text)
    ? Date.parse(text)
    : Number.NaN
}

/**
 * Starts a timer, unless the delay is longer than the maximum for timers in Node.js, which is about
 * 25 days.
 */
export function setTimer(onTime: () => void, delayMs: number): NodeJS.Timeout | undefined {
  return delayMs < 2 ** 31 ? setTimeout(onTime, Math.max(0, delayMs)) : undefined
}

/** Formats a time for JSON. An unset time has no value, so that its field is left out. */
export function formatSetTime(wallMs: number | undefined): string | undefined {
  return wallMs ? new Date(wallMs).toISOString() : undefined
}
