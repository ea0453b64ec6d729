/**
 * Compares each mirror on this node with its home once a week (docs/contributing/mirrors.md#the-scrub).
 * It saves both versions of each block that differs, and the home then repairs what its checkpoints can
 * decide. Any other difference goes to the managers.
 *
 * The folder `scrubs/NAME` has the file `last`, which names the link. Its time is that of the last
 * comparison. `damage` has the blocks of that comparison, and `reported` is there until the managers know.
 */
import { mkdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { MIB } from '../../../lib/amount.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { CoalescedRuns } from '../../../lib/io/coalesced-runs.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import { emptyVolumeWish, type VolumeWish } from '../../../proto/gen/volume-streams.ts'
import type { MirrorOrder, VolumeSource } from '../../../proto/gen/volumes.ts'
import type { FindingReporter } from '../../runtime/volume-data.ts'
import type { VolumeExchange } from '../../runtime/volume-sharing.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import {
  BLOCK_BYTES,
  DAMAGED_BLOCKS_MAX,
  isUnreadable,
  receiveDifferences,
} from '../blocks/catch-up.ts'
import { DirectFile } from '../blocks/direct-file.ts'
import type { Image } from '../checkpoints/history.ts'
import type { VerifyOptions } from '../checkpoints/node-checkpoints.ts'
import { findStale } from '../checkpoints/rewind.ts'
import { listEntries } from '../commands.ts'
import type { Copies, CopiesOptions } from './copies.ts'
import { Download } from './download.ts'
import { exists } from './pools.ts'

type Options = CopiesOptions & {
  readonly copies: Copies
  readonly reportFinding: FindingReporter
  readonly reach: (source: VolumeSource) => VolumeExchange | undefined
  /** Lets the mirror take the home's version of all blocks. */
  readonly distrust: (order: MirrorOrder) => Promise<void>
}

const SCRUB_MS = 7 * DAY_MS
const RETRY_MS = HOUR_MS
/**
 * After a mount, the first checkpoint reads the whole file, and takes its damage in. The checkpoints
 * from before last for two days, and only they can show that.
 */
const NEW_LINK_MS = DAY_MS
const MESSAGE_BYTES_MAX = MIB

