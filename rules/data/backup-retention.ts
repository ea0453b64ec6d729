/** Decides which backups a retention gives up (docs/volume-backups.md). */
import { DAY_MS, HOUR_MS } from '../../lib/clock.ts'
import type { BackupRetention } from '../../proto/gen/specs.ts'
import { getOrigin, type MarkedBackup } from './backup-choice.ts'

export type DatedBackup = MarkedBackup & {
  /** Whether a user has asked for it. */
  readonly isRequested: boolean
  /** The midnight in UTC of the date that the backup's node had. */
  readonly dayMs: number
  /** The year and month of that date. */
  readonly month: string
}

/** The first day of 1970 was a Thursday, and a week begins on Monday. */
const WEEK_OFFSET_DAYS = 3
const REQUESTED_MS = 2 * DAY_MS
/** A command line has a limit. The next backups remove the rest. */
export const EXPIRED_MAX = 500
/** With the usual eight digits, two of a repository's 100,000 backups would probably be confused. */
const EXPIRED_ID_LENGTH = 16

/** Returns the form in which the managers keep the id of an expired backup. */
export function toExpiredId(id: string): string {
  return id.slice(0, EXPIRED_ID_LENGTH)
}

/**
 * Returns the backups that `made` displaces. `backups` include it, oldest first. A backup displaces
 * only those of its own series, and an empty one displaces only empty ones. `keepIds` are the ids,
 * or their beginnings, of backups that stay in any case.
 */
export function listExpired<T extends DatedBackup>(
  backups: readonly T[],
  made: T,
  keep: BackupRetention | undefined,
  keepIds: readonly string[] = [],
): readonly T[] {
  if (keep === undefined || !Object.values(keep).some(Boolean)) return []
  const series = backups.filter(({ owner }) => getOrigin(owner, made.owner) === 'this-volume')
  const alike = series.filter(({ isEmpty }) => isEmpty === made.isEmpty)
  const kept = new Set([
    ...series.filter(({ id }) => keepIds.some((each) => each !== '' && id.startsWith(each))),
    // With a clock that was set back, the new backup is not the last one.
    made,
    ...listKept(alike, keep, made.wallMs),
  ])
  return (made.isEmpty ? alike : series).filter((each) => !kept.has(each))
}

/** Returns the backups that one of the retention's rules keeps at this time. They come oldest first. */
export function listKept<T extends DatedBackup>(
  backups: readonly T[],
  keep: BackupRetention,
  nowWallMs: number,
): readonly T[] {
  const listLast = (count: number, getPeriod: (backup: T) => string | number): readonly T[] =>
    [...new Map(backups.map((each) => [getPeriod(each), each])).values()].reverse().slice(0, count)
  // Users also back up damaged data before they try a repair. The good data is then in the one before.
  const requested = backups.flatMap(({ isRequested, wallMs }, at) =>
    isRequested && nowWallMs - wallMs < REQUESTED_MS
      ? backups.slice(Math.max(0, at - 1), at + 1)
      : [],
  )
  return [
    ...requested,
    ...listLast(keep.last, ({ id }) => id),
    ...listLast(keep.hourly, ({ wallMs }) => Math.floor(wallMs / HOUR_MS)),
    ...listLast(keep.daily, ({ dayMs }) => dayMs),
    ...listLast(keep.weekly, ({ dayMs }) => Math.floor((dayMs / DAY_MS + WEEK_OFFSET_DAYS) / 7)),
    ...listLast(keep.monthly, ({ month }) => month),
  ]
}
