/**
 * Supports waiting for another process that is still starting. Such a wait has no time limit,
 * because a start takes minutes on a slow host. The daemon waits like this for the keeper, and both
 * wait like this for containerd.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { Log } from '../../lib/log.ts'

const PAUSE_MS_MIN = 50
const PAUSE_MS_MAX = 1_000
const REPORT_MS = 10_000

/**
 * Pauses between two attempts of a wait that began at the monotonic time `sinceMs`. The pause grows
 * with the wait. On a slow host, frequent attempts would take the CPU from the awaited process.
 */
export function pauseSince(sinceMs: number): Promise<void> {
  const tenthMs = (performance.now() - sinceMs) / 10
  return delay(Math.min(Math.max(tenthMs, PAUSE_MS_MIN), PAUSE_MS_MAX))
}

/** Returns the result of `work`. Until then, it logs every ten seconds what the caller waits for. */
export async function reportWait<T>(
  log: Log,
  awaited: { readonly program: string; readonly socket: string },
  work: Promise<T>,
): Promise<T> {
  const sinceMs = performance.now()
  const timer = setInterval(() => {
    const seconds = Math.round((performance.now() - sinceMs) / 1_000)
    log.warn({ ...awaited, seconds }, 'still waiting for a program to answer')
  }, REPORT_MS)
  try {
    return await work
  } finally {
    clearInterval(timer)
  }
}