export class MirrorScrubs {
  readonly #options: Options
  readonly #directory: string
  readonly #runs = new CoalescedRuns(() => this.#runAll())
  readonly #failedMs = new Map<string, number>()
  /** The link and the checkpoint about which each volume's home was told last, by the volume's id. */
  readonly #verified = new Map<string, string>()
  /** The home serves one request of a link at a time, so no scrub of these volumes may begin. */
  readonly #verifying = new Set<string>()
  #orders: readonly MirrorOrder[] = []
  #running: { readonly linkId: string; readonly abort: AbortController } | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(options: Options) {
    this.#options = options
    this.#directory = join(options.directory, 'scrubs')
  }

  setOrders(orders: readonly MirrorOrder[]): void {
    this.#orders = orders
    if (!orders.some(({ link, scrub }) => scrub && link?.id === this.#running?.linkId))
      this.#running?.abort.abort()
    void this.#reportAll().catch((error: unknown) =>
      this.#options.log.warn({ error }, 'could not report damaged blocks'),
    )
    if (orders.length > 0)
      this.#timer ??= setInterval(() => void this.run().catch(() => undefined), MINUTE_MS).unref()
    else {
      clearInterval(this.#timer)
      this.#timer = undefined
    }
  }

  /** Compares the mirrors that are due, one at a time. */
  run(): Promise<void> {
    return this.#runs.request()
  }

  /** Tells the home where the mirror differs from a checkpoint, so that a rewind repairs this side too. */
  async verify(volumeId: string, image: Image, options: VerifyOptions): Promise<void> {
    const { blocks, copies } = this.#options
    const order = this.#orders.find((each) => each.volumeId === volumeId)
    const file = await blocks.find(copies.folderOf(volumeId, 'mirror'))
    const key = `${order?.link?.id} ${image.id}`
    if (options.isRead && this.#verified.get(volumeId) === key) return
    this.#verified.delete(volumeId)
    if (!order?.link?.isComplete || file === undefined) return
    this.#verifying.add(volumeId)
    try {
      if (this.#running?.linkId === order.link.id) this.#running.abort.abort()
      const bits = await findStale(image, file, options)
      await using download = this.#connect(order, { rewindId: image.id }, options.signal)
      if (download === undefined) return
      await download.readOffer()
      for (let at = 0; at < bits.length; at += MESSAGE_BYTES_MAX)
        download.say({ staleChunks: bits.subarray(at, at + MESSAGE_BYTES_MAX) })
      download.say({})
      // A home that does not know this request begins a scrub instead.
      if ((await download.next()).isLast) this.#verified.set(volumeId, key)
    } finally {
      this.#verifying.delete(volumeId)
    }
  }

  /** Saves both versions of a block that a catch-up leaves different. The node reports it afterwards. */
  async noteDoubt(file: BlockFile, offset: number, theirs: Uint8Array): Promise<void> {
    const folder = join(this.#directory, file.name)
    if ((await listEntries(join(folder, 'damage'))).length < 2 * DAMAGED_BLOCKS_MAX) {
      await using image = await DirectFile.open(file.path, 'read')
      await save(join(folder, 'damage'), offset, await image.read(offset, theirs.length), theirs)
    }
    await writeFile(join(folder, 'reported'), '', { flush: true })
  }

  /** A finding holds only for the copy that has made it. */
  async forget(name: string): Promise<void> {
    await rm(join(this.#directory, name, 'reported'), { force: true })
  }

  async #reportAll(): Promise<void> {
    for (const { volumeId, name, link, differs } of this.#orders) {
      if (!(await exists(join(this.#directory, name, 'reported')))) continue
      if (differs) await this.forget(name)
      else if (link?.isComplete)
        this.#options.reportFinding(volumeId, { lostCheckpointIds: [], copiesDiffer: true })
    }
  }

  async #runAll(): Promise<void> {
    for (const order of this.#orders) {
      const { name: volume } = order
      if (performance.now() < (this.#failedMs.get(volume) ?? -RETRY_MS) + RETRY_MS) continue
      this.#failedMs.delete(volume)
      await this.#runIfDue(order).catch((error: unknown) => {
        this.#failedMs.set(volume, performance.now())
        this.#options.log.warn({ volume, error }, 'could not compare a mirror with its home')
      })
    }
    await this.#reportAll()
  }

  /** A later checkpoint has the home's version of a block in doubt, so it must not decide about it. */
  async #runIfDue(order: MirrorOrder): Promise<void> {
    const { blocks, copies, distrust } = this.#options
    const { volumeId, name, link, scrub, differs } = order
    const folder = join(this.#directory, name)
    const [last, reported] = [join(folder, 'last'), join(folder, 'reported')]
    if (scrub === undefined || link === undefined || differs || (await exists(reported))) return
    await mkdir(folder, { recursive: true, mode: 0o700 })
    const lastWallMs = (await stat(last).catch(ignoreMissing))?.mtimeMs
    const isDue = lastWallMs !== undefined && Math.abs(Date.now() - lastWallMs) >= SCRUB_MS
    if (!isDue) {
      if ((await readFile(last, 'utf8').catch(ignoreMissing)) === link.id) return
      const time = new Date(Math.min(lastWallMs ?? Infinity, Date.now() - SCRUB_MS + NEW_LINK_MS))
      await writeFile(last, link.id)
      return utimes(last, time, time)
    }
    const file = await blocks.find(copies.folderOf(volumeId, 'mirror'))
    if (file === undefined || this.#verifying.has(volumeId)) return
    const found = await this.#compare(order, file)
    if (found === 'damage') await writeFile(reported, '', { flush: true })
    await writeFile(last, link.id)
    if (found === 'unreadable') await distrust(order)
  }

  #connect(
    { volumeId, link, scrub, growth }: MirrorOrder,
    wish: Partial<VolumeWish>,
    signal: AbortSignal,
  ): Download | undefined {
    const source = scrub ?? growth?.source
    const from = source && this.#options.reach(source)
    if (source === undefined || from === undefined || link === undefined) return undefined
    const ids = { volumeId, jobId: link.id, linkId: link.id, epoch: source.epoch }
    const whole = { ...emptyVolumeWish, ...ids, ...wish, isScrub: true }
    return new Download(from, whole, { signal, onProgress: () => undefined })
  }

  async #compare(
    order: MirrorOrder,
    file: BlockFile,
  ): Promise<'nothing' | 'unreadable' | 'damage'> {
    this.#running = { linkId: order.link?.id ?? '', abort: new AbortController() }
    await using download = this.#connect(order, { awaitsRepair: true }, this.#running.abort.signal)
    if (download === undefined) return 'nothing'
    await using image = await DirectFile.open(file.path, 'read')
    const { capacityBytes } = await download.readOffer()
    if (capacityBytes !== image.size) return 'nothing'
    // The home notes all writes from this part on.
    await download.next()
    const damage = join(this.#directory, order.name, 'damage')
    await rm(damage, { recursive: true, force: true })
    let savedBytes = 0
    const write = async (offset: number, theirs: Uint8Array): Promise<void> => {
      const own = await image.read(offset, theirs.length).catch((error: unknown) => {
        if (!isUnreadable(error)) throw error
      })
      if (own === undefined || savedBytes >= DAMAGED_BLOCKS_MAX * BLOCK_BYTES) return
      savedBytes += theirs.length
      await save(damage, offset, own, theirs)
    }
    const home = {
      onProgress: () => undefined,
      ask: (data: Uint8Array) => download.say({ data }),
      next: () => download.next(),
    }
    const bytes = await receiveDifferences(file.path, home, { write })
    download.say({})
    const { isRepaired } = await download.next()
    if (bytes === 0 || isRepaired) return 'nothing'
    return savedBytes > 0 ? 'damage' : 'unreadable'
  }
}

async function save(
  folder: string,
  offset: number,
  own: Uint8Array,
  theirs: Uint8Array,
): Promise<void> {
  await mkdir(folder, { recursive: true, mode: 0o700 })
  await writeFile(join(folder, `${offset}.mirror`), own, { flush: true })
  await writeFile(join(folder, `${offset}.home`), theirs, { flush: true })
}
