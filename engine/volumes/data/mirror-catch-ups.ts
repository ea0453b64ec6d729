/** Carries out the `copy` job with which a mirror catches up (docs/contributing/mirrors.md#catching-up). */
import { stat } from 'node:fs/promises'
import { MIB } from '../../../lib/amount.ts'
import { refusal } from '../../../lib/errors.ts'
import { systemCodeOf } from '../../../lib/system-error.ts'
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import { listMirrorRange } from '../../../rules/data/mirror.ts'
import type { JobOptions, JobResult } from '../../runtime/volume-data.ts'
import type { VolumeExchange } from '../../runtime/volume-sharing.ts'
import { type BlockFile, readNote, writeNote } from '../blocks/block-file.ts'
import { type Home, receiveChanges, receiveDifferences } from '../blocks/catch-up.ts'
import { findPoint } from '../blocks/changes.ts'
import {
  beginMerge,
  isBeyondMerge,
  listen,
  merge,
  spendKey,
  stopServer,
  toPlace,
} from '../blocks/mirror-server.ts'
import { measureRepairs, openRepairs } from '../blocks/repairs.ts'
import { syncFolders, watchRoom } from '../commands.ts'
import { type VolumeRecord, writeRecord } from '../volume-record.ts'
import { type Copies, type CopiesOptions, MIRROR } from './copies.ts'
import { Download, toRecord, toWish } from './download.ts'
import { findMarker, removeMarker, writeMarker } from './marker.ts'
import { exists } from './pools.ts'

/** A copy, and its block file. */
export type Base = { readonly folder: string; readonly file: BlockFile }

type Options = CopiesOptions & {
  readonly copies: Copies
  /** Gets the home's version of a block in which the two copies go on to differ. */
  readonly noteDoubt: (file: BlockFile, offset: number, theirs: Uint8Array) => Promise<void>
}

/** A disk that fills up with fewer repairs than this is full for another reason. */
const CRAMPED_BYTES_MIN = 64 * MIB

export class MirrorCatchUps {
  readonly #options: Options
  /** The ids of the volumes whose repairs have not fitted beside their old copy. */
  readonly #cramped = new Set<string>()

  constructor(options: Options) {
    this.#options = options
  }

