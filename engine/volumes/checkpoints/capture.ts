/**
 * Makes one checkpoint of a mounted block file, in the three steps that the managers order. A bitmap
 * named after each checkpoint counts the later writes, so the next one reads only those. Without such
 * a bitmap, it compares the whole file with the newest checkpoint.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { refusal } from '../../../lib/errors.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import { BlockMount } from '../blocks/block-mount.ts'
import { DirectFile } from '../blocks/direct-file.ts'
import { type Commands, readSpace, syncFileSystem, watchRoom } from '../commands.ts'
import {
  CHUNK_BYTES,
  chunkAt,
  countBytes,
  isZero,
  listBatches,
  listRuns,
  type ReadChunks,
  toMarks,
} from './chunks.ts'
import type { Histories, Need } from './histories.ts'
import type { History, Image, Writer } from './history.ts'
import { dropInstant, fixInstant, prepareInstant, showInstant } from './instant.ts'
import { RemoteFile } from './remote-file.ts'
import { holdWrites, type Release } from './write-hold.ts'

export type CaptureOptions = {
  readonly host: Commands
  readonly programs: Programs
  readonly histories: Histories
  readonly history: History
  readonly file: BlockFile
  readonly id: string
  /** Whether stopped tasks wait for this checkpoint. */
  readonly isUrgent: boolean
  /** Whether it is one of those that give way last. */
  readonly isKept: boolean
}

/** The checkpoint on which the next one builds, and the chunks that may have changed since. */
export type Base = {
  readonly image: Image | undefined
  readonly isChanged: ((chunk: number) => boolean) | undefined
}

type Pass = JobOptions & {
  readonly writer: Writer
  readonly read: ReadChunks
  readonly isWanted: (chunk: number) => boolean
  /** Present if the chunks that equal those of this base are to be left out. */
  readonly compared?: Base | undefined
  readonly need: Need
}

export class Capture {
  readonly id: string
  readonly #options: CaptureOptions
  readonly #mount: BlockMount
  #sizeBytes = 0
  #release: Release | undefined

  constructor(options: CaptureOptions) {
    this.id = options.id
    this.#options = options
    this.#mount = new BlockMount(options.host, options.file)
  }

  /** The sync leaves little to write while the writes are held. */
  async prepare(): Promise<void> {
    const { host, file, id, histories, history, isUrgent } = this.#options
    if ((await history.list()).length === 0) {
      const { totalBytes, freeBytes } = await readSpace(file.root)
      await histories.provideRoom(totalBytes - freeBytes, isUrgent ? 'urgent' : 'first')
    }
    this.#sizeBytes = await prepareInstant(host, file, this.#mount.front)
    await syncFileSystem(host, file.root)
    await this.#mount.changes.beginCheckpoint(id)
  }

  async hold(isAlone: boolean): Promise<void> {
    const { file } = this.#options
    using monitor = await this.#mount.front.connect()
    this.#release = await holdWrites(this.#options, file)
    await fixInstant(monitor, file)
    if (isAlone) await this.#release()
  }

