/**
 * Limits the cost of reloads. Each one takes processor time, and may leave an old worker behind,
 * which holds a copy of all routes and certificates until its last connection ends.
 */

/** The shortest time between the starts of two reloads. */
const RELOAD_PAUSE_MS = 2_000
/** Reloads take at most one part in this many of a router's time. */
const RELOAD_SHARE = 4
/** They may use the share of this much time in advance, so that a few slow ones need no pause. */
const ADVANCE_MS = 60_000
const RELOAD_PAUSE_MS_MAX = 60_000
/** The newest old workers stay whatever their size, because they may still finish requests. */
const OLD_WORKERS = { min: 2, max: 32 } as const
const OLD_BYTES_MAX = 2 ** 30
/** The old workers get at most one part in this many of the host's memory. */
const MEMORY_SHARE = 4

export type OldWorker = { readonly pid: number; readonly bytes: number }

/** Says when the next reload may begin, and until when the earlier ones have used up the share. */
export type ReloadPace = { readonly dueMs: number; readonly usedUntilMs: number }

export const FIRST_PACE: ReloadPace = { dueMs: 0, usedUntilMs: 0 }

/** Returns the pace after a reload. */
export function paceReloads(before: ReloadPace, startMs: number, endMs: number): ReloadPace {
  const usedUntilMs = Math.min(
    Math.max(before.usedUntilMs, startMs) + RELOAD_SHARE * (endMs - startMs),
    endMs + RELOAD_PAUSE_MS_MAX + ADVANCE_MS,
  )
  return { dueMs: Math.max(startMs + RELOAD_PAUSE_MS, usedUntilMs - ADVANCE_MS), usedUntilMs }
}

/** Returns the pace after a route was added without a reload. More such routes often follow. */
export function postponeReload(pace: ReloadPace, nowMs: number): ReloadPace {
  return { ...pace, dueMs: Math.max(pace.dueMs, nowMs + RELOAD_PAUSE_MS) }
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
