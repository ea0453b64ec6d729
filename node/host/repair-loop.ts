/**
 * Repeats the repair of the node's network, in case other programs have removed parts of it. A
 * repair starts many programs, so a slow host repairs less often and keeps time for its tasks.
 */
import type { Log } from '../../lib/log.ts'

const INTERVAL_MS = 10_000
/** The next repair starts after at least this many times the duration of the last one. */
const SLOWDOWN = 5
const INTERVAL_MS_MAX = 120_000

export function startRepairLoop(repair: () => Promise<void>, log: Log): void {
  const run = async (): Promise<void> => {
    const sinceMs = performance.now()
    try {
      await repair()
    } catch (error) {
      log.warn({ error: String(error) }, 'could not repair the task network')
    }
    const tookMs = performance.now() - sinceMs
    const intervalMs = Math.min(Math.max(INTERVAL_MS, SLOWDOWN * tookMs), INTERVAL_MS_MAX)
    setTimeout(run, Math.max(0, intervalMs - tookMs)).unref()
  }
  setTimeout(run, INTERVAL_MS).unref()
}
