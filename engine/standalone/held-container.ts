/**
 * HeldContainer is the daemon's in-memory state for one `docker run` container: its timers, its
 * health checks, and the callers that wait for a change or read its output. None of it survives a
 * restart of the daemon.
 */

import type { StandaloneContainer, StandaloneStatus } from '../../proto/gen/standalone.ts'
import type { HealthChecks } from './health-checks.ts'
import { statusOf } from './model/container-state.ts'

export class HeldContainer {
  container: StandaloneContainer
  isRemoved = false
  isBeingRemoved = false
  /** Whether a user is stopping the container. The restart policy must then not start it again. */
  isEnding = false
  /** Whether `docker restart` has stopped the container and will start it again. */
  isRestarting = false
  /**
   * The most recent restart backoff delay, or 0 if the restart policy has not restarted the
   * container yet.
   */
  delayMs = 0
  timer: NodeJS.Timeout | undefined
  checks: HealthChecks | undefined
  /** The number of clients that are reading the container's output. */
  visits = 0
  readonly #wakers = new Set<() => void>()

  constructor(container: StandaloneContainer) {
    this.container = container
  }

  get status(): StandaloneStatus {
    return statusOf(this.container)
  }

  /**
   * Reports that the container has changed. This wakes all callers that are waiting in `until()`.
   */
  changed(): void {
    const wakers = [...this.#wakers]
    this.#wakers.clear()
    for (const wake of wakers) wake()
  }

  /**
   * Waits until the callback `find` returns a value other than undefined, and resolves with that
   * value. `find` is called immediately and after each change to the container. If `signal` is
   * aborted, rejects with the signal's reason.
   */
  async until<T>(find: () => T | undefined, signal?: AbortSignal): Promise<T> {
    for (;;) {
      signal?.throwIfAborted()
      const found = find()
      if (found !== undefined) return found
      await new Promise<void>((resolve) => {
        const wake = (): void => {
          signal?.removeEventListener('abort', wake)
          this.#wakers.delete(wake)
          resolve()
        }
        this.#wakers.add(wake)
        signal?.addEventListener('abort', wake, { once: true })
      })
    }
  }

  stopTimers(): void {
    clearTimeout(this.timer)
    this.timer = undefined
    this.checks?.stop()
    this.checks = undefined
  }
}
