/** Checks the scheduled backups of the swarm itself, for `tsswarm doctor` and the dashboard. */
import { getBackupSchedule, isScheduleOverdue } from '../../manager/model/backup-schedule.ts'
import { nameOfNodeId } from '../../manager/model/volumes/homes.ts'
import type { View } from '../../manager/store/view.ts'
import type { Finding } from './findings.ts'

/** Returns nothing if the backups are turned off. As for volumes, that is the operator's choice. */
export function checkBackups(view: View, wallMs: number): readonly Finding[] {
  const schedule = getBackupSchedule(view)
  const { settings, isPaused, run, succeeded, failed } = schedule
  const find = (result: Finding['result'], message: string, advice = ''): readonly Finding[] => [
    { check: 'backups', result, message, advice },
  ]
  if (settings === undefined) return []
  if (isPaused)
    return find(
      'warning',
      'the backups of the swarm are paused, because it was restored',
      "if it replaces the original, run 'tsswarm backup schedule --resume'",
    )
  if (failed !== undefined)
    return find(
      'problem',
      `the last backup of the swarm failed${failed.nodeId && ` on ${nameOfNodeId(view, failed.nodeId)}`}: ${failed.result?.error}`,
      "remove the cause, and run 'tsswarm backup now'",
    )
  if (isScheduleOverdue(schedule, wallMs))
    return find(
      'problem',
      'the scheduled backup of the swarm is overdue',
      run?.nodeId
        ? `it is still under way: check how fast ${nameOfNodeId(view, run.nodeId)} reaches ${run.repository}`
        : "check the managers' clocks, and whether a volume's first backup to the same repository hangs",
    )
  if (succeeded?.result?.missingImages)
    return find(
      'problem',
      `the last backup of the swarm lacks images that no registry has: ${succeeded.result.missingImages}`,
      "start their nodes or build them again, and run 'tsswarm backup now'",
    )
  return succeeded === undefined
    ? find('warning', 'the swarm has no backup yet', "test the settings: 'tsswarm backup now'")
    : find('ok', 'the last backup of the swarm has succeeded')
}
