/**
 * Carries out `copy` and `promote` jobs. Between two volumes with snapshots, `btrfs send` brings the
 * changes since the newest snapshot that both nodes have. Otherwise rsync updates the staging
 * folder. `sender.ts` is the other side.
 */
import { mkdir, rename } from 'node:fs/promises'
import { dirname } from 'node:path'
import { formatDiskSize } from '../../../lib/amount.ts'
import { isEqual } from '../../../lib/equal.ts'
import { isCode, refusal } from '../../../lib/errors.ts'
import type { VolumeOffer } from '../../../proto/gen/volume-streams.ts'
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { JobOptions, JobResult } from '../../runtime/volume-data.ts'
import type { VolumeExchange } from '../../runtime/volume-sharing.ts'
import {
  type Commands,
  listEntries,
  readSpace,
  requireRoom,
  runCommand,
  syncFileSystem,
  syncFolders,
} from '../commands.ts'
import { findShownRecord, writeRecord } from '../volume-record.ts'
import type { Copies } from './copies.ts'
import { Download, toRecord, toWish } from './download.ts'
import { canReceive, exists, isOnBtrfs, type Pool, type Pools, topOf } from './pools.ts'
import {
  deleteSnapshots,
  findSnapshotNamed,
  getSnapshotPath,
  listSnapshots,
  type Snapshot,
} from './snapshots.ts'
import { chooseSnapshot, noteCode, settleSnapshot, writeNotes } from './standby-snapshots.ts'
import { btrfsReceiver, isRsyncDone, rsyncReceiver } from './transfer-programs.ts'

export type ReceiverOptions = {
  readonly host: Commands
  readonly directory: string
  readonly programs: Programs
  readonly pools: Pools
  readonly copies: Copies
}

const OFFERED_MAX = 32

export class Receiver {
  readonly #options: ReceiverOptions
  /** The pools in which the last copy found no room. The next one is a full copy to a new pool. */
  readonly #full = new Set<string>()

  constructor(options: ReceiverOptions) {
    this.#options = options
  }

