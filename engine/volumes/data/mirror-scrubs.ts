/**
 * Compares each mirror on this node with its home once a week (docs/mirrors.md#damaged-blocks). Nothing
 * says which side of a difference is right, so both versions are saved, and neither copy changes.
 *
 * The folder `scrubs/NAME` has the file `last`, whose time is that of the last comparison. After a
 * finding, it also has the file `reported`, and the folder `damage` with the blocks.
 */
import { mkdir, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { MIB } from '../../../lib/amount.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { CoalescedRuns } from '../../../lib/io/coalesced-runs.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import { emptyVolumeWish } from '../../../proto/gen/volume-streams.ts'
import type { MirrorOrder, VolumeSource } from '../../../proto/gen/volumes.ts'
import type { VolumeExchange } from '../../runtime/volume-sharing.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import { isUnreadable, receiveDifferences } from '../blocks/catch-up.ts'
import { DirectFile } from '../blocks/direct-file.ts'
import { listEntries } from '../commands.ts'
import type { VolumeStore } from '../volume-store.ts'
import type { Copies, CopiesOptions } from './copies.ts'
import { Download } from './download.ts'
import { exists } from './pools.ts'

type Options = CopiesOptions & {
  readonly copies: Copies
  readonly store: VolumeStore
  readonly reach: (source: VolumeSource) => VolumeExchange | undefined
  /** Lets the mirror take the home's version of all blocks. */
  readonly distrust: (order: MirrorOrder) => Promise<void>
}

const SCRUB_MS = 7 * DAY_MS
const RETRY_MS = HOUR_MS
const SAVED_BYTES_MAX = 64 * MIB

export class MirrorScrubs {
  readonly #options: Options
  readonly #directory: string
  readonly #runs = new CoalescedRuns(() => this.#runAll())
  readonly #failedMs = new Map<string, number>()
  #orders: readonly MirrorOrder[] = []
  #running: { readonly linkId: string; readonly abort: AbortController } | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(options: Options) {
    this.#options = options
    this.#directory = join(options.directory, 'scrubs')
  }

  setOrders(orders: readonly MirrorOrder[]): void {
    this.#orders = orders.filter(({ scrub }) => scrub !== undefined)
    if (!this.#orders.some(({ link }) => link?.id === this.#running?.linkId))
      this.#running?.abort.abort()
    if (orders.length > 0) this.#timer ??= setInterval(() => void this.run(), MINUTE_MS).unref()
    else {
      clearInterval(this.#timer)
      this.#timer = undefined
    }
  }

  /** Compares the mirrors that are due, one at a time. */
  run(): Promise<void> {
    return this.#runs.request()
  }

  async listWarnings(): Promise<readonly string[]> {
    const warnings: string[] = []
    for (const name of await listEntries(this.#directory)) {
      const damage = join(this.#directory, name, 'damage')
      if (!(await exists(damage))) continue
      const start = `the two copies of volume ${name} differ in blocks that nobody has written, and ${damage} has both versions`
      warnings.push(
        (await exists(join(this.#directory, name, 'reported')))
          ? `${start}: check the volume's data. If it is damaged, switch to this mirror with 'tsswarm volume promote --force ${name}'. If it is fine, delete that folder, and the mirror takes the home's blocks`
          : `${start}: the mirror has changed since, so check the volume's data, and then delete that folder`,
      )
    }
    return warnings
  }

  /** A finding stays, but the advice for it holds only for the mirror that has made it. */
  async forget(name: string): Promise<void> {
    await rm(join(this.#directory, name, 'reported'), { force: true })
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
  }

  async #runIfDue(order: MirrorOrder): Promise<void> {
    const { blocks, copies, store, distrust } = this.#options
    const folder = join(this.#directory, order.name)
    const [last, reported] = [join(folder, 'last'), join(folder, 'reported')]
    await mkdir(folder, { recursive: true, mode: 0o700 })
    if ((await exists(reported)) && !(await exists(join(folder, 'damage')))) {
      await distrust(order)
      await rm(reported)
      return void store.reportChange()
    }
    const lastWallMs = (await stat(last).catch(ignoreMissing))?.mtimeMs
    if (lastWallMs !== undefined && Math.abs(Date.now() - lastWallMs) < SCRUB_MS) return
    const file = await blocks.find(copies.folderOf(order.volumeId, 'mirror'))
    const found = lastWallMs !== undefined && file ? await this.#compare(order, file) : 'nothing'
    await writeFile(last, new Date().toISOString())
    if (found === 'unreadable') await distrust(order)
    if (found !== 'damage') return
    await writeFile(reported, '')
    void store.reportChange()
  }

  async #compare(
    { volumeId, name, link, scrub: source }: MirrorOrder,
    file: BlockFile,
  ): Promise<'nothing' | 'unreadable' | 'damage'> {
    const from = source && this.#options.reach(source)
    if (source === undefined || from === undefined || link === undefined) return 'nothing'
    this.#running = { linkId: link.id, abort: new AbortController() }
    const ids = { volumeId, jobId: link.id, linkId: link.id, epoch: source.epoch }
    const options = { signal: this.#running.abort.signal, onProgress: () => undefined }
    await using download = new Download(
      from,
      { ...emptyVolumeWish, ...ids, isScrub: true },
      options,
    )
    await using image = await DirectFile.open(file.path, 'read')
    const { capacityBytes } = await download.readOffer()
    if (capacityBytes !== image.size) return 'nothing'
    // The home notes all writes from this part on.
    await download.next()
    const damage = join(this.#directory, name, 'damage')
    let savedBytes = 0
    const write = async (offset: number, theirs: Uint8Array): Promise<void> => {
      const own = await image.read(offset, theirs.length).catch((error: unknown) => {
        if (!isUnreadable(error)) throw error
      })
      if (own === undefined || savedBytes >= SAVED_BYTES_MAX) return
      savedBytes += theirs.length
      await mkdir(damage, { recursive: true })
      await writeFile(join(damage, `${offset}.mirror`), own, { flush: true })
      await writeFile(join(damage, `${offset}.home`), theirs, { flush: true })
    }
    const home = {
      ...options,
      ask: (data: Uint8Array) => download.say({ data }),
      next: () => download.next(),
    }
    const bytes = await receiveDifferences(file.path, home, { write })
    await download.readEnd()
    if (savedBytes > 0) return 'damage'
    return bytes > 0 ? 'unreadable' : 'nothing'
  }
}
