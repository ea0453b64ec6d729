/** One read of a volume from its home: the wish, the home's offer, and then the data for a program. */
import { PassThrough } from 'node:stream'
import { SwarmError } from '../../../lib/errors.ts'
import {
  emptyVolumeRead,
  emptyVolumeWish,
  type VolumeOffer,
  type VolumePart,
  type VolumeRead,
  type VolumeWish,
} from '../../../proto/gen/volume-streams.ts'
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import type { Program, ProgramExit, Programs } from '../../runtime/programs.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import type { VolumeExchange } from '../../runtime/volume-sharing.ts'
import { newFailure } from '../commands.ts'
import type { VolumeRecord } from '../volume-record.ts'
import { feed } from './transfer-programs.ts'

export type Consumer = {
  readonly name: 'rsync' | 'btrfs'
  readonly argv: readonly string[]
  readonly isDone: (exit: ProgramExit) => boolean
}

export class Download implements AsyncDisposable {
  readonly #options: JobOptions
  readonly #abort = new AbortController()
  readonly #signal: AbortSignal
  readonly #parts: AsyncIterator<VolumePart>
  /** The program or the mirror sends these messages to the source. */
  readonly #answers = Promise.withResolvers<
    AsyncIterable<Uint8Array | VolumeRead> | readonly Uint8Array[]
  >()
  readonly #said = new PassThrough({ objectMode: true })
  #totalBytes = 0
  #bytes = 0

  constructor(exchange: VolumeExchange, wish: VolumeWish, options: JobOptions) {
    this.#options = options
    this.#signal = AbortSignal.any([options.signal, this.#abort.signal])
    this.#parts = exchange(this.#speak(wish), this.#signal)[Symbol.asyncIterator]()
  }

  get bytes(): number {
    return this.#bytes
  }

  async readOffer(): Promise<VolumeOffer> {
    for (;;) {
      const { offer } = await this.next()
      if (offer === undefined) continue
      this.#totalBytes = offer.totalBytes
      return offer
    }
  }

  say(message: Partial<VolumeRead>): void {
    this.#answers.resolve(this.#said)
    this.#said.write({ ...emptyVolumeRead, ...message })
  }

  /** Throws unless the home says next that it has succeeded. */
  async readEnd(): Promise<void> {
    if (!(await this.next()).isLast)
      throw new SwarmError('aborted', "the volume's home sends more than was expected")
  }

  /** Passes all data to a program. Succeeds only if the programs of both nodes have succeeded. */
  async pipe(programs: Programs, { name, argv, isDone }: Consumer): Promise<void> {
    const program = await programs.start(argv, { signal: this.#signal })
    if (name === 'btrfs') program.io.resume()
    this.#answers.resolve(name === 'rsync' ? program.io : [])
    const ending = program.ended.then((exit) => {
      if (!isDone(exit)) throw newFailure(name, exit.code, exit.stderr)
    })
    const feeding = this.#feed(program)
    try {
      // The first failure is the cause, and the other side's only follows from it.
      await Promise.all([ending, feeding])
    } finally {
      this.#abort.abort()
      program.io.destroy()
      await Promise.allSettled([ending, feeding])
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#abort.abort()
    this.#answers.resolve([])
    this.#said.end()
    await this.#parts.return?.().catch(() => undefined)
  }

  async #feed({ io }: Program): Promise<void> {
    for (let part = await this.next(); !part.isLast; part = await this.next()) {
      await feed(io, part.data)
      this.#bytes += part.data.length
      const totalBytes = this.#totalBytes && Math.max(this.#totalBytes, this.#bytes)
      this.#options.onProgress({ bytes: this.#bytes, totalBytes })
    }
    io.end()
  }

  async next(): Promise<VolumePart> {
    this.#signal.throwIfAborted()
    const next = await this.#parts.next()
    if (next.done === true)
      throw new SwarmError('unavailable', "the stream from the volume's home ended too early")
    return next.value
  }

  async *#speak(wish: VolumeWish): AsyncGenerator<VolumeRead, void> {
    yield { ...emptyVolumeRead, wish }
    try {
      for await (const data of await this.#answers.promise)
        yield data instanceof Uint8Array ? { ...emptyVolumeRead, data } : data
    } catch {
      // A program that fails can reset its connection. Its exit code tells more.
    }
  }
}

export function toWish({
  volumeId,
  jobId,
  epoch,
  source,
  wantsSnapshots,
  linkId,
}: VolumeOrder): VolumeWish {
  return {
    ...emptyVolumeWish,
    volumeId,
    jobId,
    linkId,
    epoch: source?.epoch ?? 0,
    isFinal: epoch !== 0,
    wantsSnapshot: wantsSnapshots && source?.hasSnapshots === true,
  }
}

export function toRecord({
  labels,
  createdWallMs: createdMs,
  awaitsLabels,
}: VolumeOffer): VolumeRecord {
  return { labels, options: new Map(), createdMs, ...(awaitsLabels && { awaitsLabels }) }
}
