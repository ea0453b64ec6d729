/** Finds the problems of the scheduled backups of the swarm itself. */
import { getBackupSchedule, isScheduleOverdue } from '../model/backup-schedule.ts'
import { listMisplaced } from '../model/volumes/backup-problems.ts'
import { nameOfNodeId } from '../model/volumes/homes.ts'
import type { Facts } from './facts.ts'
import { type Problem, SWARM, splitMessage, WARNING_DELAY_MS } from './problem.ts'

/** Returns nothing if the backups are turned off. As for volumes, that is the operator's choice. */
export function findBackupProblems({ view, wallMs }: Facts): readonly Problem[] {
  const schedule = getBackupSchedule(view)
  const { settings, isPaused, run, succeeded, failed } = schedule
  const find = (topic: string, message: string, fix: string): Problem => ({
    key: `backups ${topic}`,
    check: 'backups',
    severity: 'problem',
    subject: SWARM,
    ...splitMessage(message),
    fix,
  })
  if (settings === undefined) return []
  if (isPaused) {
    const message = 'the backups of the swarm are paused, because it was restored'
    const fix = "if it replaces the original, run 'tsswarm backup resume'"
    return [{ ...find('paused', message, fix), severity: 'warning' }]
  }
  if (failed !== undefined) {
    const message = `the last backup of the swarm failed${failed.nodeId && ` on ${nameOfNodeId(view, failed.nodeId)}`}: ${failed.result?.error}`
    const fix = "remove the cause, and run 'tsswarm backup run'"
    return [{ ...find('failed', message, fix), isResult: true }]
  }
  if (isScheduleOverdue(schedule, wallMs))
    return [
      find(
        'overdue',
        'the scheduled backup of the swarm is overdue',
        run?.nodeId
          ? `it is still under way: check how fast ${nameOfNodeId(view, run.nodeId)} reaches ${run.repository}`
          : "check the managers' clocks, and whether a volume's first backup to the same repository hangs",
      ),
    ]
  if (succeeded?.result?.missingImages)
    return [
      find(
        'images',
        `the last backup of the swarm lacks images that no registry has: ${succeeded.result.missingImages}`,
        "start their nodes or build them again, and run 'tsswarm backup run'",
      ),
    ]
  if (succeeded !== undefined)
    return listMisplaced(
      'the swarm',
      succeeded.repository,
      succeeded.result?.place ?? 'remote',
    ).map(({ severity, message, advice }) => ({ ...find('misplaced', message, advice), severity }))
  const none = find(
    'none',
    'the swarm has no backup yet',
    "test the settings: 'tsswarm backup run'",
  )
  return [{ ...none, severity: 'warning', delayMs: WARNING_DELAY_MS }]
}
