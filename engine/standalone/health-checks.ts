/**
 * Runs the health checks of a container that was started with `docker run`. The rules are the same
 * as for tasks (`engine/runtime/health.ts`), but an unhealthy container continues to run, as in
 * Docker.
 */

import { SwarmError } from '../../lib/errors.ts'
import type { Health } from '../../proto/gen/objects.ts'
import type { Healthcheck } from '../../proto/gen/specs.ts'
import {
  beginProbe,
  endProbe,
  type HealthMonitor,
  type Now,
  newHealthMonitor,
  type ProbeResult,
  schedule,
  shouldReport,
} from '../runtime/health.ts'
import type { Probe, ProbeOutcome } from '../runtime/runtime.ts'

export type HealthChecksOptions = {
  readonly check: Healthcheck
  readonly health: Health | undefined
  /** The wall-clock time at which the container started. */
  readonly startedMs: number
  readonly probe: (probe: Probe, signal: AbortSignal) => Promise<ProbeOutcome>
  /** Called when the container's health changes or a check fails. */
  readonly onHealth: (health: Health) => void
}

/** The longest delay that a Node.js timer supports. */
const TIMER_MS_MAX = 2 ** 31 - 1

export class HealthChecks {
  readonly #options: HealthChecksOptions
  readonly #ended = new AbortController()
  #watch: HealthMonitor
  #timer: NodeJS.Timeout | undefined

  constructor(options: HealthChecksOptions) {
    this.#options = options
    this.#watch = schedule(
      newHealthMonitor(options.check, options.health),
      options.startedMs,
      readNow(),
    )
    this.#schedule()
  }

  stop(): void {
    clearTimeout(this.#timer)
    this.#ended.abort()
  }

  #schedule(): void {
    const { nextMs = 0 } = this.#watch.schedule ?? {}
    const delayMs = Math.min(TIMER_MS_MAX, Math.max(0, nextMs - readNow().nowMs))
    this.#timer = setTimeout(() => void this.#check(), delayMs)
  }

  async #check(): Promise<void> {
    const { check, probe, onHealth } = this.#options
    this.#watch = beginProbe(this.#watch, 0, readNow())
    const { test, timeoutMs } = check
    const result = await probe({ test, timeoutMs }, this.#ended.signal).catch(toFailure)
    if (this.#ended.signal.aborted) return
    const before = this.#watch.health
    this.#watch = endProbe(this.#watch, result, readNow())
    if (shouldReport(before, this.#watch.health)) onHealth(this.#watch.health)
    this.#schedule()
  }
}

function readNow(): Now {
  return { nowMs: performance.now(), wallMs: Date.now() }
}

function toFailure(cause: unknown): ProbeResult {
  if (cause instanceof SwarmError) return { kind: 'failed', error: cause }
  return { kind: 'failed', error: new SwarmError('internal', String(cause), { cause }) }
}
