/**
 * The mirrors on this node. Each is the folder `copies/ID.mirror`, which has a marker only while its
 * file is whole. `home-links.ts` is the other side.
 */
import { stat } from 'node:fs/promises'
import { refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import { raceTimeout } from '../../../lib/io/timeout.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { MirrorOrder, VolumeOrder } from '../../../proto/gen/volumes.ts'
import { listMirrorRange, SILENCE_MS } from '../../../rules/data/mirror.ts'
import { NEWEST_SNAPSHOT } from '../../../rules/volume-settings.ts'
import type { JobOptions, JobResult, LinkReporter } from '../../runtime/volume-data.ts'
import type { VolumeExchange } from '../../runtime/volume-sharing.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import { receiveChanges } from '../blocks/catch-up.ts'
import { knock } from '../blocks/knock.ts'
import { listen, mergeOverlay, serverOf, spendKey, stopServer } from '../blocks/mirror-server.ts'
import { syncFolders, watchRoom } from '../commands.ts'
import type { VolumeRecord } from '../volume-record.ts'
import { findShownRecord, newBlankRecord, writeRecord } from '../volume-record.ts'
import type { VolumeStore } from '../volume-store.ts'
import type { Copies, CopiesOptions } from './copies.ts'
import { Download, toRecord, toWish } from './download.ts'
import { findMarker, removeMarker, writeMarker } from './marker.ts'

export type MirrorCopiesOptions = CopiesOptions & {
  readonly copies: Copies
  readonly store: VolumeStore
  readonly report: LinkReporter
}

const KNOCK_EVERY_MS = 1_000
const LISTED_MS = 5_000

export class MirrorCopies {
  readonly #options: MirrorCopiesOptions
  /** One change at a time to the mirror of each volume name. */
  readonly #lock = new KeyedLock()
  /** When each home's address last answered. */
  #heardMs = new Map<string, number>()
  #orders: readonly MirrorOrder[] | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(options: MirrorCopiesOptions) {
    this.#options = options
  }

  setOrders(orders: readonly MirrorOrder[]): void {
    const before = this.#orders
    this.#orders = orders
    this.#heardMs = new Map(
      orders.map(({ homeAddr }) => [homeAddr, this.#heardMs.get(homeAddr) ?? performance.now()]),
    )
    if (orders.length === 0) this.close()
    else this.#timer ??= setInterval(() => this.#knock(), KNOCK_EVERY_MS).unref()
    this.#stopUnordered(before).catch((error: unknown) =>
      this.#options.log.warn({ error }, 'could not stop a mirror'),
    )
  }

  /** Carries out the `copy` job that begins a link. */
  catchUp(order: VolumeOrder, from: VolumeExchange, options: JobOptions): Promise<JobResult> {
    const { host, copies, directory } = this.#options
    const folder = copies.folderOf(order.volumeId, 'mirror')
    return this.#lock.run(order.name, async () => {
      // The managers may have heard of the first run's success.
      if ((await findMarker(folder))?.jobId === order.linkId) return {}
      const full = refusal('the disk is full: free up space on the node', 'resource-exhausted')
      using room = watchRoom(directory, full)
      const signal = AbortSignal.any([options.signal, room.signal])
      await using download = new Download(from, toWish(order), { ...options, signal })
      const offer = await download.readOffer()
      const { base, file } = await this.#provideFile(order, offer.capacityBytes)
      try {
        const address = order.source?.addr.startsWith('[') ? '::' : '0.0.0.0'
        const ports = order.mirrorPorts?.numbers ?? listMirrorRange()
        download.say({ access: await listen(host, file, address, ports) })
        await download.next()
        await spendKey(file)
        await this.#giveUp(base, folder)
        const bytes = await receiveChanges(
          file.path,
          { ask: (data) => download.say({ data }), next: () => download.next() },
          (bytes) => options.onProgress({ bytes, totalBytes: offer.capacityBytes }),
        )
        await download.readEnd()
        await mergeOverlay(file, signal)
        await writeRecord(folder, toRecord(offer))
        await writeMarker(folder, { ...order, epoch: order.source?.epoch ?? 0 })
        await copies.pruneSnapshots({ ...order, source: undefined }, () => [])
        return { bytes, stampWallMs: offer.stampWallMs }
      } catch (error) {
        await stopServer(host, file)
        throw room.signal.aborted ? full : error
      }
    })
  }

  /** Carries out the last job of a move to the mirror. */
  async switchSides(
    order: VolumeOrder,
    from: VolumeExchange,
    options: JobOptions,
  ): Promise<JobResult> {
    if (await this.#options.copies.isMade(order)) return {}
    await using download = new Download(from, toWish(order), options)
    const offer = await download.readOffer()
    await download.readEnd()
    return this.promote(order, toRecord(offer))
  }

  async isWhole(volumeId: string): Promise<boolean> {
    return (await findMarker(this.#options.copies.folderOf(volumeId, 'mirror'))) !== undefined
  }

  /** Cuts the home off, and makes the copy with the order's epoch. The mirror stays until that is used. */
  promote(order: VolumeOrder, record?: VolumeRecord): Promise<JobResult> {
    const { host, copies, blocks } = this.#options
    const folder = copies.folderOf(order.volumeId, 'mirror')
    return this.#lock.run(order.name, async () => {
      if (await copies.isMade(order)) return { hasBlockFile: true }
      const [file, marker] = [await blocks.find(folder), await findMarker(folder)]
      if (
        file === undefined ||
        marker === undefined ||
        (order.linkId || marker.jobId) !== marker.jobId
      )
        throw refusal(
          `the mirror of volume ${order.name} is missing on this node, or was set back: start its home, or run 'tsswarm volume restore ${order.name} --replace'`,
          'failed-precondition',
        )
      await stopServer(host, file)
      await syncFolders(file.path)
      await copies.share(order, file, record ?? (await findShownRecord(folder)) ?? newBlankRecord())
      return { hasBlockFile: true }
    })
  }

  /** Deletes the mirror, unless the order keeps it or the managers are behind it. */
  async tidy({ volumeId, epoch, keepSnapshots }: VolumeOrder): Promise<void> {
    const folder = this.#options.copies.folderOf(volumeId, 'mirror')
    const marker = await findMarker(folder)
    const isKept =
      epoch === 0
        ? keepSnapshots.length > 0
        : marker !== undefined &&
          (marker.epoch > epoch ||
            keepSnapshots.some((each) => each === NEWEST_SNAPSHOT || each === marker.jobId))
    if (!isKept) await this.#options.copies.discard(folder)
  }

  close(): void {
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  /** Returns the copy to build on, with a file of this size. Its data is still unchanged. */
  async #provideFile(
    { volumeId, name, baseEpoch }: VolumeOrder,
    sizeBytes: number,
  ): Promise<{ readonly base: string; readonly file: BlockFile }> {
    const { copies, blocks } = this.#options
    const folder = copies.folderOf(volumeId, 'mirror')
    for (const base of [copies.folderOf(volumeId, baseEpoch), folder]) {
      const file = await blocks.find(base)
      const status = file && (await stat(file.path).catch(ignoreMissing))
      if (file === undefined || status?.nlink !== 1 || status.size > sizeBytes) continue
      await blocks.close(base)
      await blocks.allocate(file, sizeBytes)
      return { base, file }
    }
    const file = await blocks.add(await copies.clear(folder), name)
    await blocks.allocate(file, sizeBytes)
    return { base: folder, file }
  }

  /** The old data is given up only once the home has connected. */
  async #giveUp(base: string, folder: string): Promise<void> {
    const { copies, store } = this.#options
    if (base !== folder) {
      await copies.discard(folder)
      await copies.rename(base, folder)
    }
    await removeMarker(folder)
    await syncFolders(copies.directory)
    await raceTimeout(store.reportChange(), LISTED_MS)
  }

  /** A new daemon does not know which servers the last one has left. */
  async #stopUnordered(before: readonly MirrorOrder[] | undefined): Promise<void> {
    const { host, blocks } = this.#options
    const isOrdered = (name: string): boolean =>
      this.#orders?.some((each) => each.name === name) ?? true
    for (const name of before?.map((each) => each.name) ?? (await blocks.listNames()))
      if (!isOrdered(name))
        await this.#lock.run(name, async () => {
          for (const file of await blocks.list(name))
            if (!isOrdered(name) && serverOf(file).isRunning) await stopServer(host, file)
        })
  }

  /** The managers give a home up sooner if its mirror cannot reach it either. */
  #knock(): void {
    for (const addr of this.#heardMs.keys()) {
      const [, host = '', port] = /^\[?(.+?)\]?:([1-9]\d*)$/.exec(addr) ?? []
      if (port === undefined) continue
      void knock(host, Number(port), KNOCK_EVERY_MS).then((answer) => {
        if (answer !== 'silent') this.#heardMs.set(addr, performance.now())
        const isSilent = performance.now() - (this.#heardMs.get(addr) ?? 0) >= SILENCE_MS
        for (const { link, homeAddr } of this.#orders ?? [])
          if (link?.isComplete && homeAddr === addr)
            this.#options.report(link.id, isSilent ? 'silent' : 'none')
      })
    }
  }
}
