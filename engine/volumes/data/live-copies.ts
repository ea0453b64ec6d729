/**
 * Decides which copy is the node's volume of a name, the live copy. A switch is two renames under
 * the volume's lock. After a crash between them, the next call finds the copy and finishes.
 */
import { mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { isCode, messageOf, SwarmError } from '../../../lib/errors.ts'
import type { VolumeHome, VolumeOrder } from '../../../proto/gen/volumes.ts'
import type { JobResult } from '../../runtime/volume-data.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import type { BlockFiles } from '../blocks/block-files.ts'
import { syncFolders } from '../commands.ts'
import { newBlankRecord } from '../volume-record.ts'
import type { LockedVolume, VolumeStore } from '../volume-store.ts'
import type { Copies } from './copies.ts'
import type { HomeLinks } from './home-links.ts'
import type { Inventory } from './inventory.ts'
import { findMarker, type Marker, renewMarker, writeMarker } from './marker.ts'
import { reserveCopy } from './old-copies.ts'
import { exists, type Pools, type Subvolume } from './pools.ts'

export type LiveCopiesOptions = {
  readonly inventory: Inventory
  readonly store: VolumeStore
  readonly copies: Copies
  readonly pools: Pools
  readonly blocks: BlockFiles
  readonly links: HomeLinks
  readonly findHome: (id: string) => VolumeHome | undefined
}

export type CopyName = Pick<VolumeHome, 'id' | 'name' | 'epoch'>

export type LiveCopy = {
  readonly folder: string
  /** The path of the files. It is no symbolic link. */
  readonly data: string
  readonly subvolume: Subvolume | undefined
  readonly blockFile: BlockFile | undefined
}

export class LiveCopies {
  readonly #options: LiveCopiesOptions

  constructor(options: LiveCopiesOptions) {
    this.#options = options
  }

  /**
   * Puts the copy in place. Throws a retriable SwarmError if that is not possible. `isBehind` may
   * find that the copy was set back, although the managers do not know that.
   */
  async open(wanted: CopyName, isBehind?: (marker: Marker) => boolean): Promise<void> {
    await this.#options.store
      .withLock(wanted.name, async (volume) => {
        const present = await findMarker(volume.folder)
        if (present?.volumeId === wanted.id && present.epoch > wanted.epoch)
          throw new SwarmError(
            'failed-precondition',
            `this node has a newer copy of volume ${wanted.name} than the managers know: to use it, run 'tsswarm volume adopt ${wanted.name} NODE' with this node`,
          )
        await this.#putInPlace(volume, wanted)
        await this.#requireFiles(volume, wanted.name)
        await this.#refuseSetBack(volume, wanted, isBehind)
      })
      .catch((cause: unknown) => {
        throw new SwarmError('unavailable', messageOf(cause), { cause, retriable: true })
      })
  }

  /** Mounts the block file of a volume's folder, if it has one. */
  async attachBlockFile(folder: string): Promise<void> {
    const { blocks, copies, links } = this.#options
    const file = await blocks.find(folder)
    if (file === undefined) return
    if (!(await exists(file.path))) throw newMissing(file.name, `${file.path} is gone`)
    await links.attach(file, async () => {
      const { volumeId = '', epoch = 0 } = (await findMarker(folder)) ?? {}
      const isHome = (this.#options.findHome(volumeId)?.epoch ?? 0) >= epoch
      await copies.unshare(file, isHome ? undefined : epoch)
    })
  }

  /** Opens the copy, and keeps its files mounted while `work` runs. */
  async read(wanted: CopyName): Promise<LiveCopy & AsyncDisposable> {
    const { store, pools } = this.#options
    await this.open(wanted)
    const folder = store.folderOf(wanted.name)
    const subvolume = await pools.findSubvolume(folder)
    const blockFile = await this.#options.blocks.find(folder)
    const release = await store.hold(wanted.name)
    const data = subvolume?.path ?? blockFile?.data ?? join(folder, '_data')
    return { folder, data, subvolume, blockFile, [Symbol.asyncDispose]: release }
  }

  /**
   * Opens the copy, and writes the time into it. Returns the `VolumeStamp` that is on the disk. A
   * full disk keeps the old one, because the volume must still be backed up and moved away.
   */
  async stamp(wanted: CopyName, snapshotWallMs = 0): Promise<number> {
    await this.open(wanted)
    return this.#options.store.withLock(wanted.name, async ({ folder }) => {
      const marker = await findMarker(folder)
      if (marker?.volumeId !== wanted.id || marker.epoch !== wanted.epoch) return 0
      const stampWallMs = Math.max(marker.stampWallMs + 1, Date.now())
      const sentWallMs = Math.max(marker.sentWallMs, snapshotWallMs)
      return writeMarker(folder, { ...marker, stampWallMs, sentWallMs }).then(
        () => stampWallMs,
        () => marker.stampWallMs,
      )
    })
  }

  /**
   * Notes in the open copy which code uses it, and under which restore of the swarm. A full disk must
   * not keep tasks away. Throws a retriable SwarmError if the copy belongs to other code.
   */
  async noteUse(home: VolumeHome): Promise<void> {
    const { store } = this.#options
    await store.withLock(home.name, async ({ folder }) => {
      const marker = await findMarker(folder)
      if (marker?.volumeId !== home.id) return
      const code = home.code || marker.code
      // The managers may not have the node's list yet.
      if (home.requiresCode && marker.code !== '' && marker.code !== code)
        throw new SwarmError(
          'unavailable',
          `volume ${home.name} was last used by another version of its stack than the restored one: see 'tsswarm volume status ${home.name}'`,
          { retriable: true },
        )
      const given = home.restoreEpoch < home.epoch ? 0 : home.restoreEpoch
      const restoreEpoch = Math.max(marker.restoreEpoch, given)
      if (restoreEpoch === marker.restoreEpoch && code === marker.code) return
      await writeMarker(folder, { ...marker, restoreEpoch, code }).catch(() => undefined)
      void store.reportChange()
    })
  }

  /** Carries out a `claim` job. Returns the form of the copy. */
  claim(order: VolumeOrder): Promise<JobResult> {
    const { inventory, store, pools } = this.#options
    const { volumeId: id, name, epoch } = order
    return store.withLock(name, async (volume) => {
      const { folder } = volume
      if (!(await holds(folder, { id, name, epoch }))) await this.#provide(volume, order)
      await this.#requireFiles(volume, name)
      const subvolume = await pools.findSubvolume(folder)
      await renewMarker(folder, order)
      await syncFolders(dirname(folder), dirname(dirname(folder)))
      if (subvolume !== undefined) await inventory.dropForeignSnapshots(subvolume.pool, id)
      const blockFile = await this.#options.blocks.find(folder)
      return { hasSnapshots: subvolume !== undefined, ...(blockFile && { hasBlockFile: true }) }
    })
  }

  /** Sets the live copy aside if it belongs to the volume, and `isWanted` refuses its epoch. */
  retire(order: VolumeOrder, isWanted: (epoch: number) => boolean): Promise<void> {
    return this.#options.store.withLock(order.name, async (volume) => {
      const marker = await findMarker(volume.folder)
      if (marker?.volumeId === order.volumeId && !isWanted(marker.epoch))
        await this.#setAside(volume, { id: order.volumeId, name: order.name })
    })
  }

  /** Makes the files that the claim asks for the node's volume of this name. */
  async #provide(volume: LockedVolume, order: VolumeOrder): Promise<void> {
    const { copies, store } = this.#options
    const { volumeId: id, name, epoch, claim } = order
    const { mode = 'existing', fromEpoch = 0, fromKey = '' } = claim ?? {}
    if (fromKey !== '') return this.#takeByKey(volume, order, fromKey)
    if (fromEpoch !== 0) return this.#putInPlace(volume, { id, name, epoch: fromEpoch })
    if (mode !== 'empty' && (await volume.adopt())) return
    if (mode === 'existing') throw newMissing(name, 'it has no volume of this name')
    if (!(await copies.isMade(order))) {
      // Each attempt is a new job, so one that fails later would leave its copy behind.
      await refuseWriters(store, name)
      await copies.stageEmpty(order)
      await copies.seal(order, newBlankRecord())
    }
    await this.#putInPlace(volume, { id, name, epoch })
  }

  /** The copy gets its new epoch first, so that the job can find it again after a crash. */
  async #takeByKey(volume: LockedVolume, order: VolumeOrder, key: string): Promise<void> {
    const { copies, store, inventory, pools } = this.#options
    const { volumeId: id, name, epoch } = order
    await refuseWriters(store, name)
    const found = await inventory.find(name, key)
    if (found?.kind === 'snapshot') await copies.makeFrom(order, found.snapshot)
    else if (found !== undefined) {
      await pools.attach(found.folder)
      await copies.assign(found.folder, order)
    }
    await this.#putInPlace(volume, { id, name, epoch })
  }

  async #putInPlace(volume: LockedVolume, wanted: CopyName): Promise<void> {
    const { copies } = this.#options
    const { folder } = volume
    if (await holds(folder, wanted)) return
    const copy = copies.folderOf(wanted.id, wanted.epoch)
    if (!(await holds(copy, wanted)))
      throw newMissing(wanted.name, 'its disk may have been replaced')
    await reserveCopy(this.#options, copy)
    if (await exists(folder)) await this.#setAside(volume, wanted)
    await mkdir(dirname(folder), { recursive: true })
    await copies.rename(copy, folder)
    await syncFolders(dirname(folder), copies.directory)
    volume.changed()
  }

  async #setAside(volume: LockedVolume, { id, name }: Omit<CopyName, 'epoch'>): Promise<void> {
    await refuseWriters(this.#options.store, name)
    await volume.unmount()
    await this.#options.copies.setAside(volume.folder, id)
    volume.changed()
  }

  /** The marker keeps the finding, so the node lists it, also after a restart. */
  async #refuseSetBack(
    { folder }: LockedVolume,
    { id, name, epoch }: CopyName,
    isBehind?: (marker: Marker) => boolean,
  ): Promise<void> {
    const marker = await findMarker(folder)
    if (marker === undefined) return
    if (!marker.isSetBack) {
      const home = this.#options.findHome(id)
      const isOlder = home?.epoch === epoch && marker.stampWallMs < home.stampWallMs
      if (!isOlder && !isBehind?.(marker)) return
      await writeMarker(folder, { ...marker, isSetBack: true })
      void this.#options.store.reportChange()
    }
    throw new SwarmError(
      'failed-precondition',
      `volume ${name} lacks its latest writes here, because this host was cloned or set back to a snapshot: see 'tsswarm volume status ${name}'`,
    )
  }

  async #requireFiles({ folder }: LockedVolume, name: string): Promise<void> {
    await this.#options.pools.attach(folder).catch((error: unknown) => {
      const reason = messageOf(error)
      throw newMissing(
        name,
        isCode(error, 'not-found') ? reason : `it cannot be mounted: ${reason}`,
      )
    })
    await this.attachBlockFile(folder)
    const data = join(folder, '_data')
    if (!(await exists(data))) throw newMissing(name, `${data} is gone`)
  }
}

/** Throws if a running container uses the volume. Containers that have ended do not count. */
export async function refuseWriters(store: VolumeStore, name: string): Promise<void> {
  const users = await store.usersOf(store.folderOf(name))
  const writer = users.find(({ state }) => state === 'started')
  if (writer === undefined) return
  throw new SwarmError(
    'failed-precondition',
    `container ${writer.taskId} still runs with volume ${name}: stop it first`,
  )
}

async function holds(folder: string, { id, epoch }: CopyName): Promise<boolean> {
  const marker = await findMarker(folder)
  return marker?.volumeId === id && marker.epoch === epoch
}

function newMissing(name: string, reason: string): SwarmError {
  return new SwarmError(
    'failed-precondition',
    `the data of volume ${name} is missing on this node (${reason}): bring the disk back, or run 'tsswarm volume promote ${name} --force' for a standby, 'tsswarm volume restore ${name} --replace' for a backup, or 'tsswarm volume adopt ${name} NODE --empty' to begin without data`,
  )
}
