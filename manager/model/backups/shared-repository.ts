/**
 * Chooses the jobs that prune and check a repository for all volumes that share it. Both read the
 * whole repository, and a prune also locks all backups out, so each happens once in a period.
 */
import { HOUR_MS } from '../../../lib/clock.ts'
import {
  emptyBackupStatus,
  type RepositoryCare,
  type SwarmVolume,
  type VolumeJob,
  type VolumeJobKind,
} from '../../../proto/gen/volumes.ts'
import { findRepositoryKind } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { findRetention, knowsBackupTimes } from '../volumes/backup-series.ts'
import { getCheckEveryMs, hasOwnBackup, listPasswordUsers } from '../volumes/backups.ts'

/** This is less than a day, so that each night's backups prune once. */
const PRUNE_EVERY_MS = 23 * HOUR_MS

/** Returns what a new job of the volume does for its repository. */
export function chooseCare(
  view: View,
  volume: SwarmVolume,
  kind: VolumeJobKind,
  wallMs: number,
): RepositoryCare {
  const isRoutine =
    kind === 'check' || (kind === 'backup' && volume.operation?.cause === 'schedule')
  if (!isRoutine || !knowsBackupTimes(view, volume.nodeId)) return 'as-needed'
  const sharers = listSharers(view, volume)
  const isDone = (key: 'prunedWallMs' | 'allCheckedWallMs', everyMs: number): boolean =>
    sharers.some(({ backups = emptyBackupStatus, jobs }) => {
      // A time in the future is from a clock that was set back since.
      const isRecent = backups[key] > 0 && backups[key] <= wallMs && wallMs < backups[key] + everyMs
      return isRecent || jobs.some((job) => job.kind === kind && job.care === 'for-all')
    })
  if (kind === 'check') {
    const isInDoubt = isSuspect(volume) || sharers.some(({ backups }) => backups?.checkError)
    const everyMs = getCheckEveryMs(volume.settings?.backup)
    return !isInDoubt && isDone('allCheckedWallMs', everyMs) ? 'none' : 'for-all'
  }
  if (sharers.every(({ id }) => id === volume.id)) return 'as-needed'
  const mayPrune = hasOwnBackup(volume) && findRetention(view, volume) !== undefined
  return mayPrune && !isDone('prunedWallMs', PRUNE_EVERY_MS) ? 'for-all' : 'none'
}

/** Notes that a job has ended which did the work for all. */
export function withCareDone(volume: SwarmVolume, job: VolumeJob, wallMs: number): SwarmVolume {
  const { backups } = volume
  if (job.care !== 'for-all' || job.report?.state !== 'done' || backups === undefined) return volume
  const done = job.kind === 'check' ? { allCheckedWallMs: wallMs } : { prunedWallMs: wallMs }
  return { ...volume, backups: { ...backups, ...done } }
}

/** A check is repeated or brought forward after a failed check or restore. */
function isSuspect({ backups = emptyBackupStatus }: SwarmVolume): boolean {
  return backups.checkFailures > 0 || (backups.checkedWallMs > 0 && backups.checkDueWallMs > 0)
}

/** Lists the volumes with a backup in this volume's repository. A node's own folder is its alone. */
function listSharers(view: View, { settings, nodeId }: SwarmVolume): readonly SwarmVolume[] {
  const { repository = '', passwordSecret = '' } = settings?.backup?.destination ?? {}
  const isServer = findRepositoryKind(repository) !== 'folder'
  return listPasswordUsers(view, passwordSecret).filter(
    ({ backups }) =>
      backups?.repository === repository &&
      (isServer || backups.place === 'remote' || backups.nodeId === nodeId),
  )
}
