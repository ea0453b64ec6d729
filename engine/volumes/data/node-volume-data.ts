/**
 * The real `VolumeData` (docs/contributing/volume-data.md). It knows the homes that the managers
 * named, and hands each job to the part that carries it out.
 */
import { refusal } from '../../../lib/errors.ts'
import { CoalescedRuns } from '../../../lib/io/coalesced-runs.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import type { VolumeHome, VolumeOrder } from '../../../proto/gen/volumes.ts'
import { VOLUME_NAME } from '../../../rules/volume-options.ts'
import type { JobOptions, JobResult, VolumeData } from '../../runtime/volume-data.ts'
import type { VolumeExchange, VolumePeers, VolumeSharing } from '../../runtime/volume-sharing.ts'
import { listMountPoints } from '../mount-table.ts'
import { BackupJobs, type BackupJobsOptions } from './backup-jobs.ts'
import { measureDiskUse, readSpace } from './commands.ts'
import { Copies, type CopiesOptions } from './copies.ts'
import { LiveCopies } from './live-copies.ts'
import { findMarker, ID } from './marker.ts'
import { Receiver } from './receiver.ts'
import { Sender, type SenderOptions } from './sender.ts'
import { WantedImages, type WantedImagesOptions } from './wanted-images.ts'

export type NodeVolumeDataOptions = Omit<
  CopiesOptions & SenderOptions & BackupJobsOptions & WantedImagesOptions,
  'copies' | 'live'
>

const RELIEF_MS = 5_000

export class NodeVolumeData implements VolumeData, VolumeSharing {
  readonly #options: NodeVolumeDataOptions
  readonly #copies: Copies
  readonly #live: LiveCopies
  readonly #sender: Sender
  readonly #receiver: Receiver
  readonly #backupJobs: BackupJobs
  readonly #images: WantedImages
  readonly #relief = new CoalescedRuns(() => this.#relieveAll())
  /** A walk through a large volume takes long, and the keeper runs only a few commands at once. */
  readonly #walks = new KeyedLock()
  #reliefTimer: NodeJS.Timeout | undefined
  #homes: ReadonlyMap<string, VolumeHome> = new Map()
  #peers: VolumePeers | undefined

  constructor(options: NodeVolumeDataOptions) {
    const copies = new Copies(options)
    const live = new LiveCopies({ ...options, copies })
    this.#options = options
    this.#copies = copies
    this.#live = live
    this.#sender = new Sender({ ...options, live })
    this.#receiver = new Receiver({ ...options, copies })
    this.#backupJobs = new BackupJobs({ ...options, copies, live })
    this.#images = new WantedImages(options)
  }

  connect(peers: VolumePeers): void {
    this.#peers = peers
  }

  serve(nodeId: string): VolumeExchange {
    return (messages, signal) => this.#sender.serve(nodeId, messages, signal)
  }

  setHomes(homes: readonly VolumeHome[]): void {
    const before = this.#homes
    this.#homes = new Map(homes.map((home) => [home.id, home]))
    this.#sender.setHomes(homes)
    if (homes.some(({ keepSnapshots }) => keepSnapshots.length > 0))
      this.#reliefTimer ??= setInterval(() => void this.relieve(), RELIEF_MS).unref()
    for (const home of homes) {
      const known = before.get(home.id)
      if (home.isClaimed && (known?.epoch !== home.epoch || !known.isClaimed))
        this.open(home).catch((error: unknown) =>
          this.#options.log.warn({ volume: home.name, error }, 'could not open a volume'),
        )
    }
  }

  async open(home: VolumeHome): Promise<void> {
    checkNames(home.name, [home.id])
    await this.#live.open(home)
  }

