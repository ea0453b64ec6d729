/**
 * Carries out `import` jobs, which make a copy from a client's archive or from a folder of the host.
 * The job comes from the leader and the archive from any manager, so either may arrive first.
 */
import { addAbortListener } from 'node:events'
import { open, realpath } from 'node:fs/promises'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { refusal } from '../../../lib/errors.ts'
import { checkAtRest, checkUnchanged } from '../../../lib/io/folder-at-rest.ts'
import { countFileBytes, countNeededBytes, listFolder } from '../../../lib/io/folder-listing.ts'
import { HardLinks } from '../../../lib/io/hard-links.ts'
import { withTimeout } from '../../../lib/io/timeout.ts'
import { systemCodeOf } from '../../../lib/system-error.ts'
import type { UploadToVolume } from '../../../proto/gen/container-streams.ts'
import {
  emptyImportedFiles,
  type ImportedFiles,
  type VolumeOrder,
} from '../../../proto/gen/volumes.ts'
import { getFirstBytes } from '../../../rules/data/growth.ts'
import { BYTES_PER_INODE } from '../../../rules/data/inodes.ts'
import { O_PATH, toRefusal } from '../../files/open-in-root.ts'
import { pack } from '../../files/pack.ts'
import { unpack } from '../../files/unpack.ts'
import type { JobOptions, JobResult } from '../../runtime/volume-data.ts'
import { watchRoom } from '../commands.ts'
import { isWithin } from '../mount-table.ts'
import { findShownRecord, newBlankRecord } from '../volume-record.ts'
import type { VolumeStore } from '../volume-store.ts'
import type { Copies } from './copies.ts'

export type ImportsOptions = {
  readonly directory: string
  readonly store: VolumeStore
  readonly copies: Copies
  /** Returns the host's folder that a task's container has at this path. */
  readonly findTaskFolder?: (taskId: string, path: string) => Promise<string | undefined>
}
type Archive = AsyncIterable<Uint8Array>
type Source = {
  readonly archive: Archive
  readonly neededBytes: number
  readonly totalBytes: number
}

/** The place where an upload and its job find each other. */
class Meeting {
  readonly archive = Promise.withResolvers<Archive>()
  readonly begun = Promise.withResolvers<void>()
  /** Resolves with the job's failure, or with undefined. */
  readonly ended = Promise.withResolvers<unknown>()
  hasUpload = false
}

/** An upload and its job wait this long for each other. */
const MEETING_MS = MINUTE_MS
/** A client lists its folder again before it ends the archive, which takes long in a large one. */
const SILENCE_MS = 10 * MINUTE_MS
const FULL =
  'there is no space left for the files: free some space, or raise the size of the volume'

export class Imports {
  readonly #options: ImportsOptions
  readonly #meetings = new Map<string, Meeting>()

  constructor(options: ImportsOptions) {
    this.#options = options
  }

  async upload(wanted: UploadToVolume, archive: Archive): Promise<void> {
    const meeting = this.#meet(wanted)
    if (meeting.hasUpload) throw refusal('this import has its upload already', 'already-exists')
    meeting.hasUpload = true
    meeting.archive.resolve(archive)
    await withTimeout(meeting.begun.promise, MEETING_MS, () => {
      this.#meetings.delete(keyOf(wanted))
      return refusal('the node has no order for this import', 'not-found')
    })
    const failure = await meeting.ended.promise
    if (failure !== undefined) throw failure
  }

  async run(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    if (await this.#options.copies.isMade(order)) return {}
    if (order.files?.folder) return this.#fill(order, await this.#readFolder(order), options)
    const meeting = this.#meet(order)
    meeting.begun.resolve()
    try {
      const archive = await within(meeting.archive.promise, MEETING_MS, options.signal)
      const result = await this.#fill(order, { archive, neededBytes: 0, totalBytes: 0 }, options)
      meeting.ended.resolve(undefined)
      return result
    } catch (error) {
      meeting.ended.resolve(error)
      throw error
    } finally {
      this.#meetings.delete(keyOf(order))
    }
  }

  #meet(wanted: UploadToVolume): Meeting {
    return this.#meetings.getOrInsertComputed(keyOf(wanted), () => new Meeting())
  }

