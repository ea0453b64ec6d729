/** Carries out the jobs about backups. `../backup/backups.ts` reads and writes the repository. */
import { MINUTE_MS } from '../../../lib/clock.ts'
import { messageOf, refusal, SwarmError } from '../../../lib/errors.ts'
import { Turns } from '../../../lib/io/turns.ts'
import {
  emptyBackupFacts,
  emptyBackupOwner,
  emptyBackupPart,
  emptyStackMarks,
} from '../../../proto/gen/backups.ts'
import type { BackupAccess, VolumeOrder } from '../../../proto/gen/volumes.ts'
import { CHANGING } from '../../../rules/data/backup-sets.ts'
import { BLOCK_BYTES, type Contents } from '../../../rules/data/inodes.ts'
import { BACKUP_COMMAND } from '../../../rules/reasons/quoted-output.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { JobOptions, JobProgress, JobResult } from '../../runtime/volume-data.ts'
import type { Backups } from '../backup/backups.ts'
import { readPlace } from '../backup/place.ts'
import type { NodeCheckpoints } from '../checkpoints/node-checkpoints.ts'
import { readInodes, watchRoom } from '../commands.ts'
import { findShownRecord, newBlankRecord } from '../volume-record.ts'
import { BackupSnapshots, type BackupSnapshotsOptions } from './backup-snapshots.ts'
import type { Copies } from './copies.ts'
import { refuseWriters } from './live-copies.ts'

export type BackupJobsOptions = BackupSnapshotsOptions & {
  readonly backups: Pick<
    Backups,
    'probe' | 'backUp' | 'findUnchanged' | 'check' | 'prune' | 'restore'
  >
  readonly exec: Runtime['exec']
  readonly copies: Copies
  readonly checkpoints: Pick<NodeCheckpoints, 'extract'>
}

const OUTPUT_BYTES_MAX = 500
const FULL =
  'there is no space left for the restored files: free some space, or choose another node'

export class BackupJobs {
  readonly snapshots: BackupSnapshots
  readonly #options: BackupJobsOptions
  /** All volumes of a set are compared at once, and each walk reads all folders. */
  readonly #walks = new Turns(2, MINUTE_MS)

  constructor(options: BackupJobsOptions) {
    this.#options = options
    this.snapshots = new BackupSnapshots(options)
  }

  async probe(order: VolumeOrder, { signal }: JobOptions): Promise<JobResult> {
    await this.#checkPlace(order)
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
    const { backups, store } = this.#options
    const { volumeId, name, epoch, owner = { ...emptyBackupOwner, volumeId } } = order
    const { keep, keepBackupIds, care, exclude, isRequested, isAwaited, expectsRepository } = order
    const { stage, marks: stack, partners } = order.backupPart ?? emptyBackupPart
    const wishes = { keep, keepBackupIds, care, exclude, isRequested, isAwaited, expectsRepository }
    const request = { access: getAccess(order), name, owner, stack, partners, ...wishes }
    await this.#checkPlace(order)
    await using live = await this.#options.live.read({ id: volumeId, name, epoch })
    const hasSnapshots = (live.subvolume ?? live.blockFile) !== undefined
    if (order.command.length > 0) await this.#runCommand(order, options.signal)
    // The managers have stopped the volume's tasks, but they cannot stop other containers.
    else if (!hasSnapshots) await refuseWriters(store, name)
    if (!hasSnapshots) {
      const method = order.command.length > 0 ? 'live' : 'stopped'
      return await backups.backUp({ ...request, folder: live.data, method }, options)
    }
    const use = { volumeId, live, setId: stack?.setId ?? '', keeps: stage === 'comparing' }
    return await this.snapshots.use(use, async ({ folder, pointId, isKept, full }) => {
      const signal = AbortSignal.any([options.signal, full])
      const asked = { ...request, folder, method: 'snapshot' } as const
      if (use.keeps) {
        // A deployment must not wait for the walks of all volumes before any of them is stored.
        const unchanged = isAwaited
          ? undefined
          : await this.#walks.run(signal, () => backups.findUnchanged(asked, signal))
        const facts = { ...emptyBackupFacts, stack: { ...emptyStackMarks, pointId } }
        return { snapshot: unchanged ?? '', facts }
      }
      const onProgress = (progress: JobProgress): void =>
        options.onProgress({ ...progress, hasInstant: isAwaited })
      // The deployment can go on now, even if a prune has locked the repository.
      if (isAwaited) onProgress({ bytes: 0, totalBytes: 0 })
      // A restart of the daemon loses the set's snapshot. A later one is better than no backup.
      const alone = use.setId !== '' && !isKept && { stack: { ...emptyStackMarks, code: CHANGING } }
      return backups.backUp({ ...asked, ...alone }, { signal, onProgress })
    })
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

  async #checkPlace(order: VolumeOrder): Promise<void> {
    if (!order.backupPart?.refusesOwnDisk) return
    const { repository } = getAccess(order)
    if ((await readPlace(repository, this.#options.store.folderOf(order.name))) !== 'own-disk')
      return
    throw refusal(
      `${repository} is on the disk of the database itself, and would be lost with it: mount a folder of another machine there, or use the swarm's address for backups`,
      'failed-precondition',
    )
  }

  async #runCommand({ command, taskId }: VolumeOrder, signal: AbortSignal): Promise<void> {
    const failed = (reason: string): SwarmError =>
      new SwarmError('failed-precondition', `${BACKUP_COMMAND} ${reason}`)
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

function getAccess({ access, name }: VolumeOrder): BackupAccess {
  if (access !== undefined) return access
  throw refusal(`a secret for the backups of volume ${name} is missing`, 'failed-precondition')
}
