/**
 * Begins backups, by the schedule or for a request, and decides how each gets a consistent copy. It
 * also ends the backups and checks that take too long.
 */

import { formatMilliseconds } from '../../lib/amount.ts'
import { DAY_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { isEqual } from '../../lib/equal.ts'
import type { BackupSettings } from '../../proto/gen/specs.ts'
import { type BackupStatus, emptyBackupStatus, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { isWanted } from '../../proto/task-state.ts'
import { newError } from '../../rules/reasons/codes.ts'
import { listSecretNames, needsSnapshots } from '../../rules/volume-settings.ts'
import { getBackupSchedule, hasPausedBackups } from '../model/backup-schedule.ts'
import { findBackupTurnMs } from '../model/backups/queue.ts'
import { isHolding } from '../model/reservations.ts'
import { getState, isDead } from '../model/task.ts'
import { getCheckDelayDays } from '../model/volumes/backup-checks.ts'
import {
  findAttemptWallMs,
  findCommandTask,
  findMissingSecret,
  getTimeoutMs,
  isFirstBackupDue,
  withOwedBackup,
} from '../model/volumes/backups.ts'
import { listUserTasks, listVolumeTasks, needsConversion } from '../model/volumes/homes.ts'
import { findMissingTool, findSourceObstacle } from '../model/volumes/targets.ts'
import { earlier } from '../orchestrator/timers.ts'
import type { View } from '../store/view.ts'
import { withCheckResult } from './backup-results.ts'
import { awaitsGrowth, yieldsToGrowth } from './growth.ts'
import { abandonOperation, beginOperation } from './operations.ts'
import type { Moment, Step } from './step.ts'

/** The wall clock may jump, so the schedule is checked at least this often. */
const RECHECK_MS = 10 * MINUTE_MS
/**
 * The first backup waits until the tasks have run this long, but no longer than `START_MAX_MS`. A
 * database that is still creating its files can be neither dumped nor safely stopped.
 */
const SETTLE_MS = 30 * SECOND_MS
const SETTLE_SNAPSHOT_MS = 5 * SECOND_MS
const START_MAX_MS = 10 * MINUTE_MS

export const backUpIfDue: Step = (round, volume, listed) => {
  // A full volume stops its tasks' work. The next backup uses what this one has stored.
  if (awaitsGrowth(round.view, volume)) {
    if (yieldsToGrowth(volume)) return { volumes: [abandonOperation(round, volume)] }
    if (volume.operation === undefined) return {}
  }
  const limit = endIfLate(round, volume, listed)
  if (limit.volumes !== undefined) return limit
  const result = beginIfDue(round, volume, listed)
  return { ...result, nextMs: earlier(result.nextMs, limit.nextMs) }
}

const endIfLate: Step = (round, volume) => {
  const { now } = round
  const { operation, jobs } = volume
  const job = jobs.find(({ kind }) => ['probe', 'backup', 'check'].includes(kind))
  if (job === undefined) return {}
  const isReading = Boolean(job.report?.bytes)
  const limitMs = job.isOfOperation ? getTimeoutMs(operation?.backup, isReading) : DAY_MS
  if (now < job.startedMs + limitMs) return { nextMs: job.startedMs + limitMs }
  const late = `it did not end within ${formatMilliseconds(limitMs)}`
  if (operation !== undefined && job.isOfOperation) {
    const error = `${late}: check its ${operation.backup?.command.length && !isReading ? 'command' : 'destination'}, or raise --backup-timeout`
    return { volumes: [{ ...volume, operation: { ...operation, ...newError(error) } }] }
  }
  const ended = { ...volume, jobs: jobs.filter((each) => each !== job) }
  const report = { state: 'failed', error: late, facts: undefined, isInconclusive: true } as const
  return { volumes: [withCheckResult(round, ended, report)] }
}

const beginIfDue: Step = (round, volume) => {
  const { view, now, wallMs } = round
  const backup = volume.settings?.backup
  const backups = getScheduledStatus(round, volume)
  if (!isEqual(backups, volume.backups ?? emptyBackupStatus))
    return { volumes: [{ ...volume, backups }] }
  if (hasPausedBackups(view, volume)) return {}
  const attemptWallMs = findAttemptWallMs(volume)
  if (backup === undefined || attemptWallMs === undefined || volume.operation) return {}
  if (wallMs < attemptWallMs) return { nextMs: now + Math.min(attemptWallMs - wallMs, RECHECK_MS) }
  if (isStarting(round, volume, backup)) return { nextMs: now + SECOND_MS }
  // A backup ends a check, so a check that takes longer than the period would never succeed.
  const isChecking = volume.jobs.some(({ kind }) => kind === 'check')
  if (isChecking && getCheckDelayDays(view, volume, wallMs) > 1) return {}
  const plan = planBackup(view, volume, backup)
  if (typeof plan === 'string')
    return { volumes: [{ ...volume, backups: { ...backups, failedWallMs: wallMs, error: plan } }] }
  const turnMs = findBackupTurnMs(view, volume, round)
  if (turnMs !== undefined) return { nextMs: turnMs }
  return { volumes: beginOperation(round, [volume], () => ({ ...plan, cause: 'schedule' })) }
}

/** The schedule begins anew with another destination, whose first backup tests it at once. */
function getScheduledStatus({ view, wallMs }: Moment, volume: SwarmVolume): BackupStatus {
  const { backups = emptyBackupStatus, settings, nodeId, users } = volume
  const backup = settings?.backup
  if (!backup?.everyMs || nodeId === '') return { ...backups, scheduledWallMs: 0, owedWallMs: 0 }
  if (users.length === 0) {
    const isLast = backups.scheduledWallMs > 0 && !getBackupSchedule(view).isPaused
    const owing = isLast ? withOwedBackup(volume, wallMs).backups : undefined
    return { ...(owing ?? backups), scheduledWallMs: 0 }
  }
  const { destination } = backup
  const isSame = isEqual(backups.destination ?? destination, destination)
  if (isSame && backups.scheduledWallMs > 0) return { ...backups, destination }
  // Tasks that have come back are not stopped for the backup that was to follow their removal.
  const stillWallMs = backup.stop ? 0 : backups.owedWallMs
  // The last backup can be of a volume that was removed since.
  const owedWallMs = backups.isOfOtherData ? wallMs : stillWallMs
  const begun = { ...backups, destination, owedWallMs, scheduledWallMs: Math.max(wallMs, 1) }
  return isSame ? begun : { ...begun, failedWallMs: 0, error: '', failures: 0 }
}

function isStarting(moment: Moment, volume: SwarmVolume, backup: BackupSettings): boolean {
  const { view, now, wallMs } = moment
  const { scheduledWallMs, owedWallMs } = volume.backups ?? emptyBackupStatus
  const waitedMs = wallMs - Math.max(scheduledWallMs, owedWallMs)
  if (!isFirstBackupDue(volume) || waitedMs >= Math.min(START_MAX_MS, backup.everyMs)) return false
  // The backup after the last service must have the writes of its shutdown.
  if (volume.users.length === 0)
    return waitedMs < SETTLE_MS || listVolumeTasks(view, volume).some(isHolding)
  const settleMs = backup.stop || backup.command.length > 0 ? SETTLE_MS : SETTLE_SNAPSHOT_MS
  const tasks = volume.users.flatMap((user) => [...listUserTasks(view, user)])
  return (
    volume.claim !== undefined ||
    volume.isOpening ||
    (needsSnapshots(backup) && needsConversion(volume) && volume.hindrance === '') ||
    // A deployment that has just added the schedule may be about to replace the tasks.
    waitedMs < SECOND_MS ||
    tasks
      .filter((task) => isWanted(task.desiredState) && !isDead(task))
      .some((task) => getState(task) !== 'running' || now < task.runningClusterMs + settleMs)
  )
}

export type BackupPlan = {
  readonly kind: 'backup'
  readonly nodeId: string
  readonly backup: BackupSettings
  readonly stopsTasks: boolean
  readonly probes?: boolean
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
  if (backup.stop) return { ...plan, stopsTasks: true, probes: true }
  if (backup.command.length > 0 && isUsed)
    return findCommandTask(view, volume, backup) === undefined
      ? `no task that uses volume ${name} is running${backup.service && ` in service ${backup.service}`}, so the command cannot run`
      : { ...plan, stopsTasks: false }
  if (hasSnapshots || volume.hasBlockFile)
    return { ...plan, backup: { ...backup, command: [] }, stopsTasks: false }
  // Nothing is stopped here, but no task may start while the files are read.
  if (!isUsed && volume.otherServiceIds.length === 0) return { ...plan, stopsTasks: true }
  return `tasks write to volume ${name}, so its files would not be from one moment: use --stop, give a --command that writes a dump, or turn on snapshots with 'tsswarm volume update ${name} --snapshots'`
}
