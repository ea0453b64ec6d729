/** Runs the `Autoscaler` on a manager, and writes its verdicts. The two collectors feed it. */
import type { Log } from '../../lib/log.ts'
import { Autoscaler, TICK_MS } from '../../manager/autoscaling/autoscaler.ts'
import type { Runner } from '../../manager/store/runner.ts'
import type { View } from '../../manager/store/view.ts'
import type { ScaleVerdict } from '../../proto/gen/autoscaling.ts'
import { runJob } from '../jobs/run-job.ts'

export type AutoscalerShellOptions = {
  readonly runner: Runner
  readonly view: () => View
  readonly isLeading: () => boolean
  readonly write: (verdict: ScaleVerdict) => Promise<unknown>
  readonly log: Log
}

export class AutoscalerShell {
  readonly autoscaler: Autoscaler = new Autoscaler()
  readonly #options: AutoscalerShellOptions
  #tickedMs = -Infinity

  constructor(options: AutoscalerShellOptions) {
    this.#options = options
  }

  round({ monotonicMs }: { readonly monotonicMs: number }): void {
    if (monotonicMs - this.#tickedMs < TICK_MS) return
    this.#tickedMs = monotonicMs
    const { runner, view, isLeading, write, log } = this.#options
    runJob(runner, 'autoscaling', {
      tick: () => this.autoscaler.tick(view(), isLeading(), monotonicMs),
      perform: (verdict) =>
        write(verdict).catch((error: unknown) =>
          log.debug({ service: verdict.id, error: String(error) }, 'could not scale a service'),
        ),
    })
  }
}
