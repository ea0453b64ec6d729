/**
 * The real `VolumeData` (docs/contributing/volume-data.md). It knows the homes that the managers
 * named, and hands each job to the part that carries it out.
 */

import { stat } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import { raceTimeout } from '../../../lib/io/timeout.ts'
import type { CheckpointReader } from '../../../proto/gen/checkpoints.ts'
import type {
  LookAtCopy,
  MergeIntoVolume,
  UploadToVolume,
} from '../../../proto/gen/container-streams.ts'
import type { VolumeSupport } from '../../../proto/gen/objects.ts'
import type { VolumeWish } from '../../../proto/gen/volume-streams.ts'
import type { MirrorOrder, VolumeHome, VolumeOrder } from '../../../proto/gen/volumes.ts'
import type { MergeReply } from '../../../rules/api/volume-merges.ts'
import { VOLUME_NAME } from '../../../rules/volume-options.ts'
import { hasCapability } from '../../runtime/sandbox.ts'
import type {
  FindingReporter,
  JobOptions,
  JobResult,
  LinkReporter,
  VolumeData,
} from '../../runtime/volume-data.ts'
import type {
  Release,
  ReleaseWish,
  StoredData,
  VolumeExchange,
  VolumePeers,
  VolumeSharing,
} from '../../runtime/volume-sharing.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import type { BlockFilesOptions } from '../blocks/block-files.ts'
import { BlockFiles } from '../blocks/block-files.ts'
import { BlockMount } from '../blocks/block-mount.ts'
import { dropBlockSnapshot } from '../blocks/block-snapshot.ts'
import { SyncWatch } from '../blocks/sync-watch.ts'
import type { HistoriesOptions } from '../checkpoints/histories.ts'
import { NodeCheckpoints } from '../checkpoints/node-checkpoints.ts'
import { measureDiskUse, readInodes, readSpace } from '../commands.ts'
import { listMountPoints } from '../mount-table.ts'
import { findShownRecord, isOfPreview, refuseSealed, removeSeal } from '../volume-record.ts'
import { BackupJobs, type BackupJobsOptions } from './backup-jobs.ts'
import { Copies, type CopiesOptions } from './copies.ts'
import { Databases } from './databases.ts'
import { Download, toWish } from './download.ts'
import { Filling } from './filling.ts'
import type { HomeLinksOptions } from './home-links.ts'
import { HomeLinks } from './home-links.ts'
import { Imports, type ImportsOptions } from './imports.ts'
import { Inventory } from './inventory.ts'
import { LiveCopies, refuseWriters } from './live-copies.ts'
import { Looks } from './looks.ts'
import { findMarker, ID } from './marker.ts'
import { Merges } from './merges.ts'
import { MirrorCopies } from './mirror-copies.ts'
import { shrinkCopies } from './old-copies.ts'
import { exists, readReserve } from './pools.ts'
import { Receiver } from './receiver.ts'
import { ROOM_CHECK_MS, whileRoomLasts } from './room.ts'
import { Sender, type SenderOptions } from './sender.ts'
import { getSnapshotPath } from './snapshots.ts'
import { listStoredData } from './stored-data.ts'
import { Support, type SupportOptions } from './support.ts'
import { WantedImages, type WantedImagesOptions } from './wanted-images.ts'

export type NodeVolumeDataOptions = Omit<
  CopiesOptions &
    SenderOptions &
    BackupJobsOptions &
    WantedImagesOptions &
    SupportOptions &
    BlockFilesOptions &
    HomeLinksOptions &
    HistoriesOptions &
    ImportsOptions,
  | 'copies'
  | 'live'
  | 'inventory'
  | 'databases'
  | 'filling'
  | 'syncs'
  | 'blocks'
  | 'links'
  | 'mirrors'
  | 'report'
  | 'reportFinding'
  | 'folderOfCopy'
  | 'checkpoints'
> & {
  /** Whether a mounted ext4 can grow. By default, the daemon's capabilities decide. */
  readonly growsMounted?: boolean
}

