/**
 * The mirrors on this node. Each is the folder `copies/ID.mirror`, which has a marker only while its
 * file is whole. `mirror-catch-ups.ts` brings one up to date, and `home-links.ts` is the other side.
 */
import { stat } from 'node:fs/promises'
import { defined } from '../../../lib/assert.ts'
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import {
  emptyVolumeWish,
  type MirrorAccess,
  type MirrorSwap,
} from '../../../proto/gen/volume-streams.ts'
import type {
  MirrorOrder,
  VolumeHome,
  VolumeOrder,
  VolumeSource,
} from '../../../proto/gen/volumes.ts'
import { SILENCE_MS } from '../../../rules/data/mirror.ts'
import { NEWEST_SNAPSHOT } from '../../../rules/volume-settings.ts'
import type {
  FindingReporter,
  JobOptions,
  JobResult,
  LinkReporter,
} from '../../runtime/volume-data.ts'
import type { VolumeExchange } from '../../runtime/volume-sharing.ts'
import { type BlockFile, readLinkId, writeLinkId, writeNote } from '../blocks/block-file.ts'
import { knock, requireOpen } from '../blocks/knock.ts'
import { listenInSync, serverOf, spendKey, stopServer, toPlace } from '../blocks/mirror-server.ts'
import { syncFolders } from '../commands.ts'
import type { VolumeRecord } from '../volume-record.ts'
import { findShownRecord, newBlankRecord, writeRecord } from '../volume-record.ts'
import type { VolumeStore } from '../volume-store.ts'
import type { Copies, CopiesOptions } from './copies.ts'
import { Download, toRecord, toWish } from './download.ts'
import { findMarker, writeMarker } from './marker.ts'
import { type Base, MirrorCatchUps } from './mirror-catch-ups.ts'
import { MirrorScrubs } from './mirror-scrubs.ts'

export type MirrorCopiesOptions = CopiesOptions & {
  readonly copies: Copies
  readonly store: VolumeStore
  readonly report: LinkReporter
  readonly reportFinding: FindingReporter
  readonly reach: (source: VolumeSource) => VolumeExchange | undefined
}

const KNOCK_EVERY_MS = 1_000
const GROWTH_MS = 10_000
const ADDRESS = /^\[?(.+?)\]?:([1-9]\d*)$/