  async copy(order: VolumeOrder, from: VolumeExchange, options: JobOptions): Promise<JobResult> {
    if (order.epoch !== 0 && (await this.#options.copies.isMade(order))) return {}
    return toWish(order).wantsSnapshot
      ? this.#copySnapshot(order, from, options)
      : this.#copyFiles(order, from, options)
  }

  async promote(order: VolumeOrder): Promise<JobResult> {
    const { copies, pools } = this.#options
    if (await copies.isMade(order)) return {}
    const snapshots = await listSnapshots(await pools.listMounted(order.name), order.volumeId)
    const snapshot = await chooseSnapshot(pools, snapshots, order.snapshot)
    if (snapshot === undefined)
      throw refusal(
        `the standby copy of volume ${order.name} is missing on this node: promote another standby, or run 'tsswarm volume restore ${order.name} --replace'`,
        'failed-precondition',
      )
    await copies.makeFrom(order, snapshot)
    return {}
  }

  async #copyFiles(
    order: VolumeOrder,
    from: VolumeExchange,
    options: JobOptions,
  ): Promise<JobResult> {
    const { host, programs, copies } = this.#options
    const isFinal = order.epoch !== 0
    const staged = await copies.findStaged(order)
    const wantsFileCount = !staged && order.wantsBlockFile
    const wish = { ...toWish(order), wantsTotal: !staged, wantsFileCount }
    await using download = new Download(from, wish, options)
    const offer = await download.readOffer()
    if (staged === undefined) await this.#requireRoom(order, offer)
    const contents = { bytes: offer.totalBytes, files: offer.totalFiles }
    const folder = staged ?? (await copies.stageEmpty(order, contents))
    // Files that an earlier pass has linked may be apart now. Writing in place would mix them up.
    if (isFinal && staged !== undefined)
      await runCommand(host, ['find', folder, '!', '-type', 'd', '-links', '+1', '-delete'], {
        writes: [folder],
      })
    await download.pipe(programs, {
      name: 'rsync',
      argv: rsyncReceiver(folder, isFinal),
      isDone: (exit) => isRsyncDone(exit, isFinal),
    })
    // What reaches the disk now does not have to be written while the task is stopped.
    await (isFinal ? copies.seal(order, toRecord(offer)) : syncFileSystem(host, folder))
    return { bytes: download.bytes, stampWallMs: offer.stampWallMs }
  }

  async #copySnapshot(
    order: VolumeOrder,
    from: VolumeExchange,
    options: JobOptions,
  ): Promise<JobResult> {
    const { host, pools, copies } = this.#options
    const { volumeId, name } = order
    const { round = 0 } = options
    // The order of a repeat is old, and the managers may count on a snapshot that it does not list.
    const remaining = await copies.pruneSnapshots(order, () =>
      round === 0 ? order.keepSnapshots : 'all',
    )
    const usable: Pool[] = []
    for (const pool of remaining)
      if (!this.#full.delete(pool.folder) && (await canReceive(pool))) usable.push(pool)
    const own = (await listSnapshots(usable, volumeId)).slice(0, OFFERED_MAX)
    const wish = { ...toWish(order), round, snapshots: own.map((snapshot) => snapshot.name) }
    await using download = new Download(from, wish, options)
    const offer = await download.readOffer()
    const sizeBytes = Math.max(order.sizeBytes, offer.capacityBytes)
    const receive = async (pool: Pool): Promise<Snapshot> => {
      await pools.grow(pool, sizeBytes)
      return this.#receive({ ...order, round }, pool, offer, download)
    }
    const known =
      own.find((snapshot) => snapshot.name === offer.parent)?.pool ??
      (await findRoomy(usable, offer.totalBytes))
    if (known === undefined) await this.#requireRoom(order, offer)
    const snapshot = await (known ? receive(known) : pools.withNew(name, sizeBytes, receive))
    await settleSnapshot(host, pools, snapshot)
    await copies.discard(copies.folderOf(volumeId, 'mirror'))
    if (order.epoch !== 0) await copies.makeFrom(order, snapshot)
    return { bytes: download.bytes, stampWallMs: offer.stampWallMs }
  }

  async #receive(
    { volumeId, jobId, round, restoreEpoch, code }: VolumeOrder & { readonly round: number },
    pool: Pool,
    offer: VolumeOffer,
    download: Download,
  ): Promise<Snapshot> {
    const { host, programs } = this.#options
    const snapshot = findSnapshotNamed(pool, offer.snapshot)
    if (snapshot?.volumeId !== volumeId || snapshot.jobId !== jobId)
      throw refusal(`the volume's home offers ${JSON.stringify(offer.snapshot)}, another snapshot`)
    // A job that runs again after a restart gets the snapshot of the same moment.
    if (await exists(snapshot.path)) return snapshot
    const partial = `${volumeId}.partial`
    const path = getSnapshotPath(pool, partial)
    try {
      await mkdir(dirname(path), { recursive: true, mode: 0o700 })
      const argv = btrfsReceiver(topOf(pool), dirname(path))
      await download.pipe(programs, { name: 'btrfs', argv, isDone: ({ code }) => code === 0 })
      if (!(await exists(path))) throw refusal("the volume's home has sent no snapshot")
      await writeNotes(path, offer.partners, { isRepeat: round !== 0, restoreEpoch })
      await noteCode(pool, code)
      // btrfs marks a snapshot as received before its data is on the disk.
      await syncFileSystem(host, pool.root)
    } catch (error) {
      if (isCode(error, 'resource-exhausted')) this.#full.add(pool.folder)
      await deleteSnapshots(host, pool, (name) => name === partial)
      throw error
    }
    await rename(dirname(path), dirname(snapshot.path))
    await syncFileSystem(host, pool.root)
    // A promoted standby gets the labels from here.
    const record = toRecord(offer)
    if (!isEqual(await findShownRecord(pool.folder), record)) {
      await writeRecord(pool.folder, record)
      await syncFolders(pool.folder)
    }
    return snapshot
  }

  async #requireRoom(
    order: VolumeOrder,
    { totalBytes, capacityBytes }: VolumeOffer,
  ): Promise<void> {
    const { directory } = this.#options
    const { name, sizeBytes, wantsSnapshots } = order
    if (!order.wantsBlockFile && (!wantsSnapshots || (await isOnBtrfs(directory))))
      return requireRoom(directory, totalBytes, name)
    // The copy of a loop file gets its size, and can hold data in its reserve too.
    if (capacityBytes === 0 && totalBytes > sizeBytes)
      throw refusal(
        `volume ${name} holds ${formatDiskSize(totalBytes)}, which is more than its size: raise it with 'tsswarm volume update ${name} --size SIZE'`,
        'resource-exhausted',
      )
  }
}

/** Returns a pool that holds only snapshots, and has ample room for a full copy beside them. */
async function findRoomy(pools: readonly Pool[], bytes: number): Promise<Pool | undefined> {
  for (const pool of pools) {
    const hasCopies = (await listEntries(`${pool.root}/data`)).length > 0
    if (!hasCopies && (await readSpace(pool.root)).freeBytes > 1.25 * bytes) return pool
  }
  return undefined
}
