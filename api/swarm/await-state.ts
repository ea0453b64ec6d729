/**
 * Waits until the cluster's state meets a condition. This is for routes that must not answer before
 * a request has taken full effect.
 */

import { TIMER_MS_MAX } from '../../lib/clock.ts'
import type { View } from '../../manager/store/view.ts'
import type { Backend } from '../backend.ts'

/** Waits up to `maxMs` milliseconds for the cluster state to meet the condition. */
export async function untilState(
  backend: Pick<Backend, 'read' | 'watch'>,
  holds: (view: View) => boolean,
  maxMs: number,
): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>()
  const look = (view: View): void => {
    if (holds(view)) resolve()
  }
  const stopWatching = backend.watch((_deliveries, view) => look(view))
  // A request that exceeds its budget is never resumed, so the timer must end the watch too.
  const end = (): void => {
    stopWatching()
    resolve()
  }
  const timer = setTimeout(end, Math.min(maxMs, TIMER_MS_MAX))
  try {
    look(await backend.read('stale'))
    await promise
  } finally {
    clearTimeout(timer)
    stopWatching()
  }
}
