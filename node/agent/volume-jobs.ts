/** Carries out the agent's effects for volumes, and passes the results back to it. */
import type { JobReport, VolumeEffect } from '../../agent/volumes.ts'
import type { JobResult, VolumeData } from '../../engine/runtime/volume-data.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { VolumeOrder } from '../../proto/gen/volumes.ts'

export type VolumeJobsOptions = {
  readonly data: VolumeData | undefined
  readonly log: Log
  readonly report: (jobId: string, report: JobReport) => void
}

export class VolumeJobs {
  readonly #options: VolumeJobsOptions
  readonly #running = new Map<string, AbortController>()

  constructor(options: VolumeJobsOptions) {
    this.#options = options
  }

  apply(effect: VolumeEffect): void {
    if (effect.kind === 'volume-homes') this.#options.data?.setHomes(effect.homes)
    else if (effect.kind === 'volume-cancel') this.#running.get(effect.jobId)?.abort()
    else void this.#run(effect.order)
  }

  /** Ends all jobs. The managers order them again from the next daemon. */
  close(): void {
    for (const abort of this.#running.values()) abort.abort()
  }

  async #run(order: VolumeOrder): Promise<void> {
    const { data, log, report } = this.#options
    const { jobId, name: volume, kind: job } = order
    const abort = new AbortController()
    this.#running.set(jobId, abort)
    const run = async (): Promise<JobResult> => {
      if (data === undefined) throw new SwarmError('unimplemented', 'this runtime has no volumes')
      return data.run(order, { signal: abort.signal, onProgress: (made) => report(jobId, made) })
    }
    const result = await run().then(
      (done): JobReport => ({ ...done, state: 'done' }),
      (error: unknown): JobReport => {
        if (!abort.signal.aborted) log.warn({ volume, job, error }, 'a job for a volume failed')
        return { state: 'failed', error: messageOf(error) }
      },
    )
    this.#running.delete(jobId)
    report(jobId, result)
  }
}
