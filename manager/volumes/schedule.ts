/** Begins backups, by the schedule or for a request, and decides how each gets a consistent copy. */
import { MINUTE_MS } from '../../lib/clock.ts'
import type { BackupSettings } from '../../proto/gen/specs.ts'
import { emptyBackupStatus, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { listSecretNames } from '../../rules/volume-settings.ts'
import { getBackupSchedule } from '../model/backup-schedule.ts'
import { isHolding } from '../model/reservations.ts'
import { findAttemptWallMs, findCommandTask, findMissingSecret } from '../model/volumes/backups.ts'
import { isNodeUp, listVolumeTasks } from '../model/volumes/homes.ts'
import type { View } from '../store/view.ts'
import { beginOperation } from './operations.ts'
import type { Step } from './step.ts'
import { findMissingTool, findSourceObstacle } from './targets.ts'

/** The wall clock may jump, so the schedule is checked at least this often. */
const RECHECK_MS = 10 * MINUTE_MS
const PAUSED =
  "its scheduled backups are paused, because the swarm was restored: if it replaces the original, run 'tsswarm backup schedule --resume'"

export const backUpIfDue: Step = (round, volume) => {
  const { view, now, wallMs } = round
  const { backups = emptyBackupStatus, settings } = volume
  const backup = settings?.backup
  const isScheduled = Boolean(backup?.everyMs) && volume.nodeId !== '' && volume.users.length > 0
  if (isScheduled !== backups.scheduledWallMs > 0) {
    const scheduledWallMs = isScheduled ? Math.max(wallMs, 1) : 0
    return { volumes: [{ ...volume, backups: { ...backups, scheduledWallMs } }] }
  }
  if (isScheduled && getBackupSchedule(view).isPaused)
    return { hindrance: isNodeUp(view, volume.nodeId) && !volume.operation ? PAUSED : undefined }
  const attemptWallMs = findAttemptWallMs(volume)
  if (backup === undefined || attemptWallMs === undefined || volume.operation) return {}
  if (wallMs < attemptWallMs) return { nextMs: now + Math.min(attemptWallMs - wallMs, RECHECK_MS) }
  const plan = planBackup(view, volume, backup)
  if (typeof plan === 'string')
    return { volumes: [{ ...volume, backups: { ...backups, failedWallMs: wallMs, error: plan } }] }
  return { volumes: beginOperation(round, [volume], () => ({ ...plan, cause: 'schedule' })) }
}

export type BackupPlan = {
  readonly kind: 'backup'
  readonly nodeId: string
  readonly backup: BackupSettings
  readonly stopsTasks: boolean
}

/** Returns the operation for a backup, or why there can be none now. */
export function planBackup(
  view: View,
  volume: SwarmVolume,
  backup: BackupSettings,
): BackupPlan | string {
  const { name, nodeId, hasSnapshots } = volume
  const home = view.nodes.get(nodeId)
  const obstacle =
    findSourceObstacle(view, volume) ??
    (home && findMissingTool(home, ['restic'])) ??
    findMissingSecret(view, listSecretNames(backup.destination))
  if (obstacle !== undefined) return obstacle
  const plan = { kind: 'backup', nodeId, backup } as const
  const isUsed = listVolumeTasks(view, volume).some(isHolding)
  if (backup.stop) return { ...plan, stopsTasks: true }
  if (backup.command.length > 0 && isUsed)
    return findCommandTask(view, volume, backup) === undefined
      ? `no task that uses volume ${name} is running${backup.service && ` in service ${backup.service}`}, so the command cannot run`
      : { ...plan, stopsTasks: false }
  if (hasSnapshots) return { ...plan, backup: { ...backup, command: [] }, stopsTasks: false }
  // Nothing is stopped here, but no task may start while the files are read.
  if (!isUsed && volume.otherServiceIds.length === 0) return { ...plan, stopsTasks: true }
  return `tasks write to volume ${name}, so its files would not be from one moment: use --stop, give a --command that writes a dump, or turn on snapshots with 'tsswarm volume set ${name} --snapshots'`
}
