/** Measures a disk and its folders in one unit, because a disk can run out of bytes or of files. */
import { statfs } from 'node:fs/promises'
import { formatBytes, MIB } from '../../../lib/amount.ts'
import { raceTimeout } from '../../../lib/io/timeout.ts'
import { type DiskRoom, DiskShares } from '../../../rules/data/disk-shares.ts'
import { type Commands, countFiles, measureDiskUse, toTakenBytes } from '../../volumes/commands.ts'
import { listDeletedFiles } from './deleted-files.ts'
import type { Folder } from './folders.ts'

/** `isWanted` says that the disk has changed since the folder's last walk began. */
type Walk = { amount?: number | undefined; isRunning?: boolean; isWanted?: boolean }

/** A folder that takes longer than this must not delay the look at the others. */
const WALK_WAIT_MS = 500

export class Meter {
  readonly unit: 'bytes' | 'files'
  readonly shares: DiskShares
  /** Whether a slow walk has ended since the last call of `measureQuickly`. */
  hasLateResult = false
  readonly #host: Commands
  readonly #walks = new Map<string, Walk>()

  constructor(host: Commands, unit: 'bytes' | 'files') {
    this.#host = host
    this.unit = unit
    this.shares = new DiskShares(unit === 'bytes' ? 10_240 * MIB : 1_000_000)
  }

  async read(path: string): Promise<DiskRoom> {
    const { bavail, bfree, blocks, bsize, ffree, files } = await statfs(path)
    return this.unit === 'bytes'
      ? { free: bavail * bsize, used: (blocks - bfree) * bsize, total: blocks * bsize }
      : { free: ffree, used: files - ffree, total: files }
  }

  format(amount: number): string {
    return this.unit === 'bytes' ? formatBytes(amount) : `${amount} files`
  }

  async measure({ path, holders }: Folder): Promise<number> {
    const isBytes = this.unit === 'bytes'
    if (holders === undefined) return (isBytes ? measureDiskUse : countFiles)(this.#host, path)
    const files = await listDeletedFiles(holders, path)
    return isBytes ? files.reduce((sum, file) => sum + toTakenBytes(file), 0) : files.length
  }

  /** A large folder gets its last known amount, and is left out until it has one. */
  async measureQuickly(
    folders: readonly Folder[],
    hasChanged: boolean,
  ): Promise<readonly (Folder & { readonly amount: number })[]> {
    this.hasLateResult = false
    const byId = new Map(folders.map((each) => [each.id, each]))
    for (const id of this.#walks.keys()) if (!byId.has(id)) this.#walks.delete(id)
    for (const [id, folder] of byId) {
      const walk = this.#walks.getOrInsert(id, { isWanted: true })
      walk.isWanted ||= hasChanged
      if (walk.isRunning || !walk.isWanted) continue
      Object.assign(walk, { isRunning: true, isWanted: false })
      const ended = this.measure(folder)
        .catch(() => walk.amount)
        .then((amount) => Object.assign(walk, { amount, isRunning: false }))
      if ((await raceTimeout(ended, WALK_WAIT_MS)) === undefined)
        void ended.then(() => {
          this.hasLateResult = true
        })
    }
    return [...byId].flatMap(([id, folder]) => {
      const amount = this.#walks.get(id)?.amount
      return amount === undefined ? [] : { ...folder, amount }
    })
  }
}
