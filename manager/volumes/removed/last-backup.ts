/**
 * Lets the removal of a volume wait for its last backup. The home repeats its request until the
 * backups have all writes, so nothing about the wait is stored. `../removal.ts` then takes the home away.
 */
import { refusal } from '../../../lib/errors.ts'
import {
  emptyBackupStatus,
  type SwarmVolume,
  type VolumeRemove,
} from '../../../proto/gen/volumes.ts'
import { formatLosses } from '../../../rules/data/accepted-losses.ts'
import { hasPausedBackups } from '../../model/backup-schedule.ts'
import { beginOperation } from '../operations.ts'
import { planBackup } from '../schedule.ts'
import type { Moment } from '../step.ts'

/**
 * Returns the volume with the backup that must end first, or undefined if it needs none. Throws if
 * that backup has failed, or cannot begin.
 */
export function awaitLastBackup(
  moment: Moment,
  volume: SwarmVolume,
  { canWait, awaitedId }: VolumeRemove,
): SwarmVolume | undefined {
  const { view, wallMs } = moment
  const { name, operation, outcomes, backups = emptyBackupStatus } = volume
  const backup = volume.settings?.backup
  // The schedule still runs if the control loop has not seen the last service go.
  const isOwed = backups.owedWallMs + backups.scheduledWallMs > 0 && !hasPausedBackups(view, volume)
  const isRunning = operation?.kind === 'backup'
  if (!isRunning && !(isOwed && backup?.everyMs)) return undefined
  if (!canWait)
    throw refusal(
      `volume ${name} needs its last backup first: run 'tsswarm volume backup ${name}', or wait for the one that is under way`,
      'failed-precondition',
    )
  if (isRunning || backup === undefined) return volume
  const plan =
    outcomes.find(({ id }) => id === awaitedId)?.error || planBackup(view, volume, backup)
  if (typeof plan === 'string') {
    const text = `the last backup of volume ${name} has failed (${plan}), so its latest writes would end with its files: repair that, and try again`
    throw refusal(formatLosses([{ volume: name, text }]), 'failed-precondition')
  }
  // This backup settles the debt, even if the clock has gone back since that began.
  const owing = { ...volume, backups: { ...backups, scheduledWallMs: 0, owedWallMs: wallMs } }
  return beginOperation(moment, [owing], () => ({ ...plan, cause: 'request' }))[0]
}