  /** Lets the writes go on. Returns whether they were held until now. */
  release(): Promise<boolean> {
    if (this.#release === undefined) throw refusal('its instant was not fixed', 'aborted')
    return this.#release()
  }

  /** Reads the file itself, which is fast, and then takes from the instant what was overwritten meanwhile. */
  async save(options: JobOptions): Promise<void> {
    const { programs, file, id, history, isUrgent, isKept } = this.#options
    const mount = this.#mount
    const count = this.#sizeBytes / CHUNK_BYTES
    using room = watchRoom(file.folder, refusal("the node's disk is full", 'resource-exhausted'))
    const signal = AbortSignal.any([options.signal, room.signal])
    const base = await openBase(history, mount, count)
    await using _image = base.image
    await using writer = await history.write({ id, sizeBytes: this.#sizeBytes }, base.image)
    await using direct = await DirectFile.open(file.path, 'read')
    const isWanted = base.isChanged ?? (() => true)
    const need = isUrgent ? 'urgent' : base.image ? (isKept ? 'kept' : 'next') : 'first'
    const compared = base.isChanged ? undefined : base
    const pass = { ...options, signal, writer, need } as const
    await this.#store({ ...pass, read: toReader(direct), isWanted, compared })
    const overwritten = await mount.listWritesSince(id)
    if (overwritten === undefined) throw refusal('the volume was mounted again', 'aborted')
    const isOverwritten = toMarks(overwritten, count)
    const isDoubtful = (chunk: number): boolean => isWanted(chunk) && isOverwritten(chunk)
    if (countBytes(count, isDoubtful) > 0) {
      await using view = await RemoteFile.open(
        programs,
        await showInstant(file, mount.front),
        'read',
      )
      const read: ReadChunks = (chunks) => view.read(chunks)
      await this.#store({ ...pass, onProgress: () => undefined, read, isWanted: isDoubtful })
    }
    await writer.commit()
  }

  /** Leaves the volume as it was, with one bitmap for its newest checkpoint. */
  async end(): Promise<void> {
    const { host, file, history } = this.#options
    const { front, changes } = this.#mount
    await this.#release?.()
    await dropInstant(host, file, front)
    const held = (await history.list()).map(({ id }) => id)
    if (front.isRunning) await changes.keepCheckpoints(held.includes(this.id) ? [this.id] : held)
  }

  /** A comparison of the whole file rests half of the time, so that the database keeps its disk. */
  async #store({
    writer,
    read,
    isWanted,
    compared,
    need,
    signal,
    onProgress,
  }: Pass): Promise<void> {
    const count = this.#sizeBytes / CHUNK_BYTES
    const totalBytes = countBytes(count, isWanted)
    let bytes = 0
    for (const chunks of listBatches(count, isWanted)) {
      signal.throwIfAborted()
      const beganMs = performance.now()
      const data = await read(chunks)
      const changed = compared
        ? await leaveOutEqual(compared.image, chunks, data)
        : { chunks, data }
      if (changed.chunks.length > 0) {
        await this.#options.histories.provideRoom(changed.data.length, need)
        await writer.put(changed.chunks, changed.data)
      }
      bytes += data.length
      onProgress({ bytes, totalBytes })
      if (compared && need !== 'urgent' && !isZero(chunkAt(data, 0)))
        await delay(performance.now() - beganMs, undefined, { signal })
    }
  }
}

/** The caller must close the image. */
export async function openBase(history: History, mount: BlockMount, count: number): Promise<Base> {
  const id = await findTracked(history, mount)
  const image = await history.open(id ?? (await history.list()).at(-1)?.id ?? '')
  const changes = image && id && (await mount.listWritesSince(id).catch(() => undefined))
  return { image, isChanged: changes ? toMarks(changes, count) : undefined }
}

/** Returns the newest checkpoint since which all writes are known. */
export async function findTracked(
  history: History,
  mount: BlockMount,
): Promise<string | undefined> {
  const tracked = await mount.changes.listCheckpoints()
  return (await history.list()).findLast(({ id }) => tracked.includes(id))?.id
}

export function toReader(file: DirectFile): ReadChunks {
  return (chunks) =>
    file.readAll(
      listRuns(chunks).map(({ first, count }) => ({
        start: first * CHUNK_BYTES,
        end: (first + count) * CHUNK_BYTES,
      })),
    )
}

async function leaveOutEqual(
  base: Image | undefined,
  chunks: readonly number[],
  data: Buffer,
): Promise<{ readonly chunks: readonly number[]; readonly data: Buffer }> {
  const former = chunks.some((chunk) => base?.slots[chunk]) && (await base?.readUnchecked(chunks))
  const places = [...chunks.keys()].filter((at) =>
    former ? Buffer.compare(chunkAt(former, at), chunkAt(data, at)) : !isZero(chunkAt(data, at)),
  )
  if (places.length === chunks.length) return { chunks, data }
  return {
    chunks: places.map((at) => chunks[at] ?? 0),
    data: Buffer.concat(places.map((at) => chunkAt(data, at))),
  }
}
