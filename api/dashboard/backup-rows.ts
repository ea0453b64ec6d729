/** Builds the dashboard's row about the backups of the swarm itself. */
import { getBackupSchedule } from '../../manager/model/backup-schedule.ts'
import type { View } from '../../manager/store/view.ts'
import type { BackupRow } from '../../rules/api/overview.ts'

export function listBackupRows(view: View): ReadonlyMap<string, BackupRow> {
  const { settings, run, succeeded } = getBackupSchedule(view)
  if (settings === undefined) return new Map()
  const row = {
    Repository: settings.destination?.repository ?? '',
    BackedUp: succeeded?.startedWallMs ?? 0,
    IsRunning: run !== undefined,
  }
  return new Map([['swarm', row]])
}
