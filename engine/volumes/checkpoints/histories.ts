/** The checkpoints of all volumes on this node. They give way when the disk runs short of room. */
import { rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { formatDiskSize, MIB } from '../../../lib/amount.ts'
import { refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import type { Log } from '../../../lib/log.ts'
import { addExpendableFiles } from '../../runtime/expendable-files.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { FindingReporter } from '../../runtime/volume-data.ts'
import { listEntries, readSpace } from '../commands.ts'
import { planEviction, type Reach } from './eviction.ts'
import { History } from './history.ts'

export type HistoriesOptions = {
  readonly programs: Programs
  /** The folder of the node's volumes. */
  readonly directory: string
  readonly log: Log
  readonly reportFinding: FindingReporter
  /** The room that checkpoints leave free. By default, the size of the disk decides. */
  readonly reserveBytes?: number
}

/**
 * - `first` takes only free room: a copy that may not fit must not cost the other volumes theirs.
 * - `next` deletes older regular checkpoints.
 * - `kept` is for one that gives way last, and also deletes older ones of that kind. It leaves only a
 *   quarter of the reserve, because a neighbour within its share of the disk must not block a deployment.
 * - `urgent` is like `kept`, but is for a rewind, and may also use most of the reserve.
 */
export type Need = 'first' | 'next' | 'kept' | 'urgent'

const RESERVE_RATIO = 0.15
const RESERVE_BYTES_MAX = 10_240 * MIB
const URGENT_RESERVE_BYTES = 256 * MIB
/** Freeing less than this does not help a full disk, so the checkpoints that matter stay. */
const RELIEF_BYTES = 128 * MIB
const CHECK_MS = 1_000

export class Histories {
  readonly folder: string
  readonly #options: HistoriesOptions
  readonly #known = new Map<string, History>()
  readonly #lock = new KeyedLock()
  readonly #expendable: Disposable
  #bytes = 0
  #timer: NodeJS.Timeout | undefined

  constructor(options: HistoriesOptions) {
    this.#options = options
    this.folder = join(options.directory, 'checkpoints')
    const self = this
    this.#expendable = addExpendableFiles(this.folder, {
      get bytes() {
        return self.#bytes
      },
      trim: (wanted) => this.#evict(wanted, 'all'),
    })
  }

  of(volumeId: string): History {
    const { programs, reportFinding } = this.#options
    const onLost = (lostCheckpointIds: readonly string[]): void =>
      reportFinding(volumeId, { lostCheckpointIds, copiesDiffer: false })
    return this.#known.getOrInsertComputed(
      volumeId,
      () => new History(programs, join(this.folder, volumeId), onLost),
    )
  }

  async list(): Promise<readonly History[]> {
    return (await listEntries(this.folder)).map((id) => this.of(id))
  }

  /** Throws unless `bytes` more may be stored. */
  async provideRoom(bytes: number, need: Need): Promise<void> {
    const { directory } = this.#options
    const reserveBytes = await this.#readReserve()
    const leftBytes = {
      first: reserveBytes,
      next: reserveBytes,
      kept: reserveBytes / 4,
      urgent: Math.min(reserveBytes / 4, URGENT_RESERVE_BYTES),
    }
    const wanted = bytes + leftBytes[need]
    if (need !== 'first') await this.#evict(wanted, need === 'next' ? 'regular' : 'older')
    const { freeBytes } = await readSpace(directory)
    if (freeBytes < wanted)
      throw refusal(
        `its checkpoints need ${formatDiskSize(wanted)} free on the node's disk, but ${formatDiskSize(freeBytes)} are: free up space, or enlarge the disk`,
        'resource-exhausted',
      )
  }

  /** Notes how much room the checkpoints take, and watches the disk while there are any. */
  async update(): Promise<void> {
    const sizes = await Promise.all((await this.list()).map((history) => history.measure()))
    this.#bytes = sizes.reduce((sum, bytes) => sum + bytes, 0)
    if (this.#bytes > 0) this.#timer ??= setTimeout(() => void this.#check(), CHECK_MS).unref()
  }

  /** Removes the folder of a volume if nothing is in it. */
  async tidy(history: History): Promise<void> {
    await rmdir(history.folder).catch(() => undefined)
    await this.update()
  }

  close(): void {
    clearTimeout(this.#timer)
    this.#expendable[Symbol.dispose]()
  }

  /** The checkpoints that matter go only if that ends a severe shortage, or doubles the free room. */
  async #check(): Promise<void> {
    try {
      const reserveBytes = await this.#readReserve()
      await this.#evict(reserveBytes, 'regular', () => 0)
      await this.#evict(reserveBytes / 2, 'all', (freeBytes) => Math.max(freeBytes, RELIEF_BYTES))
    } catch (error) {
      this.#options.log.warn({ error }, 'could not delete checkpoints for lack of room')
    }
    this.#timer = undefined
    if (this.#bytes > 0) this.#timer = setTimeout(() => void this.#check(), CHECK_MS).unref()
  }

  async #readReserve(): Promise<number> {
    const { directory, reserveBytes } = this.#options
    const { totalBytes } = await readSpace(directory)
    return reserveBytes ?? Math.min(totalBytes * RESERVE_RATIO, RESERVE_BYTES_MAX)
  }

  /** Deletes checkpoints until this much is free. If that is out of reach, `getWorth` says what is worth it. */
  #evict(
    wantedBytes: number,
    reach: Reach,
    getWorth: (freeBytes: number) => number = () => Number.POSITIVE_INFINITY,
  ): Promise<void> {
    const { directory, log } = this.#options
    return this.#lock.run('evict', async () => {
      const { freeBytes } = await readSpace(directory)
      const bytes = wantedBytes - freeBytes
      if (bytes <= 0) return
      const stocks = await Array.fromAsync(await this.list(), async (history) => ({
        ...(await history.listShares()),
        history,
        pinned: await history.readList('pinned'),
        kept: await history.readList('kept'),
      }))
      const bytesMin = Math.min(bytes, getWorth(freeBytes))
      for (const [{ history }, ids] of planEviction(stocks, { bytes, bytesMin, reach })) {
        await history.lose(ids)
        log.warn({ folder: history.folder, ids }, 'deleted checkpoints for lack of room')
      }
      await this.update()
    })
  }
}
