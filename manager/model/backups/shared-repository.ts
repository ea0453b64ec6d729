/**
 * Says which jobs leave the prune and the check of a repository to another one. Both read the whole
 * repository, so each happens once in a period for all volumes that share it. `prune.ts` orders the prune.
 */
import {
  emptyBackupStatus,
  type RepositoryCare,
  type SwarmVolume,
  type VolumeJob,
  type VolumeJobKind,
} from '../../../proto/gen/volumes.ts'
import { findRepositoryKind } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'
import { getCheckEveryMs, listPasswordUsers } from '../volumes/backups.ts'

/** Returns what a new job of the volume does for its repository. */
export function chooseCare(
  view: View,
  volume: SwarmVolume,
  kind: VolumeJobKind,
  wallMs: number,
): RepositoryCare {
  const isRoutine =
    kind === 'check' || (kind === 'backup' && volume.operation?.cause === 'schedule')
  if (!isRoutine) return 'as-needed'
  const sharers = listSharers(view, volume)
  if (kind === 'backup') return sharers.every(({ id }) => id === volume.id) ? 'as-needed' : 'none'
  const everyMs = getCheckEveryMs(volume.settings?.backup)
  const isDone = sharers.some(({ backups = emptyBackupStatus, jobs }) => {
    const doneMs = backups.allCheckedWallMs
    // A time in the future is from a clock that was set back since.
    const isRecent = doneMs > 0 && doneMs <= wallMs && wallMs < doneMs + everyMs
    return isRecent || jobs.some(({ care }) => care === 'for-all')
  })
  const isInDoubt = isSuspect(volume) || sharers.some(({ backups }) => backups?.checkError)
  return isDone && !isInDoubt ? 'none' : 'for-all'
}

/** Notes that a check has ended which did the work for all. */
export function withCareDone(volume: SwarmVolume, job: VolumeJob, wallMs: number): SwarmVolume {
  const { backups } = volume
  if (job.care !== 'for-all' || job.report?.state !== 'done' || backups === undefined) return volume
  return { ...volume, backups: { ...backups, allCheckedWallMs: wallMs } }
}

/** A check is repeated or brought forward after a failed check or restore. */
function isSuspect({ backups = emptyBackupStatus }: SwarmVolume): boolean {
  return backups.checkFailures > 0 || (backups.checkedWallMs > 0 && backups.checkDueWallMs > 0)
}

/** Lists the volumes with a backup in this volume's repository. A node's own folder is its alone. */
export function listSharers(view: View, { settings, nodeId }: SwarmVolume): readonly SwarmVolume[] {
  const { repository = '', passwordSecret = '' } = settings?.backup?.destination ?? {}
  const isServer = findRepositoryKind(repository) !== 'folder'
  return listPasswordUsers(view, passwordSecret).filter(
    ({ backups }) =>
      backups?.repository === repository &&
      (isServer || backups.place === 'remote' || backups.nodeId === nodeId),
  )
}
