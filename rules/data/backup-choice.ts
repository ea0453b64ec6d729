/**
 * Chooses the backup that a restore takes (docs/volume-backups.md). Volumes of several swarms and times can
 * have one name, so the newest backup may be the wrong one. In doubt, the user must name an id.
 */
import { formatMilliseconds } from '../../lib/amount.ts'
import { SECOND_MS } from '../../lib/clock.ts'
import {
  type BackupMarks,
  type BackupOrigin,
  type BackupOwner,
  emptyBackupOwner,
  type RestoreTerms,
} from '../../proto/gen/backups.ts'

export type MarkedBackup = Omit<BackupMarks, 'stack'> &
  Partial<Pick<BackupMarks, 'stack'>> & {
    readonly id: string
    readonly owner: BackupOwner
    /** When the backup began. */
    readonly wallMs: number
  }

export type BackupWish = {
  readonly repository: string
  readonly name: string
  /** The id of a backup or its beginning, or empty for the newest backup. */
  readonly snapshot: string
  readonly terms: RestoreTerms | undefined
}

export const BACKUP_ID_LENGTH = 8

const ORIGINS: Readonly<Record<BackupOrigin, string>> = {
  'this-volume': 'the present data',
  'replaced-data': 'other data of this volume',
  'other-volume': 'another volume of this name',
  'other-swarm': 'another swarm',
}

/** `backups` are those of the name, oldest first. Returns one of them, or why none is taken. */
export function chooseBackup<T extends MarkedBackup>(
  backups: readonly T[],
  wish: BackupWish,
): T | string {
  const { name, snapshot, terms } = wish
  const chosen = snapshot === '' ? chooseByTime(backups, wish) : chooseById(backups, wish)
  if (typeof chosen === 'string') return chosen
  const unmarked = chosen.owner.copiedFrom.filter((each) => !terms?.allowedSources.includes(each))
  if (unmarked.length > 0)
    return `backup ${shorten(chosen)} holds a copy of the data of stack ${unmarked.join(' and ')}, which keeps its grant and needs a password: add ${unmarked.map((each) => `--data-from ${each}`).join(' ')} to 'tsswarm volume restore'`
  if (terms === undefined || terms.allowsLive) return chosen
  const isLive = chosen.method === 'live' || (chosen.method === 'unknown' && terms.assumesLive)
  return isLive ? describeLiveRefusal(`backup ${shorten(chosen)}`, name) : chosen
}

function describeLiveRefusal(subject: string, name: string): string {
  return `${subject} holds files that were read while tasks could change them, so a database may be corrupt on them: get the dump with 'tsswarm volume restore ${name} --as ${name}_dump' and load it, or let tasks use the files with 'tsswarm volume restore ${name} --replace --allow-inconsistent'`
}

/** Says how the owner of a backup relates to the volume `own`. */
export function getOrigin(owner: BackupOwner, own: BackupOwner): BackupOrigin {
  if (owner.volumeId === own.volumeId)
    return owner.series === own.series ? 'this-volume' : 'replaced-data'
  const isKnown = owner.swarmId !== '' && own.swarmId !== ''
  return isKnown && owner.swarmId !== own.swarmId ? 'other-swarm' : 'other-volume'
}

function chooseById<T extends MarkedBackup>(
  backups: readonly T[],
  { repository, name, snapshot }: BackupWish,
): T | string {
  const matches = backups.filter(({ id }) => id.startsWith(snapshot))
  if (matches.length > 1)
    return `the ids of ${matches.length} backups begin with ${snapshot}: give more of the id`
  return (
    matches[0] ??
    `${repository} has no backup ${snapshot} of volume ${name}: see 'tsswarm volume backups ${name}'`
  )
}

/**
 * Series only rise, so the highest one with a backup until then was the volume's data. One that the
 * managers do not know is from another swarm that was restored from the same backup.
 */
