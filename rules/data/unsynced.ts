/**
 * The bound on the writes that a mirror can lack, because no program has synced them. A home keeps it
 * with `engine/volumes/blocks/volume-sync.ts`, and reports each volume that exceeds it.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { formatLoss } from './loss.ts'

export const UNSYNCED_MS: number = SECOND_MS
/** A home reports a late sync for at least this long. */
export const LATE_REPORT_MS: number = MINUTE_MS

/** Returns the bound that holds for a write that has waited this long. It doubles, so it changes rarely. */
export function toUnsyncedBound(waitedMs: number): number {
  return UNSYNCED_MS * 2 ** Math.max(0, Math.ceil(Math.log2(waitedMs / UNSYNCED_MS)))
}

/** Says what a complete mirror lacks. A home that keeps no bound has 0. */
export function formatUnsynced(boundMs: number): string {
  return boundMs === 0 ? 'unsynced writes' : `at most ${formatLoss(boundMs)} of unsynced writes`
}

/** Says what a failover has lost. A home that only has no network goes on taking unsynced writes. */
export function formatFailoverLoss(boundMs: number): string {
  const later = boundMs === 0 ? '' : ', and any that its home took while it was cut off'
  return formatUnsynced(boundMs) + later
}