export class MirrorCopies {
  readonly #options: MirrorCopiesOptions
  /** One change at a time to the mirror of each volume name. */
  readonly #lock = new KeyedLock()
  /** When each home's address last answered. */
  #heardMs = new Map<string, number>()
  readonly #catchUps: MirrorCatchUps
  readonly scrubs: MirrorScrubs
  readonly #growing = new Set<string>()
  #orders: readonly MirrorOrder[] | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(options: MirrorCopiesOptions) {
    this.#options = options
    this.#catchUps = new MirrorCatchUps({
      ...options,
      noteDoubt: (file, offset, theirs) => this.scrubs.noteDoubt(file, offset, theirs),
    })
    this.scrubs = new MirrorScrubs({ ...options, distrust: (order) => this.#distrust(order) })
  }

  setOrders(orders: readonly MirrorOrder[]): void {
    const before = this.#orders
    this.#orders = orders
    this.scrubs.setOrders(orders)
    for (const order of orders)
      if (!before?.some(({ link, code }) => code === order.code && isEqual(link, order.link)))
        this.#noteCode(order).catch((error: unknown) =>
          this.#options.log.warn({ volume: order.name, error }, 'could not mark a mirror'),
        )
    this.#heardMs = new Map(
      orders.map(({ homeAddr }) => [homeAddr, this.#heardMs.get(homeAddr) ?? performance.now()]),
    )
    if (orders.length === 0) this.close()
    else
      this.#timer ??= setInterval(() => {
        this.#knock()
        this.#growAll()
      }, KNOCK_EVERY_MS).unref()
    this.#stopUnordered(before).catch((error: unknown) =>
      this.#options.log.warn({ error }, 'could not stop a mirror'),
    )
  }

  /** Carries out the `copy` job that begins a link. */
  catchUp(order: VolumeOrder, from: VolumeExchange, options: JobOptions): Promise<JobResult> {
    return this.#lock.run(order.name, async () => {
      if (order.comparesAll) await this.scrubs.forget(order.name)
      return this.#catchUps.run(order, from, options)
    })
  }

  /** Carries out the last job of a move to the mirror. */
  async switchSides(
    order: VolumeOrder,
    from: VolumeExchange,
    options: JobOptions,
  ): Promise<JobResult> {
    const { copies, blocks } = this.#options
    const { volumeId, epoch, jobId, swapsSides, mirrorPorts } = order
    const getFile = async (): Promise<BlockFile> =>
      defined(await blocks.find(copies.folderOf(volumeId, epoch)), 'the copy has a block file')
    if (await copies.isMade(order))
      return { hasSwapped: (await readLinkId(await getFile())) === jobId }
    const swap = swapsSides ? { epoch, ports: mirrorPorts?.numbers ?? [] } : undefined
    await using download = new Download(from, { ...toWish(order), swap }, options)
    const offer = await download.readOffer()
    const { isLast, isTwin, access } = await download.next()
    if (!isLast && access === undefined) throw refusal('the home sends more than was expected')
    const made = await this.promote(order, toRecord(offer))
    const file = await getFile()
    const isSame = isTwin && (await stat(file.path)).size === offer.capacityBytes
    if (isSame) await writeNote(file, 'twin', jobId)
    if (access === undefined) return made
    const hasSwapped = isSame && (await this.#linkBack(order, file, access))
    download.say({})
    await download.readEnd()
    if (hasSwapped) await writeLinkId(file, jobId)
    return { ...made, hasSwapped }
  }

  /**
   * The home's part of a switch of sides. Its unmounted file becomes the mirror of the next home.
   * Both have the same file until the managers decide, so a switch that fails costs nothing.
   */
  takeTurn(
    { id: volumeId, name, restoreEpoch, mirrorHost }: VolumeHome,
    former: Base & { readonly linkId: string },
    { epoch, ports }: MirrorSwap,
  ): Promise<{ readonly file: BlockFile; readonly access: MirrorAccess } | undefined> {
    const { host, copies, blocks } = this.#options
    const folder = copies.folderOf(volumeId, 'mirror')
    return this.#lock.run(name, async () => {
      if (await this.isWhole(volumeId)) return undefined
      try {
        const file = await blocks.add(await copies.clear(folder), name, former.file)
        await writeRecord(folder, (await findShownRecord(former.folder)) ?? newBlankRecord())
        const code = (await findMarker(former.folder))?.code ?? ''
        const jobId = former.linkId
        await writeMarker(folder, { volumeId, name, epoch, restoreEpoch, code, jobId })
        return { file, access: await listenInSync(host, file, toPlace(mirrorHost, ports)) }
      } catch (error) {
        await copies.discard(folder)
        throw error
      }
    })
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
      await this.scrubs.forget(order.name)
      const known = record ?? (await findShownRecord(folder)) ?? newBlankRecord()
      await copies.share({ ...order, code: order.code || marker.code }, file, known)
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
    this.scrubs.setOrders([])
  }

  /** The mirror of a link gets the writes of each code that the home runs. */
  #noteCode({ volumeId, name, link, code }: MirrorOrder): Promise<void> {
    const { copies, store } = this.#options
    const folder = copies.folderOf(volumeId, 'mirror')
    return this.#lock.run(name, async () => {
      const marker = await findMarker(folder)
      if (!marker || marker.jobId !== link?.id || code === '' || code === marker.code) return
      await writeMarker(folder, { ...marker, code })
      void store.reportChange()
    })
  }

  /** Connects the next home's file to the former home. Returns whether that has worked. */
  async #linkBack(
    { jobId: linkId, name, source }: VolumeOrder,
    file: BlockFile,
    access: MirrorAccess,
  ): Promise<boolean> {
    const { blocks, log } = this.#options
    const [, host = ''] = ADDRESS.exec(source?.addr ?? '') ?? []
    try {
      await requireOpen(host, access.port, KNOCK_EVERY_MS)
      await blocks.withMount(file, (mount) => mount.connect({ ...access, host, linkId }))
      return true
    } catch (error) {
      log.warn({ volume: name, error }, 'could not make the former home the mirror at once')
      return false
    }
  }

  /** Follows a home whose file has grown. NBD tells a size only once, so the link gets a new server. */
  async #grow({ volumeId, name, link, growth }: MirrorOrder): Promise<void> {
    const { host, copies, blocks, reach } = this.#options
    const { source, ports = [] } = growth ?? {}
    const from = source && reach(source)
    if (source === undefined || from === undefined || link === undefined) return
    const folder = copies.folderOf(volumeId, 'mirror')
    const ids = { volumeId, jobId: link.id, linkId: link.id, epoch: source.epoch }
    const options = { signal: AbortSignal.timeout(GROWTH_MS), onProgress: () => undefined }
    await using download = new Download(
      from,
      { ...emptyVolumeWish, ...ids, isGrowth: true },
      options,
    )
    const { capacityBytes } = await download.readOffer()
    await this.#lock.run(name, async () => {
      const file = await blocks.find(folder)
      // A promotion has killed the server to cut the home off, and that must last.
      if (file === undefined || !serverOf(file).isRunning) return
      if ((await findMarker(folder))?.jobId !== link.id || !serverOf(file).hasKey) return
      if ((await stat(file.path)).size >= capacityBytes) return
      await blocks.allocate(file, capacityBytes)
      download.say({ access: await listenInSync(host, file, toPlace(source.addr, ports)) })
      await download.readEnd().finally(() => spendKey(file))
    })
  }

  /** Ends the link, so that a full comparison replaces the mirror's bad blocks. */
  #distrust({ volumeId, name }: MirrorOrder): Promise<void> {
    const { host, copies, blocks } = this.#options
    return this.#lock.run(name, async () => {
      const file = await blocks.find(copies.folderOf(volumeId, 'mirror'))
      if (file === undefined) return
      await writeNote(file, 'suspect', 'yes')
      await stopServer(host, file)
    })
  }

  #growAll(): void {
    for (const order of this.#orders ?? []) {
      const { name: volume, growth } = order
      if (growth === undefined || this.#growing.has(volume)) continue
      this.#growing.add(volume)
      void this.#grow(order)
        .catch((error: unknown) =>
          this.#options.log.warn({ volume, error }, 'could not grow a mirror'),
        )
        .then(() => this.#growing.delete(volume))
    }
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
      const [, host = '', port] = ADDRESS.exec(addr) ?? []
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
