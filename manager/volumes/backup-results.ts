/** Writes the results of backups and of their checks into a volume's `BackupStatus`. */
import { DAY_MS, SECOND_MS } from '../../lib/clock.ts'
import { emptyBackupFacts } from '../../proto/gen/backups.ts'
import {
  type BackupStatus,
  emptyBackupStatus,
  type SwarmVolume,
  type VolumeOperation,
  type VolumeReport,
} from '../../proto/gen/volumes.ts'
import { EXPIRED_MAX, toExpiredId } from '../../rules/data/backup-retention.ts'
import { CLAIMS } from '../model/claims/table.ts'
import { withNewSeries } from '../model/volumes/backup-series.ts'
import {
  getCheckEveryMs,
  getRetryPauseMs,
  withOutdatedBackups,
  withOwedBackup,
} from '../model/volumes/backups.ts'
import { findVolume } from '../model/volumes/homes.ts'
import type { Moment } from './step.ts'

/** After a backup, its node frees the space of old ones, which would disturb a check. */
const CHECK_DELAY_MS = 30 * SECOND_MS
const UNCHECKED = {
  checkedWallMs: 0,
  checkDueWallMs: 0,
  checkError: '',
  checkObstacle: '',
  checkFailures: 0,
}
const UNCARED = { allCheckedWallMs: 0, prune: undefined }

/** `error` is empty if the backup has succeeded. */
export function withBackupResult(
  { wallMs }: Moment,
  volume: SwarmVolume,
  operation: VolumeOperation,
  error: string,
): SwarmVolume {
  const { backups = emptyBackupStatus, settings } = volume
  const repository = operation.backup?.destination?.repository ?? ''
  // A backup to some other place says nothing about the volume's own backups.
  if ((settings?.backup?.destination?.repository ?? repository) !== repository) return volume
  if (error !== '') {
    const failures = backups.failures + 1
    return { ...volume, backups: { ...backups, failedWallMs: wallMs, error, failures } }
  }
  const { method, isEmpty, place, count, oldestWallMs, isFirst, expiredIds, stack } =
    operation.facts ?? emptyBackupFacts
  const hasVanished = isFirst && backups.repository === repository && !operation.startsAgain
  // The trial restore of an empty backup says nothing about the first one with data.
  const isNew = isFirst || backups.repository !== repository || (backups.isEmpty && !isEmpty)
  const isMoved = isFirst || backups.repository !== repository
  const before = { ...backups, ...(isNew && UNCHECKED), ...(isMoved && UNCARED) }
  const isUnchecked = before.checkedWallMs + before.checkDueWallMs === 0
  const isRepair = before.checkFailures > 0 && operation.cause === 'request'
  const needsCheck = isUnchecked || isRepair
  const made = {
    succeededWallMs: operation.startedWallMs,
    succeededMs: operation.startedMs,
    snapshot: operation.snapshot,
    repository,
    owedWallMs: settlesDebt(operation, before) ? 0 : before.owedWallMs,
    nodeId: operation.nodeId,
    expiredIds: expiredIds.slice(0, EXPIRED_MAX).map(toExpiredId),
    vanishedWallMs: hasVanished ? wallMs : before.vanishedWallMs,
  }
  const described = { method, isEmpty, place, count, oldestWallMs, stack }
  const checkDueWallMs = needsCheck ? wallMs + CHECK_DELAY_MS : before.checkDueWallMs
  const cleared = { failedWallMs: 0, error: '', failures: 0, isOfOtherData: false }
  return { ...volume, backups: { ...before, ...made, ...described, ...cleared, checkDueWallMs } }
}

/** A backup that began before the last service was removed lacks its last writes. */
function settlesDebt({ startedWallMs }: VolumeOperation, { owedWallMs }: BackupStatus): boolean {
  return startedWallMs >= owedWallMs
}

