/**
 * Limits the cost of reloads. Each one takes processor time, and may leave an old worker behind,
 * which holds a copy of all routes and certificates until its last connection ends.
 */

/** The shortest time between the starts of two reloads. */
export const RELOAD_PAUSE_MS = 2_000
/** Reloads take at most one part in this many of a router's time. */
const RELOAD_SHARE = 4
const RELOAD_PAUSE_MS_MAX = 60_000
/** The newest old workers stay whatever their size, because they may still finish requests. */
const OLD_WORKERS = { min: 2, max: 32 } as const
const OLD_BYTES_MAX = 2 ** 30
/** The old workers get at most one part in this many of the host's memory. */
const MEMORY_SHARE = 4

export type OldWorker = { readonly pid: number; readonly bytes: number }

/** Returns how long the next reload must wait after the end of one that took `tookMs`. */
export function getReloadPauseMs(tookMs: number): number {
  const pauseMs = Math.max(RELOAD_PAUSE_MS, RELOAD_SHARE * tookMs) - tookMs
  return Math.min(RELOAD_PAUSE_MS_MAX, pauseMs)
}

/** Returns the workers that must end. `workers` begins with the newest. */
export function listSurplus(
  workers: readonly OldWorker[],
  hostBytes: number,
): readonly OldWorker[] {
  let leftBytes = Math.min(OLD_BYTES_MAX, hostBytes / MEMORY_SHARE)
  return workers.filter(({ bytes }, at) => {
    leftBytes -= bytes
    return at >= OLD_WORKERS.max || (at >= OLD_WORKERS.min && leftBytes < 0)
  })
}