  /** The caller must keep all other changes away from the volume's mirror. */
  async run(order: VolumeOrder, from: VolumeExchange, options: JobOptions): Promise<JobResult> {
    const { host, copies, directory } = this.#options
    const { volumeId, linkId, source, mirrorPorts } = order
    // The managers may have heard of the first run's success.
    if ((await findMarker(copies.folderOf(volumeId, 'mirror')))?.jobId === linkId) return {}
    const full = refusal('the disk is full: free up space on the node', 'resource-exhausted')
    using room = watchRoom(directory, full)
    const signal = AbortSignal.any([options.signal, room.signal])
    const wish = { ...toWish(order), keepsDoubtful: !order.comparesAll }
    await using download = new Download(from, wish, { ...options, signal })
    const offer = await download.readOffer()
    const found = await this.#provideFile(order, offer.capacityBytes)
    const { file } = found
    try {
      const place = toPlace(source?.addr ?? '', mirrorPorts?.numbers ?? listMirrorRange())
      const access = await listen(host, file, place)
      download.say({ access, points: await this.#listPoints(order, found, offer.pointOffset) })
      const { hasOnlyChanges } = await download.next()
      await spendKey(file)
      const base = this.#cramped.delete(volumeId) ? await this.#giveUp(order, found) : found
      const home: Home = {
        ask: (data) => download.say({ data }),
        next: async () => {
          let part = await download.next()
          for (; part.isDoubtful; part = await download.next())
            await this.#options.noteDoubt(file, part.offset, part.data)
          return part
        },
        onProgress: (bytes) => options.onProgress({ bytes, totalBytes: offer.capacityBytes }),
      }
      await using repairs = await openRepairs(file, (await findMarker(base.folder)) !== undefined)
      const bytes = await (hasOnlyChanges
        ? receiveChanges(home, repairs)
        : receiveDifferences(file.path, home, repairs))
      await download.readEnd()
      await repairs.sync()
      await this.#merge(order, base, toRecord(offer), signal)
      await copies.pruneSnapshots({ ...order, source: undefined }, () => [])
      return { bytes, stampWallMs: offer.stampWallMs }
    } catch (error) {
      const isFull = room.signal.aborted || systemCodeOf(error) === 'ENOSPC'
      if (isFull && (await measureRepairs(file)) >= CRAMPED_BYTES_MIN) this.#cramped.add(volumeId)
      await stopServer(host, file)
      throw isFull ? full : error
    }
  }

  /** Returns the copy to build on, with a file of this size. Its data is still unchanged. */
  async #provideFile({ volumeId, name, baseEpoch }: VolumeOrder, sizeBytes: number): Promise<Base> {
    const { host, copies, blocks } = this.#options
    const [former, own] = [
      copies.folderOf(volumeId, baseEpoch),
      copies.folderOf(volumeId, 'mirror'),
    ]
    for (const folder of [former, own]) {
      const file = await blocks.find(folder)
      if (file === undefined || !(await exists(file.path))) continue
      // A switch of sides that has failed can leave a mirror with the same file.
      if (folder === former) await copies.unshare(file)
      const { nlink, size } = await stat(file.path)
      if (nlink !== 1 || size > sizeBytes || (await isBeyondMerge(file))) continue
      await blocks.close(folder)
      await stopServer(host, file)
      await blocks.allocate(file, sizeBytes)
      return { folder, file }
    }
    const file = await blocks.add(await copies.clear(own), name)
    await blocks.allocate(file, sizeBytes)
    return { folder: own, file }
  }

  /** The name of a point in the data counts only if nothing but links of this home have written it. */
  async #listPoints(
    order: VolumeOrder,
    { folder, file }: Base,
    offset: number,
  ): Promise<readonly string[]> {
    const marker = await findMarker(folder)
    if (marker === undefined || order.comparesAll || (await readNote(file, 'suspect')) !== '')
      return []
    const isOwn = folder.endsWith(MIRROR) && marker.epoch === order.source?.epoch
    const point = isOwn && offset > 0 ? await findPoint(file, offset) : await readNote(file, 'twin')
    return point ? [point] : []
  }

  /** The old state is given up only here, when all of the new one is on the disk. */
  async #merge(
    order: VolumeOrder,
    base: Base,
    record: VolumeRecord,
    signal: AbortSignal,
  ): Promise<void> {
    const { host, copies } = this.#options
    const folder = copies.folderOf(order.volumeId, 'mirror')
    const marker = { ...order, epoch: order.source?.epoch ?? 0 }
    await beginMerge(base.file)
    await this.#takeOver(base, folder)
    await writeRecord(folder, record)
    // The copy is whole, but it belongs to no link until the server writes to the file itself.
    await writeMarker(folder, { ...marker, jobId: '' })
    await merge(host, base.file, signal)
    await writeNote(base.file, 'suspect', '')
    await writeMarker(folder, marker)
  }

  /** Without this, a small disk would never get a current copy again. */
  async #giveUp({ volumeId, name }: VolumeOrder, base: Base): Promise<Base> {
    const { copies, log } = this.#options
    const folder = copies.folderOf(volumeId, 'mirror')
    log.warn({ volume: name }, 'a mirror gives its old copy up, because its disk cannot hold both')
    await this.#takeOver(base, folder)
    await removeMarker(folder)
    await writeNote(base.file, 'twin', '')
    return { ...base, folder }
  }

  async #takeOver(base: Base, folder: string): Promise<void> {
    const { copies } = this.#options
    if (base.folder === folder) return
    await copies.discard(folder)
    await copies.rename(base.folder, folder)
    await syncFolders(copies.directory)
  }
}
