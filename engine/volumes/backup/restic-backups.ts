/**
 * Backs up and restores folders with restic (docs/backup-repositories.md). A backup has the volume's name as
 * its host, and its marks as tags (`listing.ts`). `rules/data/backup-choice.ts` chooses the backup for a
 * restore, and `rules/data/backup-retention.ts` those that expire.
 * `swarm-files.ts` has what differs for the backups of swarms.
 */
import { once } from 'node:events'
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import type { Log } from '../../../lib/log.ts'
import { type BackupFacts, emptyBackupFacts, type StackMarks } from '../../../proto/gen/backups.ts'
import type { StoredBackup } from '../../../proto/gen/container-streams.ts'
import type { BackupAccess } from '../../../proto/gen/volumes.ts'
import { BACKUP_ID_LENGTH, getOrigin } from '../../../rules/data/backup-choice.ts'
import { type Part, planParts } from '../../../rules/data/backup-parts.ts'
import { EXPIRED_MAX, listExpired, toExpiredId } from '../../../rules/data/backup-retention.ts'
import { chooseFitting, listKeptInSets } from '../../../rules/data/backup-sets.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import type {
  BackupRequest,
  BackupResult,
  Backups,
  CheckRequest,
  ListRequest,
  ProbeRequest,
  RestoreRequest,
  StoredSwarmBackup,
  StoredSwarmBackups,
  SwarmBackupRequest,
  SwarmBackupResult,
} from './backups.ts'
import { checkRepository, newSink, tryRestore } from './check.ts'
import { hasCause, newFailure } from './failures.ts'
import { IdleSeriesBook } from './idle-series.ts'
import { listBackups, type Snapshot } from './listing.ts'
import { PATIENT_ATTEMPTS, whileLocked } from './locks.ts'
import { addPassword, chooseAccess } from './passwords.ts'
import { readPlace } from './place.ts'
import { pruneNow, Removals } from './removals.ts'
import { type Repository, type ResticHost, withLowPriority, withRepository } from './repository.ts'
import { readContents, restoreInto } from './restore.ts'
import { type Saved, saveFolder } from './save-folder.ts'
import {
  copySwarmFile,
  countPartBytes,
  getWhole,
  listParts,
  listRemovableParts,
  listSwarmFiles,
  savePart,
  saveStart,
} from './swarm-files.ts'
import { LastBackups, readDigest } from './unchanged.ts'

