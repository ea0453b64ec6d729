/** Builds the dashboard's row about the backups of the swarm itself. */
import { getBackupSchedule } from '../../manager/model/backup-schedule.ts'
import type { View } from '../../manager/store/view.ts'
import { checkBackups } from '../doctor/backup-findings.ts'
import type { BackupRow } from './overview.ts'

export function listBackupRows(view: View, wallMs: number): ReadonlyMap<string, BackupRow> {
  const { settings, run, succeeded } = getBackupSchedule(view)
  if (settings === undefined) return new Map()
  const problems = checkBackups(view, wallMs).filter(({ result }) => result !== 'ok')
  const row = {
    Repository: settings.destination?.repository ?? '',
    BackedUp: succeeded?.startedWallMs ?? 0,
    IsRunning: run !== undefined,
    Problems: problems.map(({ result, message, advice }) => ({
      IsWarning: result === 'warning',
      Message: message,
      Advice: advice,
    })),
  }
  return new Map([['swarm', row]])
}
