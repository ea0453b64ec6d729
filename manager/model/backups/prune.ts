/**
 * Orders the one prune of a repository that volumes share. restic removes backups only while nobody
 * else uses the repository, and a busy one has no such moment. So backups only name what has expired.
 * One volume then reserves the repository, the work under way ends, and its home removes all of it.
 */
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import {
  emptyBackupStatus,
  emptyPruneStatus,
  type PruneStatus,
  type SwarmVolume,
  type VolumeReport,
} from '../../../proto/gen/volumes.ts'
import { toExpiredId } from '../../../rules/data/backup-retention.ts'
import type { View } from '../../store/view.ts'
import { getBackupSchedule } from '../backup-schedule.ts'
import { listPinnedBackups } from '../checkpoints/points.ts'
import type { Stamp } from '../task.ts'
import { getRetryPauseMs, hasOwnBackup } from '../volumes/backups.ts'
import { ASK_MS, hasNodeTurn, hasReserved, isReserved, listTurns } from './queue.ts'
import { listSharers } from './shared-repository.ts'

type Moment = Stamp & { readonly view: View }

/** This is less than a day, so that each night's backups are followed by a prune. */
const EVERY_MS = 23 * HOUR_MS
/**
 * Other backups do not wait behind one that has run for this long. The limit grows by an hour for
 * each day that the prune is late, so even long backups that overlap cannot starve it.
 */
const PATIENCE_MS = 20 * MINUTE_MS
const PRUNE_MAX_MS = 3 * HOUR_MS
/** The lock of a cancelled backup lasts for half an hour, and fails two attempts. */
const PASSING_FAILURES = 2

/** Makes or ends the volume's reservation. `isIdle` says that its home could prune now. */
export function planPrune(
  moment: Moment,
  volume: SwarmVolume,
  isIdle: boolean,
): { readonly volume: SwarmVolume; readonly nextMs?: number } {
  const { view, now, wallMs } = moment
  const { repository, prune: own = emptyPruneStatus } = volume.backups ?? emptyBackupStatus
  const reserve = (reservedUntilMs: number): { readonly volume: SwarmVolume } => ({
    volume:
      own.reservedUntilMs === reservedUntilMs ? volume : withStatus(volume, { reservedUntilMs }),
  })
  if (!isIdle || !mayPrune(view, volume)) return reserve(0)
  if (hasReserved(volume) && now >= own.reservedUntilMs) {
    const late = { state: 'failed', error: 'it did not end in time' } as const
    return { volume: withPruneResult(moment, volume, late) }
  }
  if (isPruning(volume)) return { volume, nextMs: own.reservedUntilMs }
  const { dueWallMs } = getLatest(view, volume, wallMs)
  if (dueWallMs === 0) return { volume: withStatus(volume, { dueWallMs: Math.max(wallMs, 1) }) }
  if (wallMs < dueWallMs) return { ...reserve(0), nextMs: now + dueWallMs - wallMs }
  const patienceMs = Math.max(PATIENCE_MS, Math.floor(((wallMs - dueWallMs) * HOUR_MS) / DAY_MS))
  const turns = listTurns(view, moment)
  const isHopeless = turns.some(
    (turn) => turn.repository === repository && now >= turn.sinceMs + patienceMs,
  )
  // Work for other repositories could keep the home busy while this one stands still.
  const others = turns.filter((turn) => turn.repository !== repository)
  const isHomeBusy = !hasNodeTurn(view, others, { nodeId: volume.nodeId, now, extra: 0 })
  if (hasReserved(volume) && !isHopeless) return { volume, nextMs: now + ASK_MS.urgent }
  const isFree = !volume.jobs.some(({ nodeId }) => nodeId === volume.nodeId)
  if (isHopeless || isHomeBusy || !isFree || isReserved(view, repository, now))
    return { ...reserve(0), nextMs: now + MINUTE_MS }
  return reserve(now + patienceMs + PRUNE_MAX_MS)
}

/** Returns whether the volume has reserved its repository, and nothing else runs there. */
export function isPruneReady(moment: Moment, volume: SwarmVolume): boolean {
  const repository = volume.backups?.repository
  if (!hasReserved(volume)) return false
  return (
    isPruning(volume) ||
    listTurns(moment.view, moment).every((turn) => turn.repository !== repository)
  )
}

/** Lists what the volume's prune removes. */
export function listExpiredIds(view: View, volume: SwarmVolume): readonly string[] {
  return listSharers(view, volume).flatMap(listOwnExpiredIds)
}

export function withPruneResult(
  { view, wallMs }: Moment,
  volume: SwarmVolume,
  { state, error }: Pick<VolumeReport, 'state' | 'error'>,
): SwarmVolume {
  const { backups = emptyBackupStatus } = volume
  if (state === 'done') {
    const prune = { ...emptyPruneStatus, dueWallMs: wallMs + EVERY_MS }
    return { ...volume, backups: { ...backups, expiredIds: [], prune } }
  }
  const failures = getLatest(view, volume, wallMs).failures + 1
  const dueWallMs = wallMs + Math.min(getRetryPauseMs(failures), EVERY_MS)
  return withStatus(volume, { dueWallMs, reservedUntilMs: 0, failures, error })
}

/** Returns why the repository's prunes fail, if this volume has made the last attempt. */
export function findPruneError(
  view: View,
  volume: SwarmVolume,
  wallMs: number,
): string | undefined {
  const own = volume.backups?.prune
  if (own === undefined || own.failures <= PASSING_FAILURES) return undefined
  return getLatest(view, volume, wallMs).dueWallMs === own.dueWallMs ? own.error : undefined
}

function mayPrune(view: View, volume: SwarmVolume): boolean {
  return (
    listOwnExpiredIds(volume).length > 0 &&
    hasOwnBackup(volume) &&
    !getBackupSchedule(view).isPaused
  )
}

/** Since the last backup, a check may have failed, or a user may have begun to go back to one of these. */
function listOwnExpiredIds(volume: SwarmVolume): readonly string[] {
  const { expiredIds, checkError, checkObstacle } = volume.backups ?? emptyBackupStatus
  if (expiredIds.length === 0 || checkError !== '' || checkObstacle !== '') return []
  const pinned = listPinnedBackups(volume)
  return expiredIds.filter((id) => !pinned.some((each) => id.startsWith(toExpiredId(each))))
}

/** A time that is too far ahead is from a clock that was set back since. */
function getLatest(view: View, volume: SwarmVolume, wallMs: number): PruneStatus {
  return [volume, ...listSharers(view, volume)]
    .flatMap(({ backups }) => backups?.prune ?? [])
    .filter(({ dueWallMs }) => dueWallMs <= wallMs + EVERY_MS)
    .reduce((latest, each) => (each.dueWallMs > latest.dueWallMs ? each : latest), emptyPruneStatus)
}

function isPruning({ jobs }: SwarmVolume): boolean {
  return jobs.some(({ kind }) => kind === 'prune')
}

function withStatus(volume: SwarmVolume, part: Partial<PruneStatus>): SwarmVolume {
  const { backups = emptyBackupStatus } = volume
  const prune = { ...(backups.prune ?? emptyPruneStatus), ...part }
  return { ...volume, backups: { ...backups, prune } }
}
