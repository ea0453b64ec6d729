/** Says when the repository of a volume is checked, with a trial restore (docs/volume-backups.md). */
import { DAY_MS } from '../../../lib/clock.ts'
import { emptyBackupStatus, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { getBackupSchedule } from '../backup-schedule.ts'
import { getCheckEveryMs, hasOwnBackup } from './backups.ts'

/** Returns the wall-clock time of the next check, if the volume has checks. */
export function findCheckWallMs(view: View, volume: SwarmVolume): number | undefined {
  const { checkedWallMs, checkDueWallMs } = volume.backups ?? emptyBackupStatus
  const everyMs = getCheckEveryMs(volume.settings?.backup)
  if (everyMs === 0 || !hasOwnBackup(volume) || getBackupSchedule(view).isPaused) return undefined
  return checkDueWallMs || (checkedWallMs === 0 ? undefined : checkedWallMs + everyMs)
}

/** Returns by how many days the check is late. */
export function getCheckDelayDays(view: View, volume: SwarmVolume, wallMs: number): number {
  return (wallMs - (findCheckWallMs(view, volume) ?? wallMs)) / DAY_MS
}

/** Returns why the backups cannot be checked. One attempt without an answer is no reason to worry. */
export function findLastingObstacle({
  backups = emptyBackupStatus,
}: SwarmVolume): string | undefined {
  return (backups.checkFailures > 1 && backups.checkObstacle) || undefined
}
