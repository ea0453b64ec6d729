/** Carries out the agent's effects for volumes, and the managers' requests to look at a copy or fill one. */

import type { JobReport, VolumeEffect } from '../../agent/volumes.ts'
import type { JobResult, VolumeData } from '../../engine/runtime/volume-data.ts'
import type { VolumeSharing } from '../../engine/runtime/volume-sharing.ts'
import { MIB } from '../../lib/amount.ts'
import { isCode, messageOf, SwarmError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type {
  FromContainer,
  LookAtCopy,
  MergeIntoVolume,
  ToContainer,
  UploadToVolume,
} from '../../proto/gen/container-streams.ts'
import type { VolumeOrder } from '../../proto/gen/volumes.ts'
import type { BidiStream } from '../../proto/rpc.ts'

export type VolumeJobsOptions = {
  readonly data: VolumeData | undefined
  readonly log: Log
  readonly report: (jobId: string, report: JobReport) => void
}

type VolumeRuntime = { readonly volumeSharing?: Pick<VolumeSharing, 'look' | 'upload' | 'merge'> }

export class VolumeJobs {
  readonly #options: VolumeJobsOptions
  readonly #running = new Map<string, AbortController>()

  constructor(options: VolumeJobsOptions) {
    this.#options = options
    options.data?.watchLinks((linkId, linkFault) => options.report(linkId, { linkFault }))
    options.data?.watchFindings((volumeId, finding) => options.report(volumeId, { finding }))
  }

  apply(effect: VolumeEffect): void {
    if (effect.kind === 'volume-homes')
      this.#options.data?.setHomes(effect.homes, effect.mirrors, effect.readers)
    else if (effect.kind === 'volume-cancel') this.#running.get(effect.jobId)?.abort()
    else void this.#run(effect.order, effect.round)
  }

  /** Ends all jobs. The managers order them again from the next daemon. */
  close(): void {
    for (const abort of this.#running.values()) abort.abort()
  }

  async #run(order: VolumeOrder, round: number | undefined): Promise<void> {
    const { data, log, report } = this.#options
    const { jobId, name: volume, kind: job } = order
    const abort = new AbortController()
    this.#running.set(jobId, abort)
    const run = async (): Promise<JobResult> => {
      if (data === undefined) throw new SwarmError('unimplemented', 'this runtime has no volumes')
      return data.run(order, {
        signal: abort.signal,
        round,
        onProgress: (made) => report(jobId, made),
      })
    }
    const result = await run().then(
      (done): JobReport => {
        const error = done.checkpoints?.error ?? ''
        if (error !== '' && !abort.signal.aborted)
          log.warn({ volume, job, error }, 'a job for a volume failed')
        return { ...done, state: error === '' ? 'done' : 'failed', error }
      },
      (error: unknown): JobReport => {
        if (!abort.signal.aborted) log.warn({ volume, job, error }, 'a job for a volume failed')
        const isDamage = isCode(error, 'data-loss') || isCode(error, 'not-found')
        const isInconclusive = job === 'check' && !isDamage
        return { state: 'failed', error: messageOf(error), isInconclusive }
      },
    )
    this.#running.delete(jobId)
    report(jobId, result)
  }
}

export async function lookAtCopy(
  runtime: VolumeRuntime,
  wanted: LookAtCopy,
  stream: BidiStream<ToContainer, FromContainer>,
): Promise<void> {
  // The manager waits for this message, so it comes only when the copy and the path are found.
  let started: Promise<void> | undefined
  const start = (): Promise<void> => stream.send({ body: { kind: 'started', started: { pid: 0 } } })
  for await (const data of getSharing(runtime).look(wanted, stream.signal)) {
    started ??= start()
    await started
    await stream.send({ body: { kind: 'output', output: { kind: 'stdout', data } } })
  }
  await (started ?? start())
  await stream.send({ body: { kind: 'exit', exit: { exitCode: 0 } } })
}

export async function uploadToVolume(
  runtime: VolumeRuntime,
  wanted: UploadToVolume,
  archive: AsyncIterable<Uint8Array>,
): Promise<void> {
  await getSharing(runtime).upload(wanted, archive)
}

/** The reply names files, so it can be too large for one message. */
export async function mergeIntoVolume(
  runtime: VolumeRuntime,
  wanted: MergeIntoVolume,
  archive: AsyncIterable<Uint8Array>,
  stream: Pick<BidiStream<ToContainer, FromContainer>, 'send'>,
): Promise<void> {
  const reply = Buffer.from(JSON.stringify(await getSharing(runtime).merge(wanted, archive)))
  for (let at = 0; at < reply.length; at += MIB) {
    const data = reply.subarray(at, at + MIB)
    await stream.send({ body: { kind: 'output', output: { kind: 'stdout', data } } })
  }
  await stream.send({ body: { kind: 'exit', exit: { exitCode: 0 } } })
}

function getSharing({ volumeSharing }: VolumeRuntime): NonNullable<VolumeRuntime['volumeSharing']> {
  if (volumeSharing !== undefined) return volumeSharing
  throw new SwarmError('unimplemented', 'this node has no volumes: use the containerd runtime')
}