/** A copy is opened again when one of these changes. */
const OPENED_FOR = ['isClaimed', 'epoch', 'releasedSeal', 'code', 'requiresCode'] as const
const RELIEF_RETRY_MS = 5_000
const DESCRIBE_WAIT_MS = 5_000
const LAST_SYNC_MS = 30_000
/** A mounted ext4 grows only with this capability, which a host in a container may lack. */
const CAP_SYS_RESOURCE = 24n

export class NodeVolumeData implements VolumeData, VolumeSharing {
  readonly #options: NodeVolumeDataOptions
  readonly #copies: Copies
  readonly #live: LiveCopies
  readonly #sender: Sender
  readonly #receiver: Receiver
  readonly #backupJobs: BackupJobs
  readonly #imports: Imports
  readonly #merges: Merges
  readonly #images: WantedImages
  readonly #inventory: Inventory
  readonly #databases: Databases
  readonly #filling: Filling
  readonly #syncs: SyncWatch
  readonly #support: Support
  readonly #looks: Looks
  readonly #blocks: BlockFiles
  readonly #links: HomeLinks
  readonly #mirrors: MirrorCopies
  readonly #checkpoints: NodeCheckpoints
  /** The checks for room that are under way. One slow volume must not delay the others. */
  readonly #reliefs = new Map<string, Promise<void>>()
  /** A walk through a large volume takes long, and the keeper runs only a few commands at once. */
  readonly #walks = new KeyedLock()
  #reliefTimer: NodeJS.Timeout | undefined
  #homes: ReadonlyMap<string, VolumeHome> = new Map()
  #peers: VolumePeers | undefined
  #report: LinkReporter | undefined
  #reportFinding: FindingReporter | undefined

