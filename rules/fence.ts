/** Says when a node without contact has killed a task whose volume has `max-loss` (docs/volumes.md). */
import { SECOND_MS } from '../lib/clock.ts'

const GRACE_MIN_MS = 2 * SECOND_MS

/**
 * Returns the time from the last contact until both the agent and the keeper send SIGKILL. A task
 * can acknowledge writes during its grace period, so that period ends at half of `max-loss`. The
 * other half is left for the age of the standby's copy.
 */
export function getKillAfterMs(stopAfterMs: number, graceMs: number, maxLossMs: number): number {
  const leftMs = Math.floor(maxLossMs / 2) - stopAfterMs
  return stopAfterMs + Math.max(GRACE_MIN_MS, Math.min(graceMs, leftMs))
}
