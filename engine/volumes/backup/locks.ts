/** Waits for the exclusive lock that another restic holds while it removes old backups. */
import { setTimeout as delay } from 'node:timers/promises'
import { type Backoff, backoffMs } from '../../../lib/backoff.ts'
import { SECOND_MS } from '../../../lib/clock.ts'
import { systemRandom } from '../../../lib/io/random.ts'
import { hasCause } from './failures.ts'

const RETRY: Backoff = { baseMs: SECOND_MS, maxMs: 20 * SECOND_MS }
/** The attempts last for about two minutes, because a volume's tasks may be stopped meanwhile. */
const ATTEMPTS_MAX = 10
/** A scheduled backup retries a locked repository for about half an hour, so that a prune can end. */
export const PATIENT_ATTEMPTS = 120

export async function whileLocked<T>(
  run: () => Promise<T>,
  signal: AbortSignal,
  attempts: number = ATTEMPTS_MAX,
): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await run()
    } catch (error) {
      if (!hasCause(error, 'locked') || attempt === attempts) throw error
    }
    await delay(backoffMs(attempt, systemRandom, RETRY), undefined, { signal })
  }
}