/** Adds the volumes whose backups were in the repository that this operation has begun anew. */
export function withOthersAfter(
  { view, wallMs }: Moment,
  { startsAgain, facts, backup }: VolumeOperation,
  ended: readonly SwarmVolume[],
): readonly SwarmVolume[] {
  if (!startsAgain || !facts?.isFirst || backup?.destination === undefined) return ended
  const { repository, passwordSecret } = backup.destination
  const others = [...(CLAIMS.secrets(view, passwordSecret)?.volumes ?? [])].filter(
    ({ id, backups }) =>
      backups?.repository === repository && !ended.some((each) => each.id === id),
  )
  return [...ended, ...others.map((volume) => withOwedBackup(volume, wallMs))]
}

/** A failed restore casts doubt on its source's backups, so their check is brought forward. */
export function withCheckAfter(
  { view, wallMs }: Moment,
  { kind, sourceName, backup, error }: VolumeOperation,
  failed: readonly SwarmVolume[],
): readonly SwarmVolume[] {
  const source = failed.find(({ name }) => name === sourceName) ?? findVolume(view, sourceName)
  if (kind !== 'restore' || error === '' || !source?.backups?.checkedWallMs) return failed
  if (source.backups.repository !== backup?.destination?.repository) return failed
  const backups = { ...source.backups, checkDueWallMs: wallMs + CHECK_DELAY_MS }
  return [...failed.filter((each) => each !== source), { ...source, backups }]
}

export function withCheckResult(
  { wallMs }: Pick<Moment, 'view' | 'wallMs'>,
  volume: SwarmVolume,
  {
    state,
    error,
    facts,
    isInconclusive,
  }: Pick<VolumeReport, 'state' | 'error' | 'facts' | 'isInconclusive'>,
): SwarmVolume {
  const { backups = emptyBackupStatus, settings } = volume
  if (state === 'done') {
    const { count, oldestWallMs } = facts ?? backups
    const checked = { ...backups, ...UNCHECKED, checkedWallMs: wallMs, count, oldestWallMs }
    return { ...volume, backups: checked }
  }
  const checkFailures = backups.checkFailures + 1
  const checkDueWallMs =
    wallMs + Math.min(getRetryPauseMs(checkFailures), getCheckEveryMs(settings?.backup), DAY_MS)
  const found = isInconclusive ? { checkObstacle: error } : { checkError: error, checkObstacle: '' }
  return { ...volume, backups: { ...backups, ...found, checkFailures, checkDueWallMs } }
}

/** Begins a series of backups if the operation of `before` has replaced data that a backup holds. */
export function withSeriesAfter(
  { wallMs }: Moment,
  before: SwarmVolume,
  after: SwarmVolume,
): SwarmVolume {
  const { operation, standbys, backups } = before
  if (operation?.kind === 'restore') {
    const restored = operation.checkpointVolumeId ? withOutdatedBackups(after) : after
    const begun = withNewSeries(restored, !operation.facts?.isEmpty)
    // Until the next backup, the newest one has the data that the user has replaced.
    return operation.cause === 'request' ? withOwedBackup(begun, wallMs) : begun
  }
  if (operation?.kind === 'import' && before.nodeId === '') return after
  if (operation?.kind === 'adopt' || operation?.kind === 'import') {
    const isContinued = operation.claim?.mode !== 'empty'
    const begun = withNewSeries(withOutdatedBackups(after), isContinued)
    return isContinued ? withOwedBackup(begun, wallMs) : begun
  }
  if (operation?.kind !== 'promote' || operation.usesMirror || !backups?.succeededWallMs)
    return after
  const takenWallMs = standbys.find(({ nodeId }) => nodeId === operation.nodeId)?.takenWallMs ?? 0
  // Managers that were restored do not know the latest backups.
  const isBehind =
    before.isRestoreDue || before.search !== undefined || takenWallMs < backups.succeededWallMs
  if (!isBehind) return after
  const begun = withNewSeries(after, true)
  // The standby still has the writes that a rewind has given up, and no backup has them.
  const hasMissedRewind = before.checkpoints?.outcomes.some(
    ({ hasBegun, endedWallMs }) => hasBegun && endedWallMs > takenWallMs,
  )
  return hasMissedRewind ? withOwedBackup(withOutdatedBackups(begun), wallMs) : begun
}
