/**
 * Reads the state of the swarm's own scheduled backups (docs/backups.md). `manager/backups` changes
 * it. The times follow the same rules as for volumes.
 */

import { SECOND_MS } from '../../lib/clock.ts'
import { type BackupSchedule, emptyBackupSchedule } from '../../proto/gen/backup-schedule.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { hasReason } from '../../rules/reasons/codes.ts'
import type { View } from '../store/view.ts'
import { type ApiCaller, checkAdmin } from './access/access.ts'
import { CLAIMS } from './claims/table.ts'
import { hasBackupAddress } from './production.ts'
import {
  findAttemptWallMs,
  findDueWallMs,
  getRetryPauseMs,
  isBackupOverdue,
  type Scheduled,
} from './volumes/backups.ts'

/** A daemon that a backup has ended is running again after this time. */
const INTERRUPTED_PAUSE_MS = 10 * SECOND_MS

export function getBackupSchedule(view: View): BackupSchedule {
  const [cluster] = view.clusters.list()
  return cluster?.backupSchedule ?? emptyBackupSchedule
}

/** Returns whether the volume would be backed up if the swarm had not been restored. */
export function hasPausedBackups(view: View, { backups }: SwarmVolume): boolean {
  const isScheduled = backups !== undefined && backups.scheduledWallMs + backups.owedWallMs > 0
  return isScheduled && getBackupSchedule(view).isPaused
}

/** Returns the schedule in the form that `volumes/backups.ts` reads. */
export function toScheduled(schedule: BackupSchedule): Scheduled {
  const { settings, scheduledWallMs, succeeded, failed } = schedule
  return {
    settings: { backup: settings },
    backups: {
      scheduledWallMs,
      succeededWallMs: succeeded?.startedWallMs ?? 0,
      // A failure from before the schedule began, as at another destination, delays nothing.
      failedWallMs: failed && failed.endedWallMs > scheduledWallMs ? failed.endedWallMs : 0,
      repository: succeeded?.repository ?? '',
      failures: schedule.failures,
      owedWallMs: 0,
      isEmpty: false,
    },
  }
}

/** Returns when a failed backup may be repeated. The pause doubles with each failure in a row. */
export function getRetryWallMs({ failed, failures }: BackupSchedule): number {
  const isInterrupted = hasReason(failed?.result, 'interrupted')
  const pauseMs = isInterrupted
    ? INTERRUPTED_PAUSE_MS * 2 ** Math.max(0, failures - 1)
    : getRetryPauseMs(failures)
  return (failed?.endedWallMs ?? 0) + pauseMs
}

/** Returns when the next scheduled backup begins, or its next attempt. */
export function findScheduledWallMs(schedule: BackupSchedule): number | undefined {
  const scheduled = toScheduled(schedule)
  const attemptWallMs = findAttemptWallMs(scheduled)
  if (attemptWallMs === undefined || !hasReason(schedule.failed?.result, 'interrupted'))
    return attemptWallMs
  return Math.min(attemptWallMs, Math.max(findDueWallMs(scheduled) ?? 0, getRetryWallMs(schedule)))
}

export function isScheduleOverdue(schedule: BackupSchedule, wallMs: number): boolean {
  return isBackupOverdue(toScheduled(schedule), wallMs)
}

export function isBackupSecret(view: View, name: string): boolean {
  return CLAIMS.secrets(view, name)?.ofSwarm !== undefined
}

/** Returns the repository that the backup under way may be creating. */
export function findRepositoryInCreation({ run, succeeded }: BackupSchedule): string | undefined {
  const isNew = run?.startsAgain || run?.repository !== succeeded?.repository
  return run?.nodeId && isNew ? run.repository : undefined
}

/** Returns whether any volume is backed up on a schedule. A pause holds those backups too. */
export function hasScheduledVolume(view: View): boolean {
  return [...view.volumes.list()].some(({ settings }) => settings?.backup?.everyMs)
}

/**
 * Returns the schedule for a restored swarm. That swarm may be a drill beside the original, so it
 * must neither make the newest backup nor expire the original's.
 */
export function toRestoredSchedule(
  { settings }: BackupSchedule,
  hasVolumes = false,
): BackupSchedule {
  return { ...emptyBackupSchedule, settings, isPaused: settings !== undefined || hasVolumes }
}

/** The swarm's backups hold every key, so whoever can open them can become an administrator. */
export function checkBackupSecret(view: View, caller: ApiCaller, verb: string, name: string): void {
  if (isBackupSecret(view, name))
    checkAdmin(caller, `${verb} secret ${name}, which protects the backups of the swarm`)
}

/** Returns when the next backup begins. One that has failed to save a change is repeated early. */
export function findNextBackupWallMs(view: View): number | undefined {
  const schedule = getBackupSchedule(view)
  const { scheduledWallMs, succeeded, failed } = schedule
  const attemptWallMs = findScheduledWallMs(schedule)
  if (!hasBackupAddress(view) || scheduledWallMs === 0 || !succeeded || !failed)
    return attemptWallMs
  if (failed.fingerprint === succeeded.fingerprint) return attemptWallMs
  return Math.min(attemptWallMs ?? Infinity, getRetryWallMs(schedule))
}

/** Returns whether the backup under way must not create its repository, because there has been one. */
export function expectsSwarmRepository({ run, succeeded }: BackupSchedule): boolean {
  if (run === undefined || run.startsAgain) return false
  return (
    succeeded?.repository === run.repository &&
    (succeeded.nodeId === run.nodeId || succeeded.result?.place === 'remote')
  )
}