  async run(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    checkNames(order.name, [order.volumeId, order.jobId])
    switch (order.kind) {
      case 'claim':
        return { hasSnapshots: await this.#live.claim(order) }
      case 'open':
        await this.#live.open({ id: order.volumeId, name: order.name, epoch: order.epoch })
        return {}
      case 'measure':
        return this.#measure(order)
      case 'tidy':
        return this.#tidy(order)
      case 'copy':
        return this.#copy(order, options)
      case 'promote':
        return this.#receiver.promote(order)
      case 'backup':
        return this.#backupJobs.backUp(order, options)
      case 'restore':
        return this.#backupJobs.restore(order, options)
      default:
        return order.kind satisfies never
    }
  }

  /** Makes room in the volumes that snapshots are about to fill. A timer calls this regularly. */
  relieve(): Promise<void> {
    return this.#relief.request()
  }

  /** Deletes a volume that has or had its home here, if the managers allow it. */
  async beforeRemove(name: string, folder: string): Promise<void> {
    const isHome = [...this.#homes.values()].some((home) => home.name === name)
    if (isHome || (await findMarker(folder)) !== undefined) await this.#peers?.release(name)
    // A look at the files of a share could hang.
    if ((await listMountPoints(folder)).length > 0) return
    if ((await this.#options.pools.findSubvolume(folder)) !== undefined)
      await this.#copies.remove(folder)
  }

  async listWarnings(): Promise<readonly string[]> {
    return (await this.#copies.listUnknown()).map(
      (folder) =>
        `${folder} holds files that were in the way of a volume, and no task uses them: save what you need from its folder _data, and then delete it`,
    )
  }

  /** Finishes the deletions that the last daemon began. */
  async clean(): Promise<void> {
    await this.#copies.sweep().catch((error: unknown) => {
      this.#options.log.warn({ error }, 'could not delete a copy of a volume')
    })
  }

  close(): void {
    clearInterval(this.#reliefTimer)
    this.#sender.setHomes([])
    this.#images.close()
  }

  async #copy(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    const { source, volumeId } = order
    if (source === undefined) throw refusal('the order to copy names no source')
    // A volume gets snapshots through a move to its own home.
    const isOwn = this.#homes.get(volumeId)?.epoch === source.epoch
    const from = isOwn ? this.serve(source.nodeId) : this.#peers?.reach(source)
    if (from === undefined) throw refusal('this node is in no swarm', 'failed-precondition')
    await this.#images.provide(order, options.signal)
    return this.#receiver.copy(order, from, options)
  }

  async #measure(order: VolumeOrder): Promise<JobResult> {
    const { volumeId: id, name, epoch, sizeBytes } = order
    const { host, pools } = this.#options
    await using live = await this.#live.read({ id, name, epoch })
    const pool = live.subvolume?.pool
    // A copy or a backup that was interrupted leaves a snapshot, which holds on to deleted data.
    if (pool !== undefined) await this.#pruneSnapshots(order)
    if (pool?.image === undefined)
      return { usedBytes: await this.#walks.run('all', () => measureDiskUse(host, live.data)) }
    await pools.grow(pool, sizeBytes)
    const { freeBytes, totalBytes } = await readSpace(pool.root)
    return { usedBytes: totalBytes - freeBytes, capacityBytes: totalBytes }
  }

  async #tidy(order: VolumeOrder): Promise<JobResult> {
    const { volumeId } = order
    const copies = this.#copies
    // The homes can be newer than the order.
    const isWanted = (epoch: number): boolean =>
      epoch === order.epoch || epoch === this.#homes.get(volumeId)?.epoch
    // At the home, a newer copy means that the managers have gone back in time. `open` reports it.
    const isNewer = (epoch: number): boolean => order.epoch !== 0 && epoch > order.epoch
    await this.#live.retire(order, (epoch) => isWanted(epoch) || isNewer(epoch))
    for (const epoch of order.discardEpochs)
      if (!isWanted(epoch)) await copies.discard(copies.folderOf(volumeId, epoch))
    await copies.discard(copies.folderOf(volumeId, 'staging'))
    await copies.sweep()
    await this.#pruneSnapshots(order)
    return {}
  }

  async #pruneSnapshots(order: VolumeOrder): Promise<void> {
    // A reader may have come since the order was given.
    await this.#copies.pruneSnapshots(order, () => [
      ...order.keepSnapshots,
      ...(this.#homes.get(order.volumeId)?.keepSnapshots ?? []),
    ])
  }

  async #relieveAll(): Promise<void> {
    for (const home of this.#homes.values())
      if (home.keepSnapshots.length > 0)
        await this.#sender.relieve(home).catch((error: unknown) => {
          this.#options.log.warn({ volume: home.name, error }, 'could not make room in a volume')
        })
  }
}

/** Names and ids become parts of paths. */
function checkNames(name: string, ids: readonly string[]): void {
  const wrong = VOLUME_NAME.test(name) ? ids.find((id) => !ID.test(id)) : name
  if (wrong !== undefined) throw refusal(`${JSON.stringify(wrong)} is no valid name or id`)
}
