/**
 * The copies of volumes that tasks do not use. Each is a folder in `copies/` that has the form of a
 * volume's folder, so one rename puts it in place or sets it aside. A job builds its copy in the
 * volume's staging folder, which gets the copy's name when all of it is on the disk.
 */

import { randomUUID } from 'node:crypto'
import { mkdir, realpath, rename, stat, symlink } from 'node:fs/promises'
import { basename, dirname, join, relative } from 'node:path'
import { COPY_LABEL } from '../../../lib/docker/labels.ts'
import { isCode, refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import type { Log } from '../../../lib/log.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import { type Contents, NO_CONTENTS, planFileSystem } from '../../../rules/data/inodes.ts'
import { NEWEST_SNAPSHOT } from '../../../rules/volume-settings.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import type { BlockFiles } from '../blocks/block-files.ts'
import {
  type Commands,
  eraseFolder,
  listEntries,
  runCommand,
  syncFileSystem,
  syncFolders,
} from '../commands.ts'
import {
  findShownRecord,
  newBlankRecord,
  type VolumeRecord,
  writeRecord,
} from '../volume-record.ts'
import { findMarker, renewMarker, writeMarker } from './marker.ts'
import { exists, type Pool, type Pools, type Subvolume } from './pools.ts'
import { deleteSnapshots, deleteSubvolume, findSnapshotNamed, listSnapshots } from './snapshots.ts'
import { chooseSnapshot, readCode } from './standby-snapshots.ts'

export type CopiesOptions = {
  readonly host: Commands
  /** The folder of the node's volumes. */
  readonly directory: string
  readonly pools: Pools
  readonly blocks: BlockFiles
  readonly log: Log
}

/** The beginnings of the names of folders that are being deleted, without and with snapshots. */
const DISCARDED = '.discarded.'
const REMOVED = '.removed.'
/** Marks the name of a copy that no order can find by an id and an epoch. */
export const UNKNOWN = '.unknown.'
export const MIRROR = '.mirror'
const NAME_LENGTH_MAX = 200

export class Copies {
  readonly directory: string
  readonly #options: CopiesOptions
  readonly #erasing = new KeyedLock()
  readonly #renaming = new KeyedLock()

  constructor(options: CopiesOptions) {
    this.#options = options
    this.directory = join(options.directory, 'copies')
  }

  folderOf(volumeId: string, epoch: number | 'staging' | 'mirror'): string {
    return join(this.directory, `${volumeId}.${epoch}`)
  }

  /** Runs `work` while no copy is renamed, so that a list of the copies can miss none. */
  withoutRenames<T>(work: () => Promise<T>): Promise<T> {
    return this.#renaming.run('all', work)
  }

  rename(from: string, to: string): Promise<void> {
    return this.withoutRenames(() => rename(from, to))
  }

  /** Returns whether the job has made its copy already, before a restart. */
  async isMade({ volumeId, epoch, jobId }: VolumeOrder): Promise<boolean> {
    return (await findMarker(this.folderOf(volumeId, epoch)))?.jobId === jobId
  }

  /** Returns the path of the staged files, if they have the form that the order asks for. */
  async findStaged({
    volumeId,
    wantsSnapshots,
    wantsBlockFile,
  }: VolumeOrder): Promise<string | undefined> {
    const { pools } = this.#options
    const folder = this.folderOf(volumeId, 'staging')
    if (((await this.#options.blocks.find(folder)) !== undefined) !== wantsBlockFile)
      return undefined
    const isInPool = await pools.attach(folder).catch(() => undefined)
    if (isInPool !== wantsSnapshots) return undefined
    return realpath(join(folder, '_data')).catch(ignoreMissing)
  }

  /** Replaces the staging folder with an empty one. Returns the path of its files. */
  async stageEmpty(
    { volumeId, name, wantsSnapshots, wantsBlockFile, sizeBytes }: VolumeOrder,
    contents: Contents = NO_CONTENTS,
  ): Promise<string> {
    const { host, pools, blocks } = this.#options
    const data = join(await this.#clearStaging(volumeId), '_data')
    if (wantsBlockFile)
      await blocks.format(
        await blocks.add(dirname(data), name),
        planFileSystem(sizeBytes, contents),
      )
    else if (!wantsSnapshots) await mkdir(data)
    else
      await pools.withNew(name, sizeBytes, async (pool) => {
        await runCommand(host, ['btrfs', 'subvolume', 'create', await link(data, pool)])
      })
    return realpath(data)
  }

  /** Makes the copy with the order's epoch from a snapshot. */
  async makeFrom(order: VolumeOrder, snapshot: Subvolume): Promise<void> {
    const path = await link(join(await this.#clearStaging(order.volumeId), '_data'), snapshot.pool)
    // A received snapshot that is made writable would corrupt later sends, so it stays as it is.
    await runCommand(this.#options.host, ['btrfs', 'subvolume', 'snapshot', snapshot.path, path])
    const record = (await findShownRecord(snapshot.pool.folder)) ?? newBlankRecord()
    const code = await readCode(snapshot.pool)
    await this.seal({ ...order, wantsSnapshots: true, code }, record)
  }

  /** Makes the copy with the order's epoch from a mirror. Both have the same file until one is used. */
  async share(order: VolumeOrder, file: BlockFile, record: VolumeRecord): Promise<void> {
    const staging = await this.#clearStaging(order.volumeId)
    await this.#options.blocks.add(staging, order.name, file)
    await writeRecord(staging, record)
    await this.assign(staging, order)
  }

  /**
   * Deletes the mirror that has the same file, because the file is about to change. Throws if that
   * mirror belongs to a later epoch than `epochMax`: a switch of sides has then given it the file.
   */
  async unshare(file: BlockFile, epochMax: number = Number.POSITIVE_INFINITY): Promise<void> {
    const { ino, nlink } = await stat(file.path)
    for (const entry of nlink > 1 ? await listEntries(this.directory) : []) {
      const folder = join(this.directory, entry)
      const other = entry.endsWith(MIRROR) ? await this.#options.blocks.find(folder) : undefined
      if (!other || (await stat(other.path).catch(ignoreMissing))?.ino !== ino) continue
      if (((await findMarker(folder))?.epoch ?? 0) > epochMax)
        throw refusal(`volume ${file.name} has moved to another node`, 'failed-precondition')
      await this.discard(folder)
    }
  }

  /** Makes the staging folder the copy with the order's epoch, for good. */
  async seal(order: VolumeOrder, record: VolumeRecord): Promise<void> {
    const staging = this.folderOf(order.volumeId, 'staging')
    const data = join(staging, '_data')
    // An empty folder needs no sync of the whole disk.
    const isBare = !order.wantsSnapshots && !order.wantsBlockFile && order.kind === 'claim'
    await (isBare ? syncFolders(data) : syncFileSystem(this.#options.host, `${data}/`))
    const labels = new Map(record.labels)
    if (order.copiedFrom.length > 0) labels.set(COPY_LABEL, order.copiedFrom.join())
    await writeRecord(staging, { ...record, labels })
    await this.assign(staging, order)
  }

  /** Makes a folder the copy with the order's epoch. */
  async assign(folder: string, order: VolumeOrder): Promise<void> {
    const to = this.folderOf(order.volumeId, order.epoch)
    if (order.sealedLabels.size > 0)
      await writeRecord(folder, {
        ...newBlankRecord(),
        labels: order.sealedLabels,
        awaitsLabels: false,
      })
    await renewMarker(folder, order)
    if (folder !== to) await this.#moveTo(folder, to)
    await syncFolders(this.#options.directory)
  }

  /** Moves a folder to the copies. Only a copy of this volume gets a name that orders can find. */
  async setAside(folder: string, volumeId: string): Promise<void> {
    const marker = await findMarker(folder)
    const volume = basename(folder)
    await this.#options.blocks.close(folder)
    const to =
      marker?.volumeId === volumeId
        ? this.folderOf(volumeId, marker.epoch)
        : join(this.directory, `${volume.slice(0, NAME_LENGTH_MAX)}${UNKNOWN}${Date.now()}`)
    // The name is a help, and a full disk must not keep the copy in place for it.
    if (marker?.name === '')
      await writeMarker(folder, { ...marker, name: volume }).catch(() => undefined)
    await this.#moveTo(folder, to)
    this.#options.log.info({ volume, folder: to }, 'set a copy of a volume aside')
  }

  /** Deletes a copy, if it exists. */
  discard(folder: string): Promise<void> {
    return this.#delete(folder, DISCARDED)
  }

  /** Deletes a volume's folder, and the snapshots that lead up to it. */
  remove(folder: string): Promise<void> {
    return this.#delete(folder, REMOVED)
  }

  /** Finishes the deletions that a crash or a failure has interrupted. */
  async sweep(): Promise<void> {
    for (const entry of await listEntries(this.directory))
      if (entry.startsWith(DISCARDED) || entry.startsWith(REMOVED))
        await this.#erase(join(this.directory, entry))
  }

  /**
   * Deletes the volume's partial snapshots and those of jobs that `listKept` does not name, and then
   * its empty pools. Returns the pools that remain and are mounted.
   */
  async pruneSnapshots(
    order: VolumeOrder,
    listKept: () => readonly string[] | 'all',
  ): Promise<readonly Pool[]> {
    const { host, pools } = this.#options
    const mounted = await pools.listMounted(order.name)
    const needed = await this.#listNeeded(order, mounted, listKept())
    const remaining: Pool[] = []
    for (const pool of await pools.list(order.name)) {
      const isSpare = (name: string): boolean => {
        const kept = listKept()
        const jobId = findSnapshotNamed(pool, name)?.jobId
        const isKept = jobId !== undefined && (kept === 'all' || kept.includes(jobId))
        return name.startsWith(`${order.volumeId}.`) && !isKept && !needed.includes(name)
      }
      if (mounted.some(({ folder }) => folder === pool.folder)) {
        await deleteSnapshots(host, pool, isSpare)
        if (!(await pools.removeIfEmpty(pool))) remaining.push(pool)
      } else if (!(await exists(pool.image ?? pool.root))) await pools.removeIfEmpty(pool)
    }
    return remaining
  }

  /**
   * Returns the names of the snapshots that promotions would take. The newest one stays too if it
   * is of a later epoch than the managers know, or if a `copy` job would otherwise leave none.
   */
  async #listNeeded(
    { volumeId, source, epoch }: VolumeOrder,
    mounted: readonly Pool[],
    kept: readonly string[] | 'all',
  ): Promise<readonly string[]> {
    if (kept === 'all') return []
    const all = await listSnapshots(mounted, volumeId)
    const knownEpoch = source?.epoch ?? epoch
    const isAhead = knownEpoch !== 0 && all.some((each) => each.epoch > knownEpoch)
    const isLast = source !== undefined && !all.some(({ jobId }) => kept.includes(jobId))
    const ids = isAhead || isLast ? [...kept, NEWEST_SNAPSHOT] : kept
    const chosen = await Promise.all(ids.map((id) => chooseSnapshot(this.#options.pools, all, id)))
    return chosen.flatMap((each) => each?.name ?? [])
  }

  #clearStaging(volumeId: string): Promise<string> {
    return this.clear(this.folderOf(volumeId, 'staging'))
  }

  /** Replaces a copy with an empty folder, and returns that. */
  async clear(folder: string): Promise<string> {
    await this.discard(folder)
    await mkdir(this.directory, { recursive: true, mode: 0o700 })
    await mkdir(folder)
    return folder
  }

  async #moveTo(from: string, to: string): Promise<void> {
    await mkdir(this.directory, { recursive: true, mode: 0o700 })
    // Managers that were restored from a backup can give out an epoch for the second time.
    if (await exists(to)) await this.rename(to, `${to}${UNKNOWN}${Date.now()}`)
    await this.rename(from, to)
    await syncFolders(...new Set([this.directory, dirname(from)]))
  }

  async #delete(folder: string, prefix: string): Promise<void> {
    if (!(await exists(folder))) return
    const doomed = join(this.directory, prefix + randomUUID())
    await this.#moveTo(folder, doomed)
    await this.#erase(doomed)
  }

  #erase(folder: string): Promise<void> {
    const { host, pools } = this.#options
    return this.#erasing.run(folder, async () => {
      const subvolume = await pools.findSubvolume(folder)
      if (subvolume !== undefined && !(await this.#eraseInPool(folder, subvolume))) return
      const file = await this.#options.blocks.find(folder)
      if (file !== undefined) await this.#options.blocks.erase(file)
      await eraseFolder(host, folder)
    })
  }

  /** Returns false if the pool cannot be mounted. It may hold other copies, so a sweep tries again. */
  async #eraseInPool(folder: string, { pool, path }: Subvolume): Promise<boolean> {
    const { host, pools } = this.#options
    try {
      await pools.mount(pool)
    } catch (error) {
      return isCode(error, 'not-found') && pools.removeIfEmpty(pool)
    }
    await deleteSubvolume(host, path)
    const marker = basename(folder).startsWith(REMOVED) ? await findMarker(folder) : undefined
    // A snapshot of a later epoch belongs to a standby on this node.
    if (marker !== undefined)
      await deleteSnapshots(
        host,
        pool,
        (name) =>
          name.startsWith(`${marker.volumeId}.`) &&
          (findSnapshotNamed(pool, name)?.epoch ?? 0) <= marker.epoch,
      )
    await pools.removeIfEmpty(pool)
    return true
  }
}

/**
 * Links `data` to a new place in the pool, and returns that place. The link comes before the
 * subvolume, so that a crash leaves no subvolume of which nothing knows.
 */
async function link(data: string, pool: Pool): Promise<string> {
  const path = join(pool.root, 'data', randomUUID())
  await symlink(relative(dirname(data), path), data)
  await syncFolders(dirname(data), dirname(dirname(data)))
  return path
}