/** A removal locks all other backups out, so hourly ones are removed this many at a time. */
const HOURLY_BATCH = 12
/** The repository for tests never holds a backup, so its password is no secret. */
const TEST_NAME = 'tsswarm-test'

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
  readonly #idle: IdleSeriesBook
  readonly #creations = new KeyedLock()
  readonly #lastBackups = new LastBackups()
  #cleaned: Promise<void> | undefined

  constructor({
    programs,
    stateDirectory,
    runDirectory,
    log,
    answerMs = MINUTE_MS,
  }: ResticOptions) {
    const cacheDirectory = join(stateDirectory, 'restic')
    this.#host = {
      programs,
      cacheDirectory,
      sshDirectory: join(runDirectory, 'ssh'),
      answerMs,
      prefix: [],
    }
    this.#idle = new IdleSeriesBook(log)
    this.#removals = new Removals(this.#host, log)
  }

  list({ access, name }: ListRequest, signal: AbortSignal): Promise<readonly StoredBackup[]> {
    return this.#read(access, signal, async (repository) => {
      await repository.probe()
      const backups = await listBackups(repository, name)
      return backups.map(({ id, wallMs, bytes, owner, method, isEmpty, stack }) => ({
        id: shorten(id),
        wallMs,
        bytes,
        marks: { owner, method, isEmpty, stack },
      }))
    })
  }

  probe(request: ProbeRequest, signal: AbortSignal): Promise<void> {
    return this.#write(request.access, signal, async (repository) => {
      await this.#provide(repository, request)
      // This command writes a lock, as a backup does.
      await whileLocked(() => repository.runUnlocking(['list', 'keys']), signal)
    })
  }

  async probePlace(place: string, credentials: Uint8Array, signal: AbortSignal): Promise<void> {
    const address = `${place}/${TEST_NAME}`
    const password = Buffer.from(TEST_NAME)
    const access = { repository: address, password, credentials, formerPasswords: [] }
    // restic succeeds even if it cannot delete its lock.
    const onText = (line: string): void => {
      if (/^Remove\(|error while unlocking/.test(line)) throw newFailure(address, [line])
    }
    await this.#use(access, signal, async (repository) => {
      await this.#createIfMissing(repository, access)
      await repository.run(['list', 'keys'], { onText })
    }).catch((error: unknown) => {
      if (!hasCause(error, 'password', 'damaged')) throw error
      throw refusal(`${address} is damaged: delete it, because it serves only for tests`)
    })
  }

  backUp(request: BackupRequest, options: JobOptions): Promise<BackupResult> {
    const { access, name, owner, care, stack, partners } = request
    const host = isInBackground(request) ? withLowPriority(this.#host) : this.#host
    const backUp = async (repository: Repository): Promise<BackupResult> => {
      const digest = mayReuse(request) ? await readDigest(host, request, options.signal) : undefined
      const last = this.#lastBackups.find(owner.volumeId, digest)
      // The other backups of a set must name the one that stands for this volume.
      const isNamed = !stack?.setId || stack.members.get(owner.volumeId) === last?.snapshot
      const reused = last && isNamed ? await findIfNewest(repository, request, last) : undefined
      const { snapshot, bytes } = reused ?? (await this.#saveWhole(repository, request, options))
      const all = reused?.all ?? (await listBackups(repository, name, partners))
      const backups = all.filter((each) => each.host === name)
      const made = backups.findLast(({ id }) => id.startsWith(snapshot))
      if (made === undefined)
        throw new SwarmError('data-loss', `${access.repository} does not list the new backup`)
      if (!reused) this.#lastBackups.note(owner.volumeId, digest, { snapshot, bytes })
      const expired = listDue(all, made, request)
      const expiredIds = care === 'none' ? expired.map(({ id }) => toExpiredId(id)) : []
      await this.#forget(repository, access, owner.volumeId, care === 'none' ? [] : expired)
      const left = backups.filter((each) => !expired.includes(each))
      const place = await readPlace(access.repository, this.#host.cacheDirectory)
      const isFirst = !reused && backups.length === 1
      const facts = { ...toFacts(made, left, stack), place, isFirst, expiredIds }
      return { snapshot, bytes, facts }
    }
    return this.#write(access, options.signal, backUp, host)
  }

  async findUnchanged(request: BackupRequest, signal: AbortSignal): Promise<string | undefined> {
    if (!mayReuse(request)) return undefined
    const digest = await readDigest(withLowPriority(this.#host), request, signal)
    return this.#lastBackups.find(request.owner.volumeId, digest)?.snapshot
  }

  async prune(access: BackupAccess, ids: readonly string[], signal: AbortSignal): Promise<void> {
    const known = await this.#choose(access, signal)
    signal.throwIfAborted()
    // A restic that is killed leaves its lock, which would keep all other nodes out for half an hour.
    const pruned = this.#use(
      known,
      new AbortController().signal,
      (repository) => pruneNow(repository, ids, signal),
      withLowPriority(this.#host),
    )
    await Promise.race([pruned, once(signal, 'abort')])
    signal.throwIfAborted()
  }

  restore(request: RestoreRequest, options: JobOptions): Promise<BackupResult> {
    const { access, name, terms } = request
    return this.#read(access, options.signal, async (repository) => {
      await repository.probe()
      const wish = { ...request, repository: access.repository }
      const all = await listBackups(repository, name, terms?.stack?.partners)
      const fitting = chooseFitting(all, wish)
      if (typeof fitting === 'string') throw refusal(fitting, 'failed-precondition')
      const { backup: chosen, marks, newerWallMs } = fitting
      const { id, owner } = chosen
      const contents = await readContents(repository, id)
      const totalBytes = contents.bytes
      const folder = (await request.provideFolder?.(contents)) ?? request.folder
      await restoreInto(
        this.#host.programs,
        repository,
        { ...request, id, folder, totalBytes },
        options,
      )
      const origin = getOrigin(owner, terms?.owner ?? owner)
      const facts = {
        ...toFacts(chosen, [], marks),
        origin,
        newerWallMs,
        isEmpty: totalBytes === 0,
      }
      return { snapshot: shorten(id), bytes: totalBytes, facts }
    })
  }

  async check(request: CheckRequest, options: JobOptions): Promise<BackupFacts> {
    const { access, name, volumeId, folder, care } = request
    const host = withLowPriority(this.#host)
    const check = async (repository: Repository): Promise<BackupFacts> => {
      await repository.probe()
      const backups = await listBackups(repository, name)
      const newest = backups.findLast(({ owner }) => owner.volumeId === volumeId)
      if (newest === undefined)
        throw new SwarmError('data-loss', `${access.repository} has no backup of volume ${name}`)
      if (care !== 'none') await checkRepository(repository, options.signal)
      await tryRestore(host.programs, repository, { ...newest, folder }, options)
      if (care !== 'none') await this.#idle.search(repository)
      return toFacts(newest, backups)
    }
    return this.#use(await this.#choose(access, options.signal), options.signal, check, host)
  }

  backUpSwarm(request: SwarmBackupRequest, signal: AbortSignal): Promise<SwarmBackupResult> {
    const { access, series } = request
    const backUp = async (repository: Repository): Promise<SwarmBackupResult> => {
      const { snapshot, bytes } = await this.#saveSwarm(repository, request, signal)
      const listing = await listSwarmFiles(repository, request)
      const made = getWhole(listing, repository, snapshot)
      if (request.checks) {
        await checkRepository(repository, signal)
        await copySwarmFile(repository, made, newSink())
        await this.#idle.search(repository)
      }
      const expired = listExpired(listing.files, made.file, request.findRetention())
      const unused = await listRemovableParts(repository, listing)
      await this.#forget(repository, access, series, [...expired, ...unused])
      const place = await readPlace(access.repository, this.#host.cacheDirectory)
      return { snapshot: shorten(snapshot), bytes: bytes + countPartBytes(made.parts), place }
    }
    const host = request.isRequested ? this.#host : withLowPriority(this.#host)
    return this.#use(access, signal, backUp, host)
  }

  listSwarmBackups(
    access: BackupAccess,
    signal: AbortSignal,
  ): Promise<readonly StoredSwarmBackup[]> {
    return this.#use(access, signal, async (repository) => {
      await repository.probe()
      const listing = await listSwarmFiles(repository)
      return listing.files.map((file) => ({
        id: shorten(file.id),
        wallMs: file.wallMs,
        // An old restic records no size.
        bytes: file.bytes && file.bytes + countPartBytes(listParts(listing, file)),
        swarmId: file.host,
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
    const copied = this.#use(access, both, async (repository) =>
      copySwarmFile(repository, getWhole(await listSwarmFiles(repository), repository, id), file),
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
    return [...this.#removals.listWarnings(), ...this.#idle.listWarnings()]
  }

  /** Resolves when the old backups that earlier calls gave up have been removed. */
  settle(): Promise<void> {
    return this.#removals.settle()
  }

  /** Uses a repository of volumes, which may know only a former password. */
  async #read<T>(
    access: BackupAccess,
    signal: AbortSignal,
    use: (repository: Repository) => Promise<T>,
  ): Promise<T> {
    return this.#use(await this.#choose(access, signal), signal, use)
  }

  /** The user may have kept only the new password, so it must open what is written from now on. */
  async #write<T>(
    access: BackupAccess,
    signal: AbortSignal,
    use: (repository: Repository) => Promise<T>,
    host: ResticHost = this.#host,
  ): Promise<T> {
    const addIfNew = async (): Promise<void> => {
      const known = await this.#choose(access, signal)
      if (known === access) return
      await this.#use(known, signal, (repository) =>
        whileLocked(() => addPassword(repository, access.password), signal),
      )
    }
    if (access.formerPasswords.length > 0) await this.#creations.run(access.repository, addIfNew)
    return this.#use(access, signal, use, host)
  }

  #choose(access: BackupAccess, signal: AbortSignal): Promise<BackupAccess> {
    return chooseAccess(access, (each) => this.#use(each, signal, (opened) => opened.probe()))
  }

  async #use<T>(
    access: BackupAccess,
    signal: AbortSignal,
    use: (repository: Repository) => Promise<T>,
    host: ResticHost = this.#host,
  ): Promise<T> {
    // A daemon that was killed may have left the sockets of agents behind.
    this.#cleaned ??= rm(this.#host.sshDirectory, { recursive: true, force: true })
    await this.#cleaned
    return withRepository(host, access, signal, use)
  }

  /**
   * restic also calls a backup incomplete if it had to store again what the repository had lost. A
   * second pass tells the two apart. It builds on the first one, so it is short.
   */
  async #saveWhole(
    repository: Repository,
    request: BackupRequest,
    options: JobOptions,
  ): Promise<BackupResult> {
    const { access } = request
    const save = (): Promise<Saved> => saveFolder(repository, request, options)
    await this.#provide(repository, request)
    const first = await this.#save(request, save, options.signal)
    if (first.flaw === undefined) return first
    const flawed = [first.snapshot]
    try {
      const second = await whileLocked(save, options.signal)
      if (second.flaw === undefined) return second
      flawed.push(second.snapshot)
      throw new SwarmError('data-loss', second.flaw)
    } finally {
      await this.#removals.forget(repository, access, first.snapshot, flawed)
    }
  }

  #save<T>(
    request: BackupRequest | SwarmBackupRequest,
    save: () => Promise<T>,
    signal: AbortSignal,
  ): Promise<T> {
    const isPatient = !request.isRequested && !('method' in request && request.method === 'stopped')
    const attempts = isPatient ? PATIENT_ATTEMPTS : undefined
    return whileLocked(save, signal, attempts).catch((error) => {
      // The data of the failed backup would keep the disk full.
      if (hasCause(error, 'full', 'sftp-failure')) this.#removals.prune(request.access)
      throw error
    })
  }

  /** A backup that is checked or asked for sends all images, and so repairs what the repository has lost. */
  async #saveSwarm(
    repository: Repository,
    request: SwarmBackupRequest,
    signal: AbortSignal,
  ): Promise<BackupResult> {
    await this.#provide(repository, request)
    const { blobs, readBlobs, readStart } = await request.open()
    const mayKeep = blobs.length > 0 && !request.checks && !request.isRequested
    const listing = mayKeep ? await listSwarmFiles(repository, request) : { files: [], parts: [] }
    const { kept, fresh } = planParts(blobs, listParts(listing, listing.files.at(-1)))
    const added: (Part & BackupResult)[] = []
    try {
      for (const each of fresh) {
        const save = (): Promise<Part & BackupResult> =>
          savePart(repository, request, each, () => readBlobs(each))
        added.push(await this.#save(request, save, signal))
      }
      const parts = [...kept, ...added]
      const open = (): AsyncIterable<Uint8Array> => readStart(parts.flatMap((part) => part.blobs))
      return await this.#save(request, () => saveStart(repository, request, parts, open), signal)
    } catch (error) {
      // After another failure the start may be stored, so later backups decide about the parts.
      const ids = added.map(({ snapshot }) => snapshot)
      if (ids.length > 0 && hasCause(error, 'full', 'sftp-failure'))
        await this.#removals.forget(repository, request.access, ids.join(), ids)
      throw error
    }
  }

  async #forget(
    repository: Repository,
    access: BackupAccess,
    subject: string,
    expired: readonly Snapshot[],
  ): Promise<void> {
    const ids = expired.slice(0, EXPIRED_MAX).map(({ id }) => id)
    if (ids.length === 0) this.#removals.repeatFailed(access)
    else await this.#removals.forget(repository, access, subject, ids)
  }

  async #provide(
    repository: Repository,
    request: ProbeRequest | SwarmBackupRequest,
  ): Promise<void> {
    if (!request.expectsRepository) return this.#createIfMissing(repository, request.access)
    if (await exists(repository)) return
    await checkNoBackups(repository.address)
    const command = 'name' in request ? `volume backup ${request.name}` : 'backup run'
    throw new SwarmError(
      'data-loss',
      `the repository at ${repository.address} is gone: bring it back, for example by mounting its share, or begin a new one with 'tsswarm ${command} --start-again'`,
    )
  }

  async #createIfMissing(repository: Repository, access: BackupAccess): Promise<void> {
    if (await exists(repository)) return
    // Two restics that create one repository at once both succeed, and leave it unreadable. The
    // managers keep different nodes from doing that (`manager/volumes/jobs.ts`).
    await this.#creations.run(repository.address, async () => {
      if (await exists(repository)) return
      await checkNoBackups(repository.address)
      // A job that is cancelled halfway through this would leave a key without a repository.
      const limit = AbortSignal.timeout(2 * this.#host.answerMs)
      await this.#use(access, limit, (uncancelled) => uncancelled.create())
    })
  }
}