  async #getFolder({ taskId, folder }: ImportedFiles): Promise<string> {
    const found = taskId === '' ? folder : await this.#options.findTaskFolder?.(taskId, folder)
    if (found !== undefined) return found
    throw refusal(`this node has no container of task ${taskId} with ${folder}`, 'not-found')
  }

  async #readFolder({ files = emptyImportedFiles }: VolumeOrder): Promise<Source> {
    const { allowInconsistent } = files
    const folder = await this.#getFolder(files)
    const refuse = (error: unknown): Promise<never> => Promise.reject(toRefusal(error, folder))
    if (isWithin(await realpath(this.#options.directory), await realpath(folder).catch(refuse)))
      throw refusal(`${folder} holds the node's volumes: name a folder with the data alone`)
    const listing = await listFolder(folder).catch(refuse)
    if (!listing.entries[0]?.stats.isDirectory()) throw refusal(`${folder} is no folder`)
    await checkAtRest(listing, folder, allowInconsistent ? undefined : 'add --allow-inconsistent')
    // A container could swap a part of the folder for a link, so the files are not read by their paths.
    async function* read(): AsyncGenerator<Uint8Array> {
      await using top = await open(listing.path, O_PATH)
      yield* pack(top, { name: '.', target: '', path: '/', links: new HardLinks() })
      await checkUnchanged(listing, folder)
    }
    const [neededBytes, totalBytes] = [countNeededBytes(listing), countFileBytes(listing)]
    return { archive: read(), neededBytes, totalBytes }
  }

  async #fill(order: VolumeOrder, source: Source, options: JobOptions): Promise<JobResult> {
    const { copies, store } = this.#options
    const { archive, neededBytes, totalBytes } = source
    const fits = 2 * neededBytes <= order.sizeBytes
    const sizeBytes = fits ? order.sizeBytes : Math.max(order.sizeBytes, getFirstBytes(neededBytes))
    // Each file counts with at least the bytes of one inode, so this is the most that can come.
    const mostBytes = neededBytes || (order.files?.bytes ?? 0)
    const contents = { bytes: mostBytes, files: Math.floor(mostBytes / BYTES_PER_INODE) }
    const folder = await copies.stageEmpty({ ...order, sizeBytes }, contents)
    const full = refusal(FULL, 'resource-exhausted')
    using room = order.wantsSnapshots || order.wantsBlockFile ? undefined : watchRoom(folder, full)
    const signal = AbortSignal.any([options.signal, room?.signal ?? options.signal])
    const pieces = archive[Symbol.asyncIterator]()
    let bytes = 0
    const next = async (): Promise<IteratorResult<Uint8Array>> => {
      const piece = await within(pieces.next(), SILENCE_MS, signal)
      bytes += piece.done ? 0 : piece.value.length
      options.onProgress({ bytes, totalBytes })
      return piece
    }
    try {
      await unpack(folder, '/', { [Symbol.asyncIterator]: () => ({ next }) }, { setsTop: true })
      // The source says only after its last byte whether the files were at rest.
      while (!(await next()).done);
    } catch (error) {
      void pieces.return?.().catch(() => undefined)
      throw systemCodeOf(error) === 'ENOSPC' ? full : error
    }
    const { labels = new Map() } = (await findShownRecord(store.folderOf(order.name))) ?? {}
    await copies.seal(order, { ...newBlankRecord(), labels })
    return { bytes }
  }
}

function keyOf({ volumeId, epoch }: UploadToVolume): string {
  return `${volumeId}.${epoch}`
}

async function within<T>(work: Promise<T>, timeoutMs: number, signal: AbortSignal): Promise<T> {
  const aborted = Promise.withResolvers<never>()
  using _listener = addAbortListener(signal, () => aborted.reject(signal.reason))
  return await withTimeout(Promise.race([work, aborted.promise]), timeoutMs, () =>
    refusal('the files did not arrive: run the command again', 'deadline-exceeded'),
  )
}
