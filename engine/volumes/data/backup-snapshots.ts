/**
 * Takes the snapshots from which backups read. The snapshot for a set stays from its instant until the
 * volume has had its turn (docs/contributing/backup-sets.md). Block files share the instant of a
 * checkpoint, and subvolumes share a pause of their containers.
 */
import { randomBytes } from 'node:crypto'
import { assert } from '../../../lib/assert.ts'
import { refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import type { Log } from '../../../lib/log.ts'
import type { VolumeHome, VolumeOrder } from '../../../proto/gen/volumes.ts'
import { BlockMount } from '../blocks/block-mount.ts'
import { dropBlockSnapshot, fixBlockSnapshot, showBlockSnapshot } from '../blocks/block-snapshot.ts'
import { type Commands, runCommand, syncFileSystem, watchRoom } from '../commands.ts'
import type { Freezer } from '../freezer.ts'
import type { VolumeStore } from '../volume-store.ts'
import type { LiveCopies, LiveCopy } from './live-copies.ts'
import type { Subvolume } from './pools.ts'
import { whileRoomLasts } from './room.ts'
import { deleteSnapshots, getSnapshotPath, prepareSnapshot } from './snapshots.ts'

export type BackupSnapshotsOptions = {
  readonly host: Commands
  readonly store: VolumeStore
  readonly live: LiveCopies
  readonly freezer: Pick<Freezer, 'runFrozen'>
  readonly log: Log
}

export type SnapshotUse = {
  readonly volumeId: string
  readonly live: LiveCopy
  /** Empty for a backup that belongs to no set. */
  readonly setId: string
  /** Whether the snapshot stays after a success. */
  readonly keeps: boolean
}

export type Shown = {
  readonly folder: string
  /** Snapshots with the same one are from one instant. Empty if the snapshot was taken alone. */
  readonly pointId: string
  /** Whether an earlier use has kept the snapshot. */
  readonly isKept: boolean
  /** Is aborted when the node's disk has no more room for the snapshot. */
  readonly full: AbortSignal
}

type Fixed = Pick<SnapshotUse, 'live' | 'setId'> & {
  readonly pointId: string
  readonly room: ReturnType<typeof watchRoom> | undefined
  folder?: string
}

const FULL = "the node's disk has no room for the snapshot: free some space"

export class BackupSnapshots {
  readonly #options: BackupSnapshotsOptions
  /** By the volume's id. Each change of an entry holds the lock of that id. */
  readonly #fixed = new Map<string, Fixed>()
  readonly #lock = new KeyedLock()
  /** The volumes whose lock a job has. A hold must not wait for it. */
  readonly #used = new Set<string>()
  /** The pause of each set that is under way, by the set's id. */
  readonly #pauses = new Map<string, Promise<void>>()
  #homes: readonly VolumeHome[] = []

  constructor(options: BackupSnapshotsOptions) {
    this.#options = options
  }

  /** Drops the snapshots whose backups have ended without their last job. */
  setHomes(homes: readonly VolumeHome[]): void {
    this.#homes = homes
    for (const setId of this.#pauses.keys())
      if (!homes.some(({ backupSetId }) => backupSetId === setId)) this.#pauses.delete(setId)
    for (const [volumeId, fixed] of this.#fixed) this.#dropIfUnwanted(volumeId, fixed)
  }

  /** Call this after each job about checkpoints. After a hold, the writes still wait. It never fails. */
  async followCheckpoint({ volumeId, checkpoint }: VolumeOrder): Promise<void> {
    const home = this.#homes.find(({ id }) => id === volumeId)
    const setId = home?.backupSetId
    if (!home || !setId || checkpoint?.step !== 'hold' || checkpoint.isAlone) return
    if (this.#fixed.has(volumeId) || this.#used.has(volumeId)) return
    const fix = async (): Promise<void> => {
      await using live = await this.#options.live.read(home)
      await this.#fix({ volumeId, live, setId }, checkpoint.checkpointId)
    }
    await this.#lock.run(volumeId, fix).catch((error: unknown) => this.#warn(error))
  }

  async use<T>(use: SnapshotUse, work: (shown: Shown) => Promise<T>): Promise<T> {
    const { volumeId, live, setId, keeps } = use
    if (keeps && live.subvolume)
      await this.#pauses.getOrInsertComputed(setId, () =>
        this.#fixInPause(setId).catch((error: unknown) => this.#warn(error)),
      )
    return this.#lock.run(volumeId, async () => {
      this.#used.add(volumeId)
      let fixed = this.#fixed.get(volumeId)
      try {
        if (fixed?.setId !== setId) {
          await syncFileSystem(this.#options.host, live.data)
          fixed = await this.#fix(use, '')
        }
        const { pointId, room } = fixed
        const isKept = fixed.folder !== undefined
        fixed.folder ??= await this.#show(volumeId, live)
        const full = room?.signal ?? new AbortController().signal
        const result = await work({ folder: fixed.folder, pointId, isKept, full })
        if (!keeps) await this.#drop(volumeId, live)
        return result
      } catch (error) {
        await this.#drop(volumeId, live)
        throw fixed?.room?.signal.reason ?? error
      } finally {
        this.#used.delete(volumeId)
      }
    })
  }

  async #fix(use: Omit<SnapshotUse, 'keeps'>, pointId: string): Promise<Fixed> {
    const { host } = this.#options
    const { blockFile, subvolume } = use.live
    if (blockFile) await fixBlockSnapshot(host, blockFile, new BlockMount(host, blockFile).front)
    else if (subvolume) await runCommand(host, await this.#prepare(use.volumeId, subvolume))
    return this.#note(use, pointId)
  }

  /** Takes the snapshots of the set's subvolumes on this node, if it has several. */
  async #fixInPause(setId: string): Promise<void> {
    const { host, store, freezer } = this.#options
    await using held = new AsyncDisposableStack()
    const members: (Omit<SnapshotUse, 'keeps'> & { readonly subvolume: Subvolume })[] = []
    for (const home of this.#homes.filter(({ backupSetId }) => backupSetId === setId)) {
      const live = held.use(await this.#options.live.read(home))
      if (live.subvolume)
        members.push({ volumeId: home.id, live, setId, subvolume: live.subvolume })
    }
    if (members.length < 2) return
    const commands: (readonly string[])[] = []
    for (const { volumeId, live, subvolume } of members) {
      await this.#lock.run(volumeId, () => this.#drop(volumeId, live))
      commands.push(await this.#prepare(volumeId, subvolume))
      // An early sync leaves less data to write during the pause.
      await syncFileSystem(host, subvolume.path)
    }
    const listUsers = async (): Promise<readonly string[]> =>
      (await store.usersOf(...members.map(({ live }) => live.folder))).map(({ taskId }) => taskId)
    const users = await listUsers()
    await freezer.runFrozen(users, commands)
    const isShared = (await listUsers()).every((id) => users.includes(id))
    const pointId = isShared ? randomBytes(6).toString('hex') : ''
    for (const member of members) this.#note(member, pointId)
  }

  /** A snapshot takes room for each block that the tasks overwrite, also while it waits for its turn. */
  #watch({ volumeId, live, setId }: Omit<SnapshotUse, 'keeps'>): Fixed['room'] {
    const { blockFile, subvolume } = live
    if (blockFile) return watchRoom(blockFile.folder, refusal(FULL, 'resource-exhausted'))
    // The job itself watches a subvolume whose snapshot does not outlast it.
    if (!subvolume || setId === '') return undefined
    const { pool } = subvolume
    const [abort, over] = [new AbortController(), Promise.withResolvers<void>()]
    const path = getSnapshotPath(pool, nameSnapshot(volumeId))
    whileRoomLasts(this.#options.host, { pool, path }, (full) => {
      full.addEventListener('abort', () => over.reject(full.reason))
      return over.promise
    }).catch((error: unknown) => abort.abort(error))
    return { signal: abort.signal, [Symbol.dispose]: over.resolve }
  }

  #note(use: Omit<SnapshotUse, 'keeps'>, pointId: string): Fixed {
    const { volumeId, live, setId } = use
    const room = this.#watch(use)
    const fixed = { live, setId, pointId, room }
    this.#fixed.get(volumeId)?.room?.[Symbol.dispose]()
    this.#fixed.set(volumeId, fixed)
    room?.signal.addEventListener('abort', () => this.#dropIfUnwanted(volumeId, fixed))
    this.#dropIfUnwanted(volumeId, fixed)
    return fixed
  }

  async #prepare(volumeId: string, subvolume: Subvolume): Promise<readonly string[]> {
    const { host } = this.#options
    // A crash can leave the last one behind.
    await deleteSnapshots(host, subvolume.pool, (name) => name === nameSnapshot(volumeId))
    return prepareSnapshot(host, subvolume, nameSnapshot(volumeId))
  }

  async #show(volumeId: string, { blockFile, subvolume }: LiveCopy): Promise<string> {
    const { host } = this.#options
    if (subvolume) return getSnapshotPath(subvolume.pool, nameSnapshot(volumeId))
    assert(blockFile !== undefined, 'the volume can have snapshots')
    return showBlockSnapshot(host, blockFile, new BlockMount(host, blockFile).front)
  }

  /** A use that is under way ends first. */
  #dropIfUnwanted(volumeId: string, fixed: Fixed): void {
    const isWanted = this.#homes.some(
      ({ id, backupSetId = '' }) => id === volumeId && backupSetId === fixed.setId,
    )
    if (isWanted && !fixed.room?.signal.aborted) return
    const drop = async (): Promise<void> => {
      if (this.#fixed.get(volumeId) === fixed) await this.#drop(volumeId, fixed.live)
    }
    this.#lock.run(volumeId, drop).catch((error: unknown) => this.#warn(error))
  }

  async #drop(volumeId: string, { blockFile, subvolume }: LiveCopy): Promise<void> {
    const { host } = this.#options
    this.#fixed.get(volumeId)?.room?.[Symbol.dispose]()
    this.#fixed.delete(volumeId)
    if (blockFile) await dropBlockSnapshot(host, blockFile, new BlockMount(host, blockFile).front)
    if (subvolume)
      await deleteSnapshots(host, subvolume.pool, (name) => name === nameSnapshot(volumeId))
  }

  #warn(error: unknown): void {
    this.#options.log.warn({ error }, 'could not take or drop the snapshot for a backup')
  }
}

/** The name is always the same, so that the next backup can skip unchanged files. */
function nameSnapshot(volumeId: string): string {
  return `${volumeId}.backup`
}
