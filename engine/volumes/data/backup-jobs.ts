/** Carries out the jobs about backups. `../backup/backups.ts` reads and writes the repository. */
import { messageOf, refusal, SwarmError } from '../../../lib/errors.ts'
import { emptyBackupOwner } from '../../../proto/gen/backups.ts'
import type { BackupAccess, VolumeOrder } from '../../../proto/gen/volumes.ts'
import { BLOCK_BYTES, type Contents } from '../../../rules/data/inodes.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { JobOptions, JobProgress, JobResult } from '../../runtime/volume-data.ts'
import type { Backups } from '../backup/backups.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import { BlockMount } from '../blocks/block-mount.ts'
import { dropBlockSnapshot, takeBlockSnapshot } from '../blocks/block-snapshot.ts'
import type { NodeCheckpoints } from '../checkpoints/node-checkpoints.ts'
import { type Commands, readInodes, syncFileSystem, watchRoom } from '../commands.ts'
import { findShownRecord, newBlankRecord } from '../volume-record.ts'
import type { VolumeStore } from '../volume-store.ts'
import type { Copies } from './copies.ts'
import { type LiveCopies, refuseWriters } from './live-copies.ts'
import type { Pool } from './pools.ts'
import { deleteSnapshots, takeSnapshot } from './snapshots.ts'

export type BackupJobsOptions = {
  readonly host: Commands
  readonly backups: Pick<Backups, 'probe' | 'backUp' | 'check' | 'prune' | 'restore'>
  readonly exec: Runtime['exec']
  readonly store: VolumeStore
  readonly copies: Copies
  readonly live: LiveCopies
  readonly checkpoints: Pick<NodeCheckpoints, 'extract'>
}

const OUTPUT_BYTES_MAX = 500
const FULL =
  'there is no space left for the restored files: free some space, or choose another node'

export class BackupJobs {
  readonly #options: BackupJobsOptions

  constructor(options: BackupJobsOptions) {
    this.#options = options
  }

  async probe(order: VolumeOrder, { signal }: JobOptions): Promise<JobResult> {
    await this.#options.backups.probe({ ...order, access: getAccess(order) }, signal)
    return {}
  }

  async prune(order: VolumeOrder, { signal }: JobOptions): Promise<JobResult> {
    await this.#options.backups.prune(getAccess(order), order.expiredIds, signal)
    return {}
  }

  /** The scratch volume is a plain folder, because it would take the room of a volume's own file. */
  async check(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    const { backups, copies } = this.#options
    const { volumeId, name, care } = order
    const access = getAccess(order)
    try {
      const folder = await copies.stageEmpty({ ...order, wantsSnapshots: false })
      using room = watchRoom(folder, refusal(FULL, 'resource-exhausted'))
      const signal = AbortSignal.any([options.signal, room.signal])
      // Nobody watches the progress, and each report is a write to the Raft log.
      const quiet = { signal, onProgress: () => undefined }
      return { facts: await backups.check({ access, name, volumeId, folder, care }, quiet) }
    } finally {
      await copies.discard(copies.folderOf(volumeId, 'staging'))
    }
  }

