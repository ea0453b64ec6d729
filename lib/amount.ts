/**
 * Parses and formats human-readable quantities: memory sizes in powers of 1024, CPU counts as
 * decimals, and Go-style durations. The parsers return undefined for invalid text, and the caller
 * reports the error.
 */

export const MIB: number = 2 ** 20
/** Docker counts CPUs in billionths. */
export const NANO_CPUS_PER_CPU = 1_000_000_000

const SIZE = /^(\d+(?:\.\d+)?)\s?([kmgtp]?)(?:i?b)?$/i
/** The letters of the size units, from the smallest to the largest. */
export const SIZE_UNITS: readonly string[] = ['', 'k', 'm', 'g', 't', 'p']
const CPUS = /^\d+(?:\.\d+)?$|^\.\d+$/

/**
 * Parses a memory size such as `512m`, `1.5GiB` or `4096` and returns the number of bytes. Returns
 * undefined if the string is not a size.
 */
export function findBytes(text: string): number | undefined {
  const [, number, unit] = SIZE.exec(text) ?? []
  if (number === undefined || unit === undefined) return undefined
  return Math.floor(Number(number) * 1024 ** SIZE_UNITS.indexOf(unit.toLowerCase()))
}

/**
 * Parses a CPU count such as `0.5` and returns billionths of a CPU, without rounding. Returns
 * undefined if the string is invalid.
 */
export function findNanoCpus(text: string): number | undefined {
  return CPUS.test(text) ? Number(text) * NANO_CPUS_PER_CPU : undefined
}

/** Go's duration units in nanoseconds, for the formats of other programs, such as Dockerfiles. */
export const GO_UNITS: Readonly<Record<string, number>> = {
  ns: 1,
  us: 1e3,
  µs: 1e3,
  μs: 1e3,
  ms: 1e6,
  s: 1e9,
  m: 60e9,
  h: 3600e9,
}
/** Flags, labels and Compose keys also have days and weeks. */
const UNITS = { ...GO_UNITS, d: 86_400e9, w: 604_800e9 }
/**
 * This regular expression limits the number of digits in each part of a duration. Without a limit,
 * matching a very long run of digits could be too slow.
 */
const DURATION_PART = /(\d{1,20}(?:\.\d{0,20})?|\.\d{1,20})([a-zµμ]{1,2})/g

/**
 * Parses a duration such as `1m30s` or `0` and returns it in nanoseconds. Returns undefined if the
 * string is invalid or uses a unit that is not in `units`.
 */
export function findDuration(text: string, units: typeof GO_UNITS = UNITS): number | undefined {
  if (text === '0') return 0
  const parts = [...text.matchAll(DURATION_PART)]
  if (parts.length === 0 || parts.map(([part]) => part).join('') !== text) return undefined
  let total = 0
  for (const [, amount, unit = ''] of parts) {
    const size = Object.hasOwn(units, unit) ? units[unit] : undefined
    if (size === undefined) return undefined
    total += Number(amount) * size
  }
  return Math.round(total)
}

/** Formats a duration like Go: `1m30s`, `2160h0m0s`, `500ms`, `0s`. */
export function formatDuration(nanoseconds: number): string {
  if (nanoseconds === 0) return '0s'
  if (nanoseconds < 1e9) {
    const [unit, size] =
      nanoseconds < 1e3 ? ['ns', 1] : nanoseconds < 1e6 ? ['µs', 1e3] : ['ms', 1e6]
    return `${trimDecimal(nanoseconds / Number(size))}${unit}`
  }
  const hours = Math.floor(nanoseconds / 3600e9)
  const minutes = Math.floor((nanoseconds % 3600e9) / 60e9)
  const seconds = trimDecimal((nanoseconds % 60e9) / 1e9)
  if (hours > 0) return `${hours}h${minutes}m${seconds}s`
  return minutes > 0 ? `${minutes}m${seconds}s` : `${seconds}s`
}

export function formatMilliseconds(milliseconds: number): string {
  return formatDuration(milliseconds * 1e6)
}

/** Formats a duration as a user would type it: `3d`, `71h`, `1h30m`. */
export function formatLifetime(seconds: number): string {
  if (seconds > 0 && seconds % 86_400 === 0) return `${seconds / 86_400}d`
  return formatDuration(seconds * 1e9)
    .replace(/m0s$/, 'm')
    .replace(/h0m$/, 'h')
}

/** Formats a memory size like Docker, with four significant digits and binary units: `7.637GiB`. */
export function formatBytes(bytes: number): string {
  return formatAmount(bytes, 1024, ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'])
}

/** Formats disk space like Docker, with four significant digits and decimal units: `4.096kB`. */
export function formatDiskSize(bytes: number): string {
  return formatAmount(bytes, 1000, ['B', 'kB', 'MB', 'GB', 'TB', 'PB'])
}

function formatAmount(bytes: number, step: number, units: readonly string[]): string {
  let value = bytes
  let unit = 0
  while (value >= step && unit < units.length - 1) {
    value /= step
    unit += 1
  }
  return `${Number(value.toPrecision(4))}${units[unit] ?? ''}`
}

function trimDecimal(value: number): string {
  return String(Number(value.toFixed(9)))
}
