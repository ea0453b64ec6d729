/**
 * Decides whether a volume is backed up every hour or every night, and keeps
 * hourly backups quiet (docs/production.md). `../volumes/protection.ts` stores the schedule.
 */
import { HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { sha256 } from '../../../lib/crypto.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { isEqual } from '../../../lib/equal.ts'
import type { BackupRetention, BackupSettings } from '../../../proto/gen/specs.ts'
import { emptyBackupStatus, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import { wantsFileSystem } from '../../../rules/volume-settings.ts'
import { hasOwnBackup } from '../volumes/backups.ts'
import { isStated, isWithheld } from '../volumes/stated-settings.ts'

const KEPT_HOURS = 48
/** The last minutes stay free, so that a backup that waits for its turn still begins in its hour. */
const MINUTES = 55
const FAILURES_MAX = 2

/**
 * Gives the backups their times and their retention, unless a user has stated those. `volume` has
 * the form that it is to get.
 */
export function withDefaultSchedule(
  volume: SwarmVolume,
  backup: BackupSettings,
  nightly: BackupSettings,
): BackupSettings {
  if (backup.everyMs === 0 || isStated(volume, 'backup.every')) return backup
  // A file that names only a time of day means the same for a volume that was hourly and a new one.
  if (isStated(volume, 'backup.at')) return { ...backup, everyMs: nightly.everyMs }
  const isOurPlace = isEqual(backup.destination, nightly.destination)
  const isHourly =
    !backup.stop &&
    wantsFileSystem(volume.settings) &&
    !isWithheld(volume, 'hourly') &&
    (isOurPlace || backup.everyMs === HOUR_MS) &&
    suitsHours(backup.keep)
  // The hour stays, so that a user who asks for a period of a day gets the night again.
  const times = isHourly
    ? { everyMs: HOUR_MS, atMs: nightly.atMs + getMinute(volume) * MINUTE_MS }
    : { everyMs: nightly.everyMs, atMs: nightly.atMs }
  const keep =
    isOurPlace && !isStated(volume, 'backup.keep')
      ? nightly.keep && { ...nightly.keep, hourly: isHourly ? KEPT_HOURS : 0 }
      : backup.keep
  return { ...backup, ...times, keep }
}

/** A retention of the last few would lose its older days, and none would keep every hour for ever. */
function suitsHours(keep: BackupRetention | undefined): boolean {
  return keep !== undefined && (keep.hourly > 0 || keep.last <= keep.daily)
}

/** The volumes of a stack have the same minute, so that their backups are close together. */
function getMinute({ name, labels }: SwarmVolume): number {
  const [high = 0, low = 0] = sha256(new TextEncoder().encode(labels.get(STACK_LABEL) ?? name))
  return (high * 256 + low) % MINUTES
}

/** Returns whether the volume is backed up so often that one scheduled backup matters little. */
export function isBackedUpHourly(volume: SwarmVolume): boolean {
  const { everyMs = 0, keep } = volume.settings?.backup ?? {}
  const isMeant =
    Boolean(keep?.hourly) || (volume.production !== undefined && !isStated(volume, 'backup.every'))
  return isMeant && everyMs > 0 && everyMs <= HOUR_MS
}

/** Returns whether the last backup has failed, and its next attempts may still make up for that. */
export function isPassingFailure(volume: SwarmVolume): boolean {
  const { error, failures, failedWallMs, succeededWallMs, owedWallMs } =
    volume.backups ?? emptyBackupStatus
  const last = volume.outcomes.findLast(({ kind }) => kind === 'backup')
  const wasRequested = last?.cause === 'request' && last.endedWallMs === failedWallMs
  if (error === '' || wasRequested || owedWallMs > 0) return false
  const isRecent = hasOwnBackup(volume) && failedWallMs < succeededWallMs + 2 * HOUR_MS
  return isBackedUpHourly(volume) && isRecent && failures <= FAILURES_MAX
}