function chooseByTime<T extends MarkedBackup>(backups: readonly T[], wish: BackupWish): T | string {
  const { repository, name, terms } = wish
  if (!terms?.untilWallMs || backups.length === 0) return chooseNewest(backups, wish)
  const { untilWallMs, owner: own = emptyBackupOwner } = terms
  const known = backups.filter(
    ({ owner }) => owner.volumeId === own.volumeId && owner.series <= own.series,
  )
  const candidates = known.length > 0 ? known : backups
  const earlier = candidates.filter(({ wallMs }) => wallMs <= untilWallMs)
  const lateMs = Math.ceil(((candidates[0]?.wallMs ?? 0) - untilWallMs) / SECOND_MS) * SECOND_MS
  if (earlier.length === 0)
    return `${repository} has no backup of volume ${name} from that time or before, because the oldest began ${formatMilliseconds(lateMs)} later: name a later time, or see 'tsswarm volume backups ${name}'`
  if (known.length === 0) return chooseNewest(earlier, wish)
  return earlier.reduce((best, each) => (each.owner.series >= best.owner.series ? each : best))
}

function chooseNewest<T extends MarkedBackup>(
  backups: readonly T[],
  { repository, name, terms }: BackupWish,
): T | string {
  const own = terms?.owner ?? emptyBackupOwner
  const newestOwn = backups.findLast(({ owner }) => owner.volumeId === own.volumeId)
  const newest = newestOwn ?? backups.at(-1)
  if (newest === undefined)
    return `${repository} has no backup of volume ${name}${terms?.isAutomatic ? '' : ": check the volume's name"}`
  if (terms === undefined) return newest
  const describe = (backup: T): string =>
    `${shorten(backup)} is ${backup.isEmpty ? 'empty' : `of ${ORIGINS[getOrigin(backup.owner, own)]}`}`
  const advice = `see 'tsswarm volume backups ${name}', and restore one with --backup ID`
  if (newestOwn === undefined && !terms.allowsForeign)
    return `volume ${name} has no backup of its own in ${repository}, and ${describe(newest)}: ${advice}`
  // A volume keeps the id of a removed one with its name, whose data nobody has asked for.
  if (terms.isAutomatic && !own.isContinued && newest.owner.series < own.series)
    return `volume ${name} has no backup since it began anew, and ${describe(newest)}: ${advice}`
  const rival = findRival(backups, newest, terms)
  if (rival === undefined) return newest
  return `it is not clear which backup of volume ${name} is meant, because ${describe(newest)}, and ${describe(rival)}: ${advice}`
}

/** Returns a backup that the user may want instead of `newest`. */
function findRival<T extends MarkedBackup>(
  backups: readonly T[],
  newest: T,
  { owner: own = emptyBackupOwner, isAutomatic }: RestoreTerms,
): T | undefined {
  const { volumeId, series } = newest.owner
  // A restored swarm does not mark its backups as continued while they are paused.
  const isOwnSeries = getOrigin(newest.owner, own) === 'this-volume'
  const isContinued = newest.owner.isContinued || (isOwnSeries && own.isContinued)
  const isOfSeries = ({ owner }: T): boolean => getOrigin(owner, newest.owner) === 'this-volume'
  const newestAt = backups.indexOf(newest)
  const earlier = backups.slice(0, backups.findIndex(isOfSeries))
  const earlierIds = new Set(earlier.map(({ owner }) => owner.volumeId))
  return backups.findLast((other, at) => {
    if (other.isEmpty) return false
    const isSameVolume = other.owner.volumeId === volumeId
    if (isSameVolume && newest.isEmpty) return true
    if (isOfSeries(other)) return false
    if (!isSameVolume && volumeId !== own.volumeId) return true
    // The volume was created again after the backup from which the swarm was restored.
    if (at > newestAt && other.owner.swarmId === own.swarmId) return true
    // The managers do not know a later series. It is from a drill, or from after their own backup.
    const isLater = isSameVolume && volumeId === own.volumeId && series > own.series
    if (isAutomatic) return isLater && !isContinued
    // A database fills a new volume at once, so its backup does not look empty.
    return isLater || (!isContinued && earlierIds.has(other.owner.volumeId))
  })
}

function shorten({ id }: MarkedBackup): string {
  return id.slice(0, BACKUP_ID_LENGTH)
}
