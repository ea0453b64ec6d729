/** Converts the schedule of the swarm's own backups to JSON. */
import { findNextBackupWallMs, getBackupSchedule } from '../../manager/model/backup-schedule.ts'
import { nameOfNodeId } from '../../manager/model/volumes/homes.ts'
import type { View } from '../../manager/store/view.ts'
import type { BackupRun } from '../../proto/gen/backup-schedule.ts'
import type { BackupRunJson, BackupScheduleJson } from '../../rules/api/backups.ts'
import { formatSetTime } from '../time.ts'
import { backupSettings } from './volumes/volume-settings.ts'

export function scheduleToJson(view: View): BackupScheduleJson {
  const [cluster] = view.clusters.list()
  const { settings, isPaused, run, succeeded, failed } = getBackupSchedule(view)
  return {
    Version: { Index: cluster?.meta?.version ?? 0 },
    Settings: settings && backupSettings.write(settings),
    Paused: isPaused,
    NextAt: run ? undefined : formatSetTime(findNextBackupWallMs(view)),
    Running: run && runToJson(view, run),
    Succeeded: succeeded && runToJson(view, succeeded),
    Failed: failed && runToJson(view, failed),
  }
}

function runToJson(view: View, run: BackupRun): BackupRunJson {
  const { id, isRequested, nodeId, repository, result } = run
  return {
    ID: id,
    Cause: isRequested ? 'request' : 'schedule',
    ...(nodeId && { NodeID: nodeId, Node: nameOfNodeId(view, nodeId), Repository: repository }),
    StartedAt: formatSetTime(run.startedWallMs),
    EndedAt: formatSetTime(run.endedWallMs),
    Backup: result?.snapshot || undefined,
    Bytes: result?.bytes || undefined,
    Error: result?.error || undefined,
    MissingImages: result?.missingImages || undefined,
  }
}
