/**
 * Keeps a database from backups that would not protect it: those of files that change while they are
 * read, and those on the disk of its own home. A schedule that makes such backups already goes on,
 * because they are better than none, and neither the status nor the protection table counts them.
 */
import type { BackupSettings } from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { getBackupSchedule } from '../backup-schedule.ts'
import { findUsersDatabase } from '../volumes/databases.ts'

/** Returns the well-known database whose files the volume holds, or ''. */
export function findDatabase(view: View, volume: SwarmVolume): string {
  return volume.database || findUsersDatabase(view, volume)
}

/** Returns whether this backup of the volume must not be made without a snapshot. */
export function needsSnapshotForDatabase(
  view: View,
  volume: SwarmVolume,
  backup: BackupSettings | undefined,
): boolean {
  if (backup === undefined || backup.stop || backup.command.length === 0) return false
  const isHabit = volume.backups?.method === 'live' && backup.everyMs > 0
  return !isHabit && findDatabase(view, volume) !== ''
}

/**
 * Returns whether the backup under way must fail if its repository is on the home's own disk. A swarm
 * without a better place still gets its way back from before each deployment.
 */
export function refusesOwnDisk(view: View, volume: SwarmVolume): boolean {
  const { backups, operation, nodeId } = volume
  const isHabit =
    backups?.place === 'own-disk' &&
    backups.nodeId === nodeId &&
    backups.repository === operation?.backup?.destination?.repository
  const hasBetter = getBackupSchedule(view).succeeded?.result?.place === 'remote'
  return hasBetter && !isHabit && findDatabase(view, volume) !== ''
}

/** Returns why the last backup of a database does not protect it. */
export function findDatabaseFlaw(view: View, volume: SwarmVolume): 'live' | 'own-disk' | undefined {
  const { method, place } = volume.backups ?? {}
  const flaw = method === 'live' ? method : place === 'own-disk' ? place : undefined
  return flaw && findDatabase(view, volume) !== '' ? flaw : undefined
}
