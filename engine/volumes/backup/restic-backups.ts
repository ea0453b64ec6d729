/**
 * Backs up and restores folders with restic (docs/backups.md). A backup has the volume's name as
 * its host, and a tag with the volume's id. A restore goes by the name, because the volume may be
 * gone. Retention goes by the id too, so a new volume never expires the backups of a former one.
 * `swarm-files.ts` has what differs for the backups of swarms.
 */
import { readdir, realpath, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { PassThrough } from 'node:stream'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import { type Json, numberAt, objectsAt, textAt, timeAt } from '../../../lib/json/json.ts'
import type { Log } from '../../../lib/log.ts'
import type { StoredBackup } from '../../../proto/gen/container-streams.ts'
import type { BackupAccess } from '../../../proto/gen/volumes.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import type {
  BackupRequest,
  BackupResult,
  Backups,
  ListRequest,
  RestoreRequest,
  StoredSwarmBackup,
  StoredSwarmBackups,
  SwarmBackupRequest,
} from './backups.ts'
import { hasCause, toDetail } from './failures.ts'
import { whileLocked } from './locks.ts'
import { Removals } from './removals.ts'
import { type Repository, type ResticHost, withRepository } from './repository.ts'
import { restoreInto } from './restore.ts'
import { copySwarmFile, listSeriesFlags, SWARM_TAG, saveSwarmFile } from './swarm-files.ts'

const TAG = 'tsswarm'
const ID_LENGTH = 8
/** restic's exit code after it has saved a backup without the files that it could not read. */
const INCOMPLETE = 3

export type ResticOptions = {
  readonly programs: Programs
  readonly stateDirectory: string
  readonly runDirectory: string
  readonly log: Log
  /** How long a server may take to answer. Only tests change it. */
  readonly answerMs?: number
}

export class ResticBackups implements Backups, StoredSwarmBackups {
  readonly #host: ResticHost
  readonly #removals: Removals
  readonly #creations = new KeyedLock()
  #cleaned: Promise<void> | undefined

  constructor({
    programs,
    stateDirectory,
    runDirectory,
    log,
    answerMs = MINUTE_MS,
  }: ResticOptions) {
    const cacheDirectory = join(stateDirectory, 'restic')
    this.#host = { programs, cacheDirectory, sshDirectory: join(runDirectory, 'ssh'), answerMs }
    this.#removals = new Removals(this.#host, log)
  }

  list({ access, name }: ListRequest, signal: AbortSignal): Promise<readonly StoredBackup[]> {
    return this.#use(access, signal, async (repository) => {
      const backups = await listBackups(repository, name)
      return backups.map(({ id, wallMs, bytes }) => ({ id: id.slice(0, ID_LENGTH), wallMs, bytes }))
    })
  }

  backUp(request: BackupRequest, options: JobOptions): Promise<BackupResult> {
    const { access, name, volumeId } = request
    const { signal } = options
    const own = [`--host=${name}`, `--tag=${TAG},volume=${volumeId}`]
    return this.#use(access, signal, async (repository) => {
      const save = (): Promise<Saved> => saveFolder(repository, request, options)
      const { snapshot, bytes, problem } = await this.#save(repository, access, save, signal)
      if (problem !== undefined) {
        await this.#removals.forget(repository, access, snapshot, [snapshot])
        throw new SwarmError(
          'data-loss',
          `a file could not be read, so the backup was discarded: ${problem}; if tasks delete files meanwhile, turn on snapshots or stop the tasks for the backup`,
        )
      }
      await this.#expire(repository, request, volumeId, own)
      return { snapshot, bytes }
    })
  }

  restore(request: RestoreRequest, options: JobOptions): Promise<BackupResult> {
    const { access, name, folder } = request
    return this.#use(access, options.signal, async (repository) => {
      const id = chooseBackup(await listBackups(repository, name), request)
      const bytes = await restoreInto(this.#host.programs, repository, { id, folder }, options)
      return { snapshot: id.slice(0, ID_LENGTH), bytes }
    })
  }

  backUpSwarm(request: SwarmBackupRequest, signal: AbortSignal): Promise<BackupResult> {
    const { access, series } = request
    return this.#use(access, signal, async (repository) => {
      const save = (): Promise<BackupResult> => saveSwarmFile(repository, request)
      const { snapshot, bytes } = await this.#save(repository, access, save, signal)
      const keep = request.findRetention()
      await this.#expire(repository, { access, keep }, series, listSeriesFlags(request))
      return { snapshot: snapshot.slice(0, ID_LENGTH), bytes }
    })
  }

  listSwarmBackups(
    access: BackupAccess,
    signal: AbortSignal,
  ): Promise<readonly StoredSwarmBackup[]> {
    return this.#use(access, signal, async (repository) => {
      const backups = await listSnapshots(repository, [`--tag=${SWARM_TAG}`])
      return backups.map(({ id, host, ...rest }) => ({
        ...rest,
        id: id.slice(0, ID_LENGTH),
        swarmId: host,
      }))
    })
  }

  async *readSwarmBackup(
    access: BackupAccess,
    id: string,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const file = new PassThrough()
    const over = new AbortController()
    const both = AbortSignal.any([signal, over.signal])
    const copied = this.#use(access, both, (repository) =>
      copySwarmFile(repository, id, file),
    ).then(
      () => file.end(),
      (error) => file.destroy(error),
    )
    try {
      yield* file
    } finally {
      over.abort()
      await copied
    }
  }

  listWarnings(): readonly string[] {
    return this.#removals.listWarnings()
  }

  /** Resolves when the old backups that earlier calls gave up have been removed. */
  settle(): Promise<void> {
    return this.#removals.settle()
  }

  async #use<T>(
    access: BackupAccess,
    signal: AbortSignal,
    use: (repository: Repository) => Promise<T>,
  ): Promise<T> {
    // A daemon that was killed may have left the sockets of agents behind.
    this.#cleaned ??= rm(this.#host.sshDirectory, { recursive: true, force: true })
    await this.#cleaned
    return withRepository(this.#host, access, signal, use)
  }

  async #save<T>(
    repository: Repository,
    access: BackupAccess,
    save: () => Promise<T>,
    signal: AbortSignal,
  ): Promise<T> {
    await this.#createIfMissing(repository)
    return whileLocked(save, signal).catch((error) => {
      // The data of the failed backup would keep the disk full.
      if (hasCause(error, 'full', 'sftp-failure')) this.#removals.prune(access)
      throw error
    })
  }

  /** Applies the retention to the backups that the flags in `own` select. */
  async #expire(
    repository: Repository,
    { access, keep }: Pick<BackupRequest, 'access' | 'keep'>,
    subject: string,
    own: readonly string[],
  ): Promise<void> {
    const rules = Object.entries(keep ?? {}).filter(([, count]) => count > 0)
    const policy = rules.map(([period, count]) => `--keep-${period}=${count}`)
    if (policy.length === 0) return this.#removals.repeatFailed(access)
    await this.#removals.forget(repository, access, subject, [...own, '--group-by=host', ...policy])
  }

  async #createIfMissing(repository: Repository): Promise<void> {
    if (await exists(repository)) return
    // Two restics that create one repository at once both succeed, and leave it unreadable. The
    // managers keep different nodes from doing that (`manager/volumes/jobs.ts`).
    await this.#creations.run(repository.address, async () => {
      if (await exists(repository)) return
      await checkNoBackups(repository.address)
      await repository.run(['init'])
    })
  }
}

