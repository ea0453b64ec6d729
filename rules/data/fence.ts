/** The times of a fence that nodes, managers and commands must agree on (docs/disconnect.md). */
import { SECOND_MS } from '../../lib/clock.ts'

const GRACE_MIN_MS = 2 * SECOND_MS
/** How long the managers wait for a daemon that restarts. */
export const RESTART_RETURN_MS: number = 60 * SECOND_MS
/** The managers wait no longer than this, whatever a node announces. */
const RETURN_MAX_MS = 3_600 * SECOND_MS
/** A manager confirms a goodbye by ending the stream without an error. A node waits this long. */
export const GOODBYE_ANSWER_MS: number = 5 * SECOND_MS
/**
 * Before `tsswarm upgrade` restarts a manager that the quorum needs, it writes a number of
 * milliseconds to this file on the other hosts. Their agents pause that long, or until it is gone.
 */
export const PAUSE_FILE = '/run/tsswarm-upgrade.pause'

/** Returns by how much a confirmed goodbye puts the fences off. Each clock may be wrong by 10%. */
export function getExtensionMs(returnMs: number): number {
  return Math.floor((Math.min(returnMs, RETURN_MAX_MS) * 9) / 11)
}

/**
 * Returns the time from the last contact until both the agent and the keeper send SIGKILL. A task
 * can acknowledge writes during its grace period, so that period ends at half of `max-loss`. The
 * other half is left for the age of the standby's copy.
 */
export function getKillAfterMs(stopAfterMs: number, graceMs: number, maxLossMs: number): number {
  const leftMs = Math.floor(maxLossMs / 2) - stopAfterMs
  return stopAfterMs + Math.max(GRACE_MIN_MS, Math.min(graceMs, leftMs))
}
