/**
 * Removes backups from repositories. restic does that only under an exclusive lock, which it does
 * not get while any node backs up, and freeing the space can take long. The volume's tasks may be
 * stopped for the backup, so a job makes only one quick attempt, and the rest happens after the job.
 * A failure is a warning: it leaves more backups than were asked for, and the next job tries again.
 * In a repository that volumes share, the managers order one job that removes the backups of all.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { type Backoff, backoffMs } from '../../../lib/backoff.ts'
import { MINUTE_MS, SECOND_MS } from '../../../lib/clock.ts'
import { messageOf } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import { systemRandom } from '../../../lib/io/random.ts'
import { type Json, listAt } from '../../../lib/json/json.ts'
import type { Log } from '../../../lib/log.ts'
import type { BackupAccess } from '../../../proto/gen/volumes.ts'
import { EXPIRED_MAX, toExpiredId } from '../../../rules/data/backup-retention.ts'
import { hasCause } from './failures.ts'
import { listSnapshotIds } from './listing.ts'
import { whileLocked } from './locks.ts'
import { type Repository, type ResticHost, withLowPriority, withRepository } from './repository.ts'

const RETRY: Backoff = { baseMs: 2 * SECOND_MS, maxMs: 10 * MINUTE_MS }
/** The attempts last for about six hours. */
const ATTEMPTS_MAX = 56

/** Removes those of the backups that are still there, and frees their space. */
export async function pruneNow(
  repository: Repository,
  expiredIds: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const expired = new Set(expiredIds)
  const ids = (await listSnapshotIds(repository)).filter((id) => expired.has(toExpiredId(id)))
  const run = (...args: readonly string[]): Promise<number> =>
    whileLocked(() => repository.runUnlocking(args), signal)
  for (let at = 0; at < ids.length; at += EXPIRED_MAX)
    await run('forget', ...ids.slice(at, at + EXPIRED_MAX))
  await run('prune')
}

export class Removals {
  readonly #host: ResticHost
  readonly #log: Log
  readonly #turns = new KeyedLock()
  /** The commands that wait or run, by repository and subject. A newer one replaces its like. */
  readonly #wanted = new Map<string, readonly string[]>()
  readonly #loops = new Set<Promise<void>>()
  /** Why the last removal has failed, by repository. */
  readonly #failures = new Map<string, string>()

  constructor(host: ResticHost, log: Log) {
    this.#host = withLowPriority(host)
    this.#log = log
  }

  /** Runs `restic forget` with `choice` now if it can, and otherwise later. It never throws. */
  async forget(
    repository: Repository,
    access: BackupAccess,
    subject: string,
    choice: readonly string[],
  ): Promise<void> {
    let isAnyRemoved = true
    const onJson = (groups: Json): void => {
      isAnyRemoved = listAt(groups).some((group) => listAt(group, 'remove').length > 0)
    }
    this.#wanted.delete(keyOf(access, subject))
    try {
      await repository.run(['forget', '--json', ...choice], { onJson })
      if (isAnyRemoved) this.prune(access)
      else this.repeatFailed(access)
    } catch {
      this.#runLater(access, subject, ['forget', '--prune', ...choice])
    }
  }

  /** Frees the space that no backup needs, as soon as no other restic uses the repository. */
  prune(access: BackupAccess): void {
    this.#runLater(access, 'prune', ['prune'])
  }

  /** Frees the space again if the last attempt has failed. */
  repeatFailed(access: BackupAccess): void {
    if (this.#failures.has(access.repository)) this.prune(access)
  }

  listWarnings(): readonly string[] {
    return [...this.#failures].map(
      ([repository, reason]) =>
        `old backups could not be removed from ${repository} (${reason}): remove the cause, and the next backup tries again`,
    )
  }

  /** Resolves when nothing is left to remove. */
  async settle(): Promise<void> {
    while (this.#loops.size > 0) await Promise.all(this.#loops)
  }

  #runLater(access: BackupAccess, subject: string, args: readonly string[]): void {
    const key = keyOf(access, subject)
    this.#wanted.set(key, args)
    const loop = this.#repeat(access, args, () => this.#wanted.get(key) === args)
      .catch((error) => {
        const { repository } = access
        this.#failures.set(repository, messageOf(error))
        this.#log.warn({ repository, error }, 'old backups could not be removed')
      })
      .finally(() => {
        if (this.#wanted.get(key) === args) this.#wanted.delete(key)
        this.#loops.delete(loop)
      })
    this.#loops.add(loop)
  }

  async #repeat(
    access: BackupAccess,
    args: readonly string[],
    isWanted: () => boolean,
  ): Promise<void> {
    // The end of the daemon ends the programs, and nothing else needs to.
    const { signal } = new AbortController()
    const run = async (): Promise<void> => {
      if (!isWanted()) return
      await withRepository(this.#host, access, signal, (each) => each.runUnlocking(args))
      this.#failures.delete(access.repository)
    }
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#turns.run(access.repository, run)
      } catch (error) {
        if (!hasCause(error, 'locked') || attempt === ATTEMPTS_MAX) throw error
      }
      await delay(backoffMs(attempt, systemRandom, RETRY), undefined, { ref: false })
    }
  }
}

function keyOf({ repository }: BackupAccess, subject: string): string {
  return `${repository}\n${subject}`
}
