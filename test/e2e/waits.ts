/**
 * Spaces the attempts of a test's wait. An attempt that starts a command is costly, so without pauses
 * a wait takes most of a core from what it waits for. Benchmarks use the plain `waitFor`, which is exact.
 */
import { sleep, waitFor as waitEagerly } from '../../deploy/quickstart/cluster.ts'

const PAUSE_MAX_MS = 2_000
/** A pause is at most this many times as long as the last attempt, so cheap attempts stay frequent. */
const PAUSE_PER_ATTEMPT = 5
/** A pause is at most this share of the wait so far, so a short wait ends promptly. */
const PAUSE_PER_WAIT = 0.15

export const waitFor: typeof waitEagerly = (what, ms, look) => waitEagerly(what, ms, paced(look))

/** Returns a function that pauses as needed, and then makes the attempt. */
export function paced<A extends readonly unknown[], T>(
  attempt: (...args: A) => T,
): (...args: A) => Promise<Awaited<T>> {
  let firstMs: number | undefined
  let pauseMs = 0
  return async (...args): Promise<Awaited<T>> => {
    if (pauseMs > 0) await sleep(pauseMs)
    const startMs = performance.now()
    firstMs ??= startMs
    try {
      return await attempt(...args)
    } finally {
      const endMs = performance.now()
      pauseMs = Math.min(
        PAUSE_MAX_MS,
        PAUSE_PER_ATTEMPT * (endMs - startMs),
        PAUSE_PER_WAIT * (endMs - firstMs),
      )
    }
  }
}
