/**
 * Parses quantities in Docker's formats: durations (`1m30s`, `7d`), sizes in powers of 1024
 * (`512m`, `1.5GiB`) and CPU counts (`0.5`). An invalid string causes a usage error that names the
 * flag.
 */
import { findBytes, findDuration, findNanoCpus } from '../../lib/amount.ts'
import { MILLISECOND_NS } from '../../lib/clock.ts'
import { usageError } from '../usage-error.ts'

/** Parses a duration such as `1m30s` and returns nanoseconds. Negative durations are refused. */
export function parseDuration(text: string, flag: string): number {
  const nanoseconds = findDuration(text)
  if (nanoseconds !== undefined) return nanoseconds
  throw usageError(
    `invalid argument "${text}" for "--${flag}": must be a duration like 10s, 1m30s or 500ms`,
  )
}

/**
 * Parses a size such as `512m`, `1.5GiB` or `4096` and returns it in bytes. Units are powers of
 * 1024.
 */
export function parseBytes(text: string, flag: string): number {
  const bytes = findBytes(text)
  if (bytes === undefined)
    throw usageError(
      `invalid argument "${text}" for "--${flag}": invalid size, use e.g. 512m or 2g`,
    )
  return bytes
}

/** Parses a number of CPUs such as `0.5` and returns billionths of a CPU. */
export function parseCpus(text: string, flag: string): number {
  const nano = findNanoCpus(text)
  if (nano === undefined)
    throw usageError(
      `invalid argument "${text}" for "--${flag}": use a number of processors like 0.5`,
    )
  if (Math.abs(nano - Math.round(nano)) > 1e-3)
    throw usageError(`invalid argument "${text}" for "--${flag}": value is too precise`)
  return Math.round(nano)
}

/** Parses a non-negative integer. */
export function parseCount(text: string, flag: string): number {
  const value = Number(text)
  if (!/^\d+$/.test(text) || !Number.isSafeInteger(value))
    throw usageError(
      `invalid argument "${text}" for "--${flag}": must be a non-negative whole number`,
    )
  return value
}

export function parseInteger(text: string, flag: string): number {
  const value = Number(text)
  if (!/^-?\d+$/.test(text) || !Number.isSafeInteger(value))
    throw usageError(`invalid argument "${text}" for "--${flag}": must be a whole number`)
  return value
}

/** Parses a non-negative number. */
export function parseRatio(text: string, flag: string): number {
  if (!/^\d+(?:\.\d+)?$|^\.\d+$/.test(text))
    throw usageError(`invalid argument "${text}" for "--${flag}": must be a number like 0.25`)
  return Number(text)
}

/** Returns the text if it is one of the choices. Throws a usage error otherwise. */
export function parseChoice(text: string, flag: string, choices: readonly string[]): string {
  if (choices.includes(text)) return text
  throw usageError(`invalid argument "${text}" for "--${flag}": use one of ${choices.join(', ')}`)
}

/**
 * Converts the value of a flag such as `--since` for the API. A date becomes a Unix timestamp in
 * seconds. So does a duration: `10m` means ten minutes ago. Other values, such as timestamps and
 * event IDs, are returned unchanged.
 */
export function parseTimestamp(
  text: string | undefined,
  flag: string,
  nowMs: number,
): string | undefined {
  if (text === undefined || /^\d+(?:\.\d+){0,2}$/.test(text)) return text
  if (findDuration(text) !== undefined)
    return String((nowMs - parseDuration(text, flag) / MILLISECOND_NS) / 1000)
  const ms = Date.parse(text)
  return Number.isNaN(ms) ? text : String(ms / 1000)
}
