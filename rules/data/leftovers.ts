/**
 * Words the warnings of `doctor` about data that nothing uses and that only a user may delete
 * (docs/disk-space.md). Each names the size, the age and the command.
 */
import { formatBytes } from '../../lib/amount.ts'
import { DAY_MS } from '../../lib/clock.ts'

/** Backups and images count as left over after this time. */
export const IDLE_MS: number = 30 * DAY_MS
/** `doctor` waits only briefly for a node, so a line goes without a size that takes longer. */
export const MEASURE_MS = 2_000

export function formatDays(ms: number): string {
  const days = Math.max(0, Math.floor(ms / DAY_MS))
  return `${days} ${days === 1 ? 'day' : 'days'}`
}

/** Returns words such as `2GiB, set aside 40 days ago`. */
export function describeSetAside(bytes: number | undefined, ageMs: number): string {
  const size = bytes === undefined ? 'too many files to measure now' : formatBytes(bytes)
  return `${size}, set aside ${formatDays(ageMs)} ago`
}
