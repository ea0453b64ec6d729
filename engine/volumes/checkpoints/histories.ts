/** The checkpoints of all volumes on this node. They give way when the disk runs short of room. */
import { rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { formatDiskSize, MIB } from '../../../lib/amount.ts'
import { refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import type { Log } from '../../../lib/log.ts'
import { addExpendableFiles } from '../../runtime/expendable-files.ts'
import type { Programs } from '../../runtime/programs.ts'
import { listEntries, readSpace } from '../commands.ts'
import { History } from './history.ts'

export type HistoriesOptions = {
  readonly programs: Programs
  /** The folder of the node's volumes. */
  readonly directory: string
  readonly log: Log
  /** The room that checkpoints leave free. By default, the size of the disk decides. */
  readonly reserveBytes?: number
}

/**
 * - `first` takes only free room: a copy that may not fit must not cost the other volumes theirs.
 * - `next` deletes older checkpoints.
 * - `urgent` is for a rewind, and may also use most of the reserve.
 */
export type Need = 'first' | 'next' | 'urgent'

const RESERVE_RATIO = 0.15
const RESERVE_BYTES_MAX = 10_240 * MIB
const URGENT_RESERVE_BYTES = 256 * MIB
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
      // Giving up the checkpoints is no use to a file that would not fit even then.
      trim: async (wanted) => {
        const { freeBytes } = await readSpace(options.directory)
        if (freeBytes + this.#bytes >= wanted) await this.#evict(wanted, 'all')
      },
    })
  }

  of(volumeId: string): History {
    return this.#known.getOrInsertComputed(
      volumeId,
      () => new History(this.#options.programs, join(this.folder, volumeId)),
    )
  }

  async list(): Promise<readonly History[]> {
    return (await listEntries(this.folder)).map((id) => this.of(id))
  }

  /** Throws unless `bytes` more may be stored. */
  async provideRoom(bytes: number, need: Need): Promise<void> {
    const { directory } = this.#options
    const reserveBytes = await this.#readReserve()
    const wanted =
      bytes + (need === 'urgent' ? Math.min(reserveBytes, URGENT_RESERVE_BYTES) : reserveBytes)
    if (need !== 'first') await this.#evict(wanted, 'older')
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

  /** The newest checkpoint of a volume holds most of its room, and goes last. */
  async #check(): Promise<void> {
    try {
      const reserveBytes = await this.#readReserve()
      await this.#evict(reserveBytes, 'older')
      await this.#evict(reserveBytes / 2, 'all')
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

  /** Deletes checkpoints, the oldest first, until this much is free. */
  #evict(freeBytes: number, reach: 'older' | 'all'): Promise<void> {
    const { directory, log } = this.#options
    const isEnough = async (): Promise<boolean> =>
      (await readSpace(directory)).freeBytes >= freeBytes
    return this.#lock.run('evict', async () => {
      if (await isEnough()) return
      for (const { history, id, isNewest } of await this.#listExpendable()) {
        if ((isNewest && reach === 'older') || (await isEnough())) break
        await history.drop([id])
        log.warn(
          { folder: history.folder, checkpoint: id },
          'deleted a checkpoint for lack of room',
        )
      }
      await this.update()
    })
  }

  async #listExpendable(): Promise<readonly { history: History; id: string; isNewest: boolean }[]> {
    const found = await Promise.all(
      (await this.list()).map(async (history) => {
        const [held, pinned] = [await history.list(), await history.listPinned()]
        return held
          .map(({ id }) => ({ history, id, isNewest: id === held.at(-1)?.id }))
          .filter(({ id }) => !pinned.includes(id))
      }),
    )
    return found
      .flat()
      .sort((a, b) => Number(a.isNewest) - Number(b.isNewest) || (a.id < b.id ? -1 : 1))
  }
}