  constructor(given: NodeVolumeDataOptions) {
    const report: LinkReporter = (linkId, fault) => this.#report?.(linkId, fault)
    const reportFinding: FindingReporter = (id, finding) => this.#reportFinding?.(id, finding)
    const blocks = new BlockFiles(given)
    const copies = new Copies({ ...given, blocks })
    const folderOfCopy = ({ id, epoch }: VolumeHome): string => copies.folderOf(id, epoch)
    const checkpoints = new NodeCheckpoints({
      ...given,
      blocks,
      reportFinding,
      verifyMirror: (id, image, job) => this.#mirrors.scrubs.verify(id, image, job),
      openFile: (order) => this.#openFile(order),
      refuseWriters: (name) => refuseWriters(given.store, name),
      connect: (order, wish, signal) => this.#connect(order, wish, signal),
    })
    const links = new HomeLinks({ ...given, blocks, report, folderOfCopy, checkpoints })
    const options = { ...given, blocks, links, report, reportFinding, checkpoints }
    this.#checkpoints = checkpoints
    const inventory = new Inventory({ ...options, copies })
    const findHome = (id: string): VolumeHome | undefined => this.#homes.get(id)
    const live = new LiveCopies({ ...options, copies, inventory, findHome })
    const reportChange = (): void => void options.store.reportChange()
    const databases = new Databases(reportChange)
    const filling = new Filling((name) => options.store.folderOf(name), reportChange)
    this.#filling = filling
    this.#inventory = inventory
    this.#databases = databases
    this.#syncs = new SyncWatch({ ...options, onChange: reportChange })
    this.#support = new Support({ ...options, inventory, databases, filling, syncs: this.#syncs })
    this.#looks = new Looks({ ...options, inventory })
    this.#options = options
    this.#copies = copies
    this.#live = live
    this.#blocks = blocks
    this.#links = links
    this.#mirrors = new MirrorCopies({
      ...options,
      copies,
      reach: (source) => this.#peers?.reach(source),
    })
    this.#sender = new Sender({ ...options, live, inventory, mirrors: this.#mirrors })
    this.#receiver = new Receiver({ ...options, copies })
    this.#backupJobs = new BackupJobs({ ...options, copies, live })
    this.#imports = new Imports({ ...options, copies })
    this.#merges = new Merges({ ...options, live })
    this.#images = new WantedImages(options)
  }

  connect(peers: VolumePeers): void {
    this.#peers = peers
  }

  serve(nodeId: string): VolumeExchange {
    return (messages, signal) => this.#sender.serve(nodeId, messages, signal)
  }

  look(wanted: LookAtCopy, signal: AbortSignal): AsyncIterable<Uint8Array> {
    checkNames(wanted.name, [])
    return this.#looks.look(wanted, signal)
  }

  upload(wanted: UploadToVolume, archive: AsyncIterable<Uint8Array>): Promise<void> {
    return this.#imports.upload(wanted, archive)
  }

  merge(wanted: MergeIntoVolume, archive: AsyncIterable<Uint8Array>): Promise<MergeReply> {
    checkNames(wanted.name, [])
    return this.#merges.merge(wanted, archive)
  }

  describe(): Promise<VolumeSupport> {
    return this.#support.describe()
  }

  /** Says that a container starts with the volume, or that another copy has taken its place. */
  expectChange(name: string): void {
    this.#databases.expectChange(name)
  }

  /** Mounts the file system of a volume's folder, if it has one of its own. */
  async attach(folder: string): Promise<void> {
    if (!(await this.#options.pools.attach(folder))) await this.#live.attachBlockFile(folder)
  }

  watchLinks(report: LinkReporter): void {
    this.#report = report
  }

  watchFindings(report: FindingReporter): void {
    this.#reportFinding = report
  }

  async shutDown(): Promise<void> {
    const { store } = this.#options
    const blocks = this.#blocks
    const names = await blocks.listNames()
    await this.#links.close()
    await raceTimeout(
      Promise.allSettled(names.map((name) => blocks.close(store.folderOf(name)))),
      LAST_SYNC_MS,
    )
    // A write that still waits for its mirror would keep the host from going down.
    for (const name of names)
      for (const file of await blocks.list(name))
        await blocks.withMount(file, (mount) => mount.cut())
  }

  setHomes(
    homes: readonly VolumeHome[],
    mirrors: readonly MirrorOrder[] = [],
    readers: readonly CheckpointReader[] = [],
  ): void {
    this.#checkpoints.setReaders(readers)
    this.#links.setHomes(homes)
    this.#filling.setHomes(homes)
    this.#backupJobs.snapshots.setHomes(homes)
    this.#syncs.wake()
    this.#mirrors.setOrders(mirrors)
    for (const mirror of mirrors)
      for (const image of mirror.images) this.#images.provideLater(image, mirror)
    const before = this.#homes
    this.#homes = new Map(homes.map((home) => [home.id, home]))
    this.#sender.setHomes(homes)
    if (homes.some(({ keepSnapshots }) => keepSnapshots.length > 0))
      this.#reliefTimer ??= setInterval(() => this.#checkRoom(), ROOM_CHECK_MS).unref()
    for (const home of homes) {
      const known = before.get(home.id)
      const released = known?.keepSnapshots.filter((id) => !home.keepSnapshots.includes(id)) ?? []
      // During the last pass of a move, a deletion would make the tasks wait longer.
      if (released.length > 0 && home.isOpen)
        this.#sender
          .release(home, released)
          .catch((error: unknown) =>
            this.#options.log.warn({ volume: home.name, error }, 'could not delete a snapshot'),
          )
      if (home.isClaimed && OPENED_FOR.some((field) => known?.[field] !== home[field]))
        this.open(home).catch((error: unknown) =>
          this.#options.log.warn({ volume: home.name, error }, 'could not open a volume'),
        )
    }
  }

  async open(home: VolumeHome): Promise<void> {
    checkNames(home.name, [home.id])
    await this.#live.open(home)
    await this.#live.noteUse(home)
    if (home.releasedSeal !== '')
      await this.#options.store.withLock(home.name, ({ folder }) =>
        removeSeal(folder, home.releasedSeal),
      )
  }

  async run(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    checkNames(order.name, [
      order.volumeId,
      order.jobId,
      order.checkpointVolumeId || order.volumeId,
    ])
    try {
      return await this.#run(order, options)
    } finally {
      await this.#reportCopies(order)
    }
  }

  async #run(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    switch (order.kind) {
      case 'claim':
        return this.#live.claim(order)
      case 'open':
        await this.#live.open({ id: order.volumeId, name: order.name, epoch: order.epoch })
        return {}
      case 'measure':
        return this.#withStamp(order, () => this.#measure(order))
      case 'tidy':
        return this.#tidy(order, options)
      case 'copy':
        return this.#copy(order, options)
      case 'promote':
        return order.linkId !== '' || (await this.#mirrors.isWhole(order.volumeId))
          ? this.#mirrors.promote(order)
          : this.#receiver.promote(order)
      case 'backup':
        return this.#withStamp(order, () => this.#backUp(order, options))
      case 'restore':
        return this.#backupJobs.restore(order, options)
      case 'import':
        return this.#imports.run(order, options)
      case 'probe':
        return this.#backupJobs.probe(order, options)
      case 'check':
        return this.#backupJobs.check(order, options)
      case 'prune':
        return this.#backupJobs.prune(order, options)
      case 'checkpoint': {
        const checkpoints = await this.#checkpoints.run(order, options)
        await this.#backupJobs.snapshots.followCheckpoint(order)
        return { checkpoints }
      }
      default:
        return order.kind satisfies never
    }
  }

  /** Compares the mirrors that are due with their homes now, as a timer does regularly. */
  scrub(): Promise<void> {
    return this.#mirrors.scrubs.run()
  }

  /** Makes room now in the volumes that snapshots are about to fill, as a timer does regularly. */
  async relieve(): Promise<void> {
    await Promise.all(this.#reliefs.values())
    this.#checkRoom()
    await Promise.all(this.#reliefs.values())
  }

  /**
   * Refuses a volume whose home is another node, because its user would get no data or old data. A
   * volume of the node's own that has the same name stays usable.
   */
  async requireLocal(name: string): Promise<void> {
    const folder = this.#options.store.folderOf(name)
    if ([...this.#homes.values()].some((home) => home.name === name)) return
    const isThere = await exists(folder)
    if (isThere && (await findMarker(folder)) === undefined) return
    let home: string | undefined
    try {
      home = await this.#peers?.findHome(name)
    } catch {
      if (!isThere && (await this.#inventory.list(name)).some(({ copy }) => copy.name === name))
        home = 'another node, and no manager can say which'
    }
    if (!home) return
    throw refusal(
      `volume ${name} has its home on ${home}: use it there, bring it here with 'tsswarm volume move ${name} NODE', or choose another name`,
      'already-exists',
    )
  }

  /** Deletes a volume that has or had its home here, if the managers allow it. */
  async beforeRemove(name: string, folder: string, wish: ReleaseWish): Promise<Release> {
    const isHome = [...this.#homes.values()].some((home) => home.name === name)
    const isKnown = isHome || (await findMarker(folder)) !== undefined
    const release = isKnown ? await this.#peers?.release(name, wish) : undefined
    if (release !== undefined) return release
    // A look at the files of a share could hang.
    if ((await listMountPoints(folder)).length > 0) return undefined
    if ((await this.#options.pools.findSubvolume(folder)) ?? (await this.#blocks.find(folder)))
      await this.#copies.remove(folder)
    return undefined
  }

  listStored(): Promise<readonly StoredData[]> {
    return listStoredData({ ...this.#options, blocks: this.#blocks, inventory: this.#inventory })
  }

  async listWarnings(): Promise<readonly string[]> {
    return [...(await this.#inventory.listWarnings()), ...(await this.#blocks.listWarnings())]
  }

  /** Finishes the deletions and the looks that the last daemon began. */
  async clean(): Promise<void> {
    await this.#looks.clean().catch((error: unknown) => {
      this.#options.log.warn({ error }, 'could not unmount a copy of a volume')
    })
    await this.#checkpoints.clean().catch((error: unknown) => {
      this.#options.log.warn({ error }, 'could not clean up after a checkpoint')
    })
    await this.#copies.sweep().catch((error: unknown) => {
      this.#options.log.warn({ error }, 'could not delete a copy of a volume')
    })
  }

  async close(): Promise<void> {
    clearInterval(this.#reliefTimer)
    this.#sender.setHomes([])
    this.#backupJobs.snapshots.setHomes([])
    this.#images.close()
    this.#mirrors.close()
    this.#checkpoints.close()
    this.#databases.close()
    this.#filling.close()
    this.#syncs.close()
    await this.#links.close()
  }

  async #reportCopies(order: VolumeOrder): Promise<void> {
    const { kind, volumeId, epoch, source, restoreEpoch, code } = order
    const isListed = this.#support.copies
      .filter((copy) => copy.kind === 'standby' && copy.volumeId === volumeId)
      .filter((copy) => code === '' || copy.code === code)
      .some((copy) => copy.epoch === source?.epoch && copy.restoreEpoch === restoreEpoch)
    if (kind === 'measure' || kind === 'checkpoint' || (kind === 'copy' && epoch === 0 && isListed))
      return
    const reporting = this.#options.store.reportChange()
    // In an older list, the managers would find a deleted or adopted copy again, or miss a database.
    if (kind === 'tidy' || kind === 'claim' || kind === 'open')
      await raceTimeout(reporting, DESCRIBE_WAIT_MS)
  }

  async #withStamp(
    { volumeId: id, name, epoch }: VolumeOrder,
    job: () => Promise<JobResult>,
  ): Promise<JobResult> {
    const stampWallMs = await this.#live.stamp({ id, name, epoch })
    return { ...(await job()), stampWallMs }
  }

  async #copy(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    const { source, volumeId } = order
    if (source === undefined) throw refusal('the order to copy names no source')
    // A volume gets snapshots through a move to its own home.
    const isOwn = this.#homes.get(volumeId)?.epoch === source.epoch
    const from = isOwn ? this.serve(source.nodeId) : this.#peers?.reach(source)
    if (from === undefined) throw refusal('this node is in no swarm', 'failed-precondition')
    await this.#images.provide(order, options.signal)
    if (order.linkId === '') return this.#receiver.copy(order, from, options)
    if (order.linkId !== order.jobId) return this.#mirrors.switchSides(order, from, options)
    const result = await this.#mirrors.catchUp(order, from, options)
    // The copy that was kept of the former mirror has shared its file until now.
    await this.#shrink(order, (epoch) => epoch < source.epoch, options)
    return result
  }

  #shrink(
    order: VolumeOrder,
    isOld: (epoch: number) => boolean,
    { signal }: JobOptions,
  ): Promise<void> {
    const options = { ...this.#options, blocks: this.#blocks, copies: this.#copies }
    return shrinkCopies(options, order, isOld, signal)
  }

  async #openFile({ volumeId: id, name, epoch }: VolumeOrder): Promise<BlockFile> {
    await using live = await this.#live.read({ id, name, epoch })
    if (live.blockFile === undefined) throw refusal(`volume ${name} has no block file`)
    return live.blockFile
  }

  #connect(order: VolumeOrder, wish: Partial<VolumeWish>, signal: AbortSignal): Download {
    const from = order.source && this.#peers?.reach(order.source)
    if (from === undefined) throw refusal('this node is in no swarm', 'failed-precondition')
    return new Download(
      from,
      { ...toWish(order), ...wish },
      { signal, onProgress: () => undefined },
    )
  }

  async #backUp(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    const { host, pools, store } = this.#options
    refuseSealed(order.name, await findShownRecord(store.folderOf(order.name)))
    const pool = (await pools.findSubvolume(store.folderOf(order.name)))?.pool
    if (pool === undefined) return this.#backupJobs.backUp(order, options)
    const path = getSnapshotPath(pool, `${order.volumeId}.backup`)
    return whileRoomLasts(host, { pool, path }, (full) =>
      this.#backupJobs.backUp(order, {
        ...options,
        signal: AbortSignal.any([options.signal, full]),
      }),
    )
  }

  async #measure(order: VolumeOrder): Promise<JobResult> {
    const { volumeId: id, name, epoch, sizeBytes } = order
    const { host, pools } = this.#options
    await using live = await this.#live.read({ id, name, epoch })
    if (live.blockFile !== undefined) return await this.#measureFile(live.blockFile, order)
    const pool = live.subvolume?.pool
    // A copy or a backup that was interrupted leaves a snapshot, which holds on to deleted data.
    if (pool !== undefined) await this.#pruneSnapshots(order)
    if (pool?.image === undefined)
      return { usedBytes: await this.#walks.run('all', () => measureDiskUse(host, live.data)) }
    await pools.grow(pool, sizeBytes)
    const { freeBytes, totalBytes } = await readSpace(pool.root)
    return {
      usedBytes: totalBytes - freeBytes,
      capacityBytes: totalBytes - (await readReserve(pool)),
    }
  }

  async #measureFile(file: BlockFile, { volumeId, sizeBytes }: VolumeOrder): Promise<JobResult> {
    const { host } = this.#options
    // A backup that was interrupted leaves its snapshot.
    await dropBlockSnapshot(host, file, new BlockMount(host, file).front)
    const isSizeFixed = !(this.#options.growsMounted ?? hasCapability(CAP_SYS_RESOURCE))
    if (!isSizeFixed && (await stat(file.path)).size < sizeBytes)
      await this.#checkpoints.interrupt(volumeId)
    if (!isSizeFixed) await this.#links.grow(file, sizeBytes)
    const size = isSizeFixed
      ? await new BlockMount(host, file).readCapacity()
      : (await stat(file.path)).size
    return {
      usedBytes: size - (await readSpace(file.root)).freeBytes,
      capacityBytes: size,
      isSizeFixed,
      ...(await readInodes(file.root)),
    }
  }

  async #tidy(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    const { volumeId } = order
    const copies = this.#copies
    // The homes can be newer than the order.
    const isWanted = (epoch: number): boolean =>
      epoch === order.epoch || epoch === this.#homes.get(volumeId)?.epoch
    // At the home, a newer copy means that the managers have gone back in time. `open` reports it.
    const isNewer = (epoch: number): boolean => order.epoch !== 0 && epoch > order.epoch
    if (order.previewId !== '') await this.#erase(order)
    // Keys come first, because the live copy could get one of them when it is set aside.
    for (const key of order.discardKeys) {
      const found = await this.#inventory.find(order.name, key)
      if (found === undefined || found.copy.kind === 'live') continue
      const { kind, volumeId: id, epoch } = found.copy
      if (kind === 'standby' || id !== volumeId || !isWanted(epoch))
        await this.#inventory.discard(found, volumeId)
    }
    await this.#live.retire(order, (epoch) => isWanted(epoch) || isNewer(epoch))
    for (const epoch of order.discardEpochs)
      if (!isWanted(epoch)) await copies.discard(copies.folderOf(volumeId, epoch))
    await copies.discard(copies.folderOf(volumeId, 'staging'))
    await this.#mirrors.tidy(order)
    await copies.sweep()
    await this.#pruneSnapshots(order)
    await this.#shrink(order, (epoch) => !isWanted(epoch) && !isNewer(epoch), options)
    return {}
  }

  async #erase({ name, volumeId, epoch, previewId }: VolumeOrder): Promise<void> {
    const { store } = this.#options
    const isMeant = async (folder: string): Promise<boolean> =>
      ((await findMarker(folder))?.volumeId ?? volumeId) === volumeId &&
      (await isOfPreview(folder, previewId))
    if (await isMeant(store.folderOf(name))) await store.remove(name, { isMeant })
    // A preview can end before its new copy is in place.
    const made = this.#copies.folderOf(volumeId, epoch)
    if (await isMeant(made)) await this.#copies.discard(made)
  }

  async #pruneSnapshots(order: VolumeOrder): Promise<void> {
    // A reader may have come since the order was given.
    await this.#copies.pruneSnapshots(order, () => [
      ...order.keepSnapshots,
      ...(this.#homes.get(order.volumeId)?.keepSnapshots ?? []),
    ])
  }

  #checkRoom(): void {
    for (const home of this.#homes.values()) {
      if (home.keepSnapshots.length === 0 || this.#reliefs.has(home.id)) continue
      const relief = this.#sender.relieve(home).catch(async (error: unknown) => {
        this.#options.log.warn({ volume: home.name, error }, 'could not make room in a volume')
        await delay(RELIEF_RETRY_MS, undefined, { ref: false })
      })
      this.#reliefs.set(
        home.id,
        relief.finally(() => this.#reliefs.delete(home.id)),
      )
    }
  }
}

/** Names and ids become parts of paths. */
function checkNames(name: string, ids: readonly string[]): void {
  const wrong = VOLUME_NAME.test(name) ? ids.find((id) => !ID.test(id)) : name
  if (wrong !== undefined) throw refusal(`${JSON.stringify(wrong)} is no valid name or id`)
}