  async backUp(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    const { host, backups, store } = this.#options
    const { volumeId, name, epoch, owner = { ...emptyBackupOwner, volumeId } } = order
    const { keep, keepBackupIds, care, exclude, isRequested, isAwaited, expectsRepository } = order
    const wishes = { keep, keepBackupIds, care, exclude, isRequested, isAwaited, expectsRepository }
    const request = { access: getAccess(order), name, owner, ...wishes }
    await using live = await this.#options.live.read({ id: volumeId, name, epoch })
    const { data, subvolume, blockFile } = live
    if (order.command.length > 0) await this.#runCommand(order, options.signal)
    // The managers have stopped the volume's tasks, but they cannot stop other containers.
    else if ((subvolume ?? blockFile) === undefined) await refuseWriters(store, name)
    const saveSnapshot = (folder: string, signal: AbortSignal): Promise<JobResult> => {
      const onProgress = (progress: JobProgress): void =>
        options.onProgress({ ...progress, hasInstant: isAwaited })
      // The deployment can go on now, even if a prune has locked the repository.
      if (isAwaited) onProgress({ bytes: 0, totalBytes: 0 })
      return backups.backUp({ ...request, folder, method: 'snapshot' }, { signal, onProgress })
    }
    if (blockFile !== undefined)
      return await this.#withBlockSnapshot(blockFile, (folder, full) =>
        saveSnapshot(folder, AbortSignal.any([options.signal, full])),
      )
    if (subvolume === undefined) {
      const method = order.command.length > 0 ? 'live' : 'stopped'
      return await backups.backUp({ ...request, folder: data, method }, options)
    }
    await this.#deleteSnapshot(volumeId, subvolume.pool)
    try {
      const folder = await takeSnapshot(host, subvolume, nameSnapshot(volumeId))
      return await saveSnapshot(folder, options.signal)
    } finally {
      await this.#deleteSnapshot(volumeId, subvolume.pool)
    }
  }

  /** Such a snapshot takes room on the node's disk for each block that the tasks overwrite. */
  async #withBlockSnapshot(
    file: BlockFile,
    work: (folder: string, full: AbortSignal) => Promise<JobResult>,
  ): Promise<JobResult> {
    const { host } = this.#options
    const { front } = new BlockMount(host, file)
    const full = refusal(
      "the node's disk has no room for the snapshot: free some space",
      'resource-exhausted',
    )
    using room = watchRoom(file.folder, full)
    try {
      await syncFileSystem(host, file.root)
      return await work(await takeBlockSnapshot(host, file, front), room.signal)
    } catch (error) {
      throw room.signal.aborted ? full : error
    } finally {
      await dropBlockSnapshot(host, file, front)
    }
  }

  /** Deletes the snapshot from which a backup reads. A crash can leave it behind. */
  async #deleteSnapshot(volumeId: string, pool: Pool): Promise<void> {
    await deleteSnapshots(this.#options.host, pool, (name) => name === nameSnapshot(volumeId))
  }

  async restore(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    const { copies, store } = this.#options
    // The same job may have made a copy before a restart, but the id of its backup is lost.
    if (await copies.isMade(order))
      await copies.discard(copies.folderOf(order.volumeId, order.epoch))
    const result = await (order.checkpointVolumeId === ''
      ? this.#stageBackup(order, options)
      : this.#stageCheckpoint(order, options))
    // A backup has no labels. The copy gets those of the volume that it replaces, and of its mount.
    const { labels = new Map() } = (await findShownRecord(store.folderOf(order.name))) ?? {}
    await copies.seal(order, { ...newBlankRecord(), labels })
    return result
  }

  async #stageCheckpoint(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    const { checkpoints, copies } = this.#options
    const provideFolder = (contents: Contents): Promise<string> =>
      copies.stageEmpty(order, contents)
    return { bytes: await checkpoints.extract(order, provideFolder, options) }
  }

  async #stageBackup(order: VolumeOrder, options: JobOptions): Promise<JobResult> {
    const { backups, copies } = this.#options
    const { sourceName: name, snapshot, terms } = order
    const access = getAccess(order)
    // The data may fill the whole size, so the first file system spends no room on more inodes.
    const folder = await copies.stageEmpty(order, { bytes: order.sizeBytes, files: 0 })
    const provideFolder = async ({ bytes, files }: Contents): Promise<string> =>
      order.wantsBlockFile &&
      (2 * bytes < order.sizeBytes || 2 * files > (await readInodes(folder)).capacityInodes)
        ? copies.stageEmpty(order, { bytes: bytes + files * BLOCK_BYTES, files })
        : folder
    // Sparse files make the size unknown beforehand. A loop file has taken its room already.
    const full = refusal(FULL, 'resource-exhausted')
    const hasFileSystem = order.wantsSnapshots || order.wantsBlockFile
    using room = hasFileSystem ? undefined : watchRoom(folder, full)
    const signal = AbortSignal.any([options.signal, room?.signal ?? options.signal])
    const spareFolder = hasFileSystem ? copies.folderOf(order.volumeId, 'staging') : undefined
    return await backups
      .restore(
        { access, name, snapshot, terms, folder, provideFolder, spareFolder },
        { ...options, signal },
      )
      .catch((error: unknown) => Promise.reject(room?.signal.aborted ? full : error))
  }

  async #runCommand({ command, taskId }: VolumeOrder, signal: AbortSignal): Promise<void> {
    const failed = (reason: string): SwarmError =>
      new SwarmError('failed-precondition', `the command before the backup ${reason}`)
    if (taskId === '') throw failed('has no running task to run in')
    const exec = { args: command, env: [], user: '', directory: '', isPrivileged: false }
    const session = await this.#options
      .exec(taskId, { ...exec, terminal: undefined, hasInput: false, hasOutput: true })
      .catch((error: unknown) => Promise.reject(failed(`could not start: ${messageOf(error)}`)))
    const kill = (): void => void session.kill().catch(() => undefined)
    signal.addEventListener('abort', kill)
    if (signal.aborted) kill()
    try {
      let tail = Buffer.alloc(0)
      const copying = session.copyOutput(async ({ data }) => {
        tail = Buffer.concat([tail, data.subarray(-OUTPUT_BYTES_MAX)]).subarray(-OUTPUT_BYTES_MAX)
      })
      const [code] = await Promise.all([session.waitForExit(), copying])
      const output = tail.toString().trim()
      if (code !== 0) throw failed(`exited with code ${code}${output && `: ${output}`}`)
    } finally {
      signal.removeEventListener('abort', kill)
      await session.close()
    }
  }
}

/** The name is always the same, so that the next backup can skip unchanged files. */
function nameSnapshot(volumeId: string): string {
  return `${volumeId}.backup`
}

function getAccess({ access, name }: VolumeOrder): BackupAccess {
  if (access !== undefined) return access
  throw refusal(`a secret for the backups of volume ${name} is missing`, 'failed-precondition')
}