/** No user, no deployment and no stopped task waits for such a backup. */
function isInBackground({ isRequested, isAwaited, method }: BackupRequest): boolean {
  return !isRequested && !isAwaited && method !== 'stopped'
}

function isHourly({ isRequested, keep }: BackupRequest): boolean {
  return !isRequested && Boolean(keep?.hourly)
}

function mayReuse(request: BackupRequest): boolean {
  return isHourly(request) && request.method === 'snapshot'
}

/** Returns the backups to give up now. `backups` include those of the partners. */
function listDue(
  backups: readonly Snapshot[],
  made: Snapshot,
  request: BackupRequest,
): readonly Snapshot[] {
  const { keep, keepBackupIds = [], partners = new Map() } = request
  const inSets = listKeptInSets(backups, made, [...partners.keys()], keep)
  const expired = listExpired(backups, made, keep, [...keepBackupIds, ...inSets])
  const isBatched = isHourly(request) && request.care !== 'none'
  return isBatched && expired.length < HOURLY_BATCH ? [] : expired.slice(0, EXPIRED_MAX)
}

/** Adds the listed backups to `last`, if a restore would take it. A real backup names any fault. */
async function findIfNewest(
  repository: Repository,
  { name, partners }: BackupRequest,
  last: BackupResult,
): Promise<(BackupResult & { readonly all: readonly Snapshot[] }) | undefined> {
  const all = await listBackups(repository, name, partners).catch(() => [])
  const newest = all.findLast(({ host }) => host === name)
  return newest?.id.startsWith(last.snapshot) ? { ...last, all } : undefined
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

function toFacts(backup: Snapshot, all: readonly Snapshot[], marks?: StackMarks): BackupFacts {
  const { wallMs, method, isEmpty, owner } = backup
  const own = all.filter((each) => each.owner.volumeId === owner.volumeId && !each.isEmpty)
  const oldestWallMs = own[0]?.wallMs ?? 0
  const stack = marks && { ...marks, members: new Map() }
  return { ...emptyBackupFacts, wallMs, method, isEmpty, count: own.length, oldestWallMs, stack }
}

function shorten(id: string): string {
  return id.slice(0, BACKUP_ID_LENGTH)
}
