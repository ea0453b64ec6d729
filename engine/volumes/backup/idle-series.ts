/**
 * Finds the series of backups that get no new ones. No retention applies to them, so they stay until
 * a user deletes them. The check of a repository looks for them, and `doctor` shows the result.
 */
import { formatBytes } from '../../../lib/amount.ts'
import { DAY_MS } from '../../../lib/clock.ts'
import { numberAt } from '../../../lib/json/json.ts'
import type { Log } from '../../../lib/log.ts'
import { BACKUP_ID_LENGTH } from '../../../rules/data/backup-choice.ts'
import { formatDays, IDLE_MS } from '../../../rules/data/leftovers.ts'
import { listSnapshots, type Snapshot, VOLUME_TAG } from './listing.ts'
import type { Repository } from './repository.ts'
import { PART_TAG, SWARM_TAG } from './swarm-files.ts'

const SERIES_MAX = 5
const IDS_MAX = 60
/** Checks are weekly, and the next one may run on another node. */
const VALID_MS = 8 * DAY_MS

export type IdleSeries = {
  /** They are never empty, and the oldest is first. */
  readonly backups: readonly Snapshot[]
  readonly idleMs: number
  /** Whether newer backups with data have the same name. */
  readonly isReplaced: boolean
}

/** `all` are the backups in a repository, oldest first. The series with the most backups is first. */
export function listIdleSeries(all: readonly Snapshot[], wallMs: number): readonly IdleSeries[] {
  return [...Map.groupBy(all, ({ host }) => host).values()]
    .flatMap((named) => {
      const series = Map.groupBy(named, ({ seriesTag, owner }) => `${owner.volumeId} ${seriesTag}`)
      return [...series.values()].map((backups) => {
        const lastMs = backups.at(-1)?.wallMs ?? 0
        const isReplaced = named.some((each) => each.wallMs > lastMs && !each.isEmpty)
        return { backups, idleMs: wallMs - lastMs, isReplaced }
      })
    })
    .filter(({ idleMs }) => idleMs > IDLE_MS)
    .sort((a, b) => b.backups.length - a.backups.length)
}

export class IdleSeriesBook {
  readonly #found = new Map<
    string,
    { readonly wallMs: number; readonly lines: readonly string[] }
  >()
  readonly #log: Log

  constructor(log: Log) {
    this.#log = log
  }

  /** It never fails, because that would make a good repository fail its check. */
  search(repository: Repository): Promise<void> {
    return this.#search(repository).catch((error: unknown) =>
      this.#log.warn({ error }, 'could not look for backups of earlier series'),
    )
  }

  async #search(repository: Repository): Promise<void> {
    const wallMs = Date.now()
    const tags = [VOLUME_TAG, SWARM_TAG, PART_TAG].map((tag) => `--tag=${tag}`)
    const all = await listSnapshots(repository, tags)
    const idle = listIdleSeries(all, wallMs)
    const lines: string[] = []
    for (const series of idle.slice(0, SERIES_MAX)) lines.push(await describe(repository, series))
    if (idle.length > SERIES_MAX)
      lines.push(
        `${repository.address} has more series that get no new backups (${idle.length - SERIES_MAX}): list them with 'restic snapshots'`,
      )
    this.#found.set(repository.address, { wallMs, lines })
  }

  listWarnings(): readonly string[] {
    return [...this.#found.values()].flatMap(({ wallMs, lines }) =>
      Date.now() - wallMs < VALID_MS ? lines : [],
    )
  }
}

async function describe(repository: Repository, series: IdleSeries): Promise<string> {
  const { idleMs, isReplaced } = series
  const isPart = ({ tags }: Snapshot): boolean => tags.includes(PART_TAG)
  const backups = series.backups.filter((each) => !isPart(each))
  // The images go last, because each backup that stays may need them.
  const all = [...backups, ...series.backups.filter(isPart)]
  const ids = all.slice(0, IDS_MAX).map(({ id }) => id.slice(0, BACKUP_ID_LENGTH))
  let bytes = 0
  await repository.run(['stats', '--json', '--no-lock', '--mode=raw-data', ...ids], {
    onJson: (json) => {
      bytes = numberAt(json, 'total_size')
    },
  })
  const subject = `${all[0]?.isOfSwarm ? 'swarm' : 'volume'} ${all[0]?.host}`
  const count = `${backups.length} ${backups.length === 1 ? 'backup' : 'backups'}`
  const what = isReplaced
    ? `${count} of an earlier series of ${subject}`
    : `${count} of ${subject}, which has no newer ones`
  const which = ids.length < all.length ? `the oldest ${ids.length}` : 'them'
  return `${repository.address} keeps ${what}, and the last is ${formatDays(idleMs)} old: if you do not need them, 'restic forget --prune ${ids.join(' ')}' deletes ${which} and frees up to ${formatBytes(bytes)}; the next check of the backups updates this line`
}