async function exists(repository: Repository): Promise<boolean> {
  try {
    await repository.probe()
    return true
  } catch (error) {
    if (hasCause(error, 'missing')) return false
    throw error
  }
}

/** A new key beside the old one would make the backups in a damaged folder harder to rescue. */
async function checkNoBackups(address: string): Promise<void> {
  if (!address.startsWith('/')) return
  const backups = await readdir(join(address, 'snapshots')).catch(() => [])
  if (backups.length > 0)
    throw new SwarmError(
      'data-loss',
      `${address} holds backups, but its file "config" is missing: put that file back, or choose another folder`,
    )
}

type Saved = BackupResult & { readonly problem: string | undefined }

async function saveFolder(
  repository: Repository,
  { name, volumeId, folder }: BackupRequest,
  { onProgress }: JobOptions,
): Promise<Saved> {
  let summary: Json
  let problem = ''
  const onJson = (json: Json): void => {
    const type = textAt(json, 'message_type')
    const item = textAt(json, 'item')
    if (type === 'summary') summary = json
    if (type === 'error') problem ||= textAt(json, 'error', 'message') || item
    if (type === 'status')
      onProgress({ bytes: numberAt(json, 'bytes_done'), totalBytes: numberAt(json, 'total_bytes') })
  }
  // restic stores the owner and the mode only of a folder that it is given by name.
  const path = await realpath(folder)
  const marks = [`--host=${name}`, `--tag=${TAG}`, `--tag=volume=${volumeId}`]
  const args = ['backup', '--json', ...marks, '--', basename(path)]
  const options = { cwd: dirname(path), onJson, allowedCode: INCOMPLETE }
  const code = await repository.runUnlocking(args, options)
  const snapshot = textAt(summary, 'snapshot_id').slice(0, ID_LENGTH)
  if (snapshot === '') throw new SwarmError('unknown', 'restic did not name the new backup')
  const bytes = numberAt(summary, 'total_bytes_processed')
  onProgress({ bytes, totalBytes: bytes })
  return { snapshot, bytes, problem: code === INCOMPLETE ? toDetail(problem) : undefined }
}

type Snapshot = StoredBackup & { readonly host: string }

function listBackups(repository: Repository, name: string): Promise<readonly Snapshot[]> {
  return listSnapshots(repository, [`--host=${name}`, `--tag=${TAG}`])
}

/** Returns the backups that the flags select, with their full ids, oldest first. */
async function listSnapshots(
  repository: Repository,
  flags: readonly string[],
): Promise<readonly Snapshot[]> {
  await repository.probe()
  let backups: readonly Snapshot[] = []
  const onJson = (json: Json): void => {
    backups = objectsAt(json).map((each) => ({
      id: textAt(each, 'id'),
      host: textAt(each, 'hostname'),
      wallMs: timeAt(each, 'time') ?? 0,
      bytes: numberAt(each, 'summary', 'total_bytes_processed'),
    }))
  }
  await repository.run(['snapshots', '--json', '--no-lock', ...flags], { onJson })
  return backups.toSorted((one, other) => one.wallMs - other.wallMs)
}

function chooseBackup(backups: readonly StoredBackup[], request: RestoreRequest): string {
  const { access, name, snapshot } = request
  const matches = backups.filter(({ id }) => id.startsWith(snapshot))
  const chosen = matches.at(-1)
  if (chosen === undefined)
    throw refusal(
      snapshot === ''
        ? `${access.repository} has no backup of volume ${name}: check the volume's name`
        : `${access.repository} has no backup ${snapshot} of volume ${name}: see 'tsswarm volume backups ${name}'`,
      'not-found',
    )
  if (snapshot !== '' && matches.length > 1)
    throw refusal(
      `the ids of ${matches.length} backups begin with ${snapshot}: give more of the id`,
    )
  return chosen.id
}
