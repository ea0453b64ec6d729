/**
 * Decides whether the production settings back a volume up every hour or every night, and keeps
 * hourly backups quiet (docs/production.md). `../volumes/protection.ts` stores the schedule.
 */
import { HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import { sha256 } from '../../../lib/crypto.ts'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { isEqual } from '../../../lib/equal.ts'
import type { BackupRetention, BackupSettings } from '../../../proto/gen/specs.ts'
import { emptyBackupStatus, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import { wantsFileSystem } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { findNightlyBackup, getProduction } from '../production.ts'
import { hasOwnBackup } from '../volumes/backups.ts'

/** The backups of a volume, and what the production settings have given to them. */
export type GivenBackup = Readonly<Record<'settings' | 'given', BackupSettings | undefined>>

const KEPT_HOURS = 48
/** The last minutes stay free, so that a backup that waits for its turn still begins in its hour. */
const MINUTES = 55
const FAILURES_MAX = 2

/**
 * Gives the backups their times and their retention, unless a user has chosen those. `volume` has
 * the form that it is to get. A given period of 0 records that the schedule is the user's.
 */
export function withGivenSchedule(
  view: View,
  volume: SwarmVolume,
  backup: GivenBackup,
): GivenBackup {
  const { settings, given } = backup
  const nightly = findNightlyBackup(getProduction(view), 'volumes')
  if (!nightly?.keep || !settings || !given) return backup
  const declared = volume.declared?.backup
  const last = volume.production?.given?.backup ?? nightly
  const isOurs =
    last.everyMs > 0 &&
    settings.everyMs === last.everyMs &&
    settings.atMs === last.atMs &&
    !declared?.everyMs &&
    !declared?.atMs
  if (!isOurs) {
    // A file that names only a time of day means the same for a volume that was hourly and a new one.
    const isDaily =
      declared?.atMs &&
      !declared.everyMs &&
      settings.everyMs === HOUR_MS &&
      last.everyMs === HOUR_MS
    const everyMs = isDaily ? nightly.everyMs : settings.everyMs
    return { settings: { ...settings, everyMs }, given: { ...given, everyMs: 0 } }
  }
  const isOurPlace = isEqual(settings.destination, nightly.destination)
  const isOurKeep = isOurPlace && last.keep && isEqual(settings.keep, last.keep) && !declared?.keep
  const isHourly =
    !settings.stop &&
    wantsFileSystem(volume.settings) &&
    (isOurPlace || last.everyMs === HOUR_MS) &&
    suitsHours(settings.keep)
  // The hour stays, so that a user who asks for a period of a day gets the night again.
  const times = isHourly
    ? { everyMs: HOUR_MS, atMs: nightly.atMs + getMinute(volume) * MINUTE_MS }
    : { everyMs: nightly.everyMs, atMs: nightly.atMs }
  const keep = isOurKeep ? { ...nightly.keep, hourly: isHourly ? KEPT_HOURS : 0 } : undefined
  return {
    settings: { ...settings, ...times, keep: keep ?? settings.keep },
    given: { ...given, ...times, keep },
  }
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
export function isBackedUpHourly({ settings, production }: SwarmVolume): boolean {
  const { everyMs = 0, keep } = settings?.backup ?? {}
  const isMeant = Boolean(keep?.hourly) || production?.given?.backup?.everyMs === HOUR_MS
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
