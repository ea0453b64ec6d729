/**
 * Begins backups, by the schedule or for a request, and decides how each gets a consistent copy. It
 * also ends the backups and checks that take too long. `backups/stages.ts` continues those of a set.
 */

import { formatMilliseconds } from '../../lib/amount.ts'
import { DAY_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { isEqual } from '../../lib/equal.ts'
import type { BackupSettings } from '../../proto/gen/specs.ts'
import { type BackupStatus, emptyBackupStatus, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { isWanted } from '../../proto/task-state.ts'
import { CHANGING } from '../../rules/data/backup-sets.ts'
import { newError } from '../../rules/reasons/codes.ts'
import { listSecretNames, needsSnapshots } from '../../rules/volume-settings.ts'
import { getBackupSchedule, hasPausedBackups } from '../model/backup-schedule.ts'
import { findDatabase, needsSnapshotForDatabase } from '../model/backups/databases.ts'
import { findBackupTurnMs } from '../model/backups/queue.ts'
import { canFormSet, getStage, listPartners, newSetPart } from '../model/backups/sets.ts'
import { canSnapshot, wantsCheckpoints, withState } from '../model/checkpoints/sets.ts'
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
import {
  isShuttingDown,
  listUserTasks,
  listVolumeTasks,
  needsConversion,
} from '../model/volumes/homes.ts'
import { findMissingTool, findSourceObstacle } from '../model/volumes/targets.ts'
import { earlier } from '../orchestrator/timers.ts'
import type { View } from '../store/view.ts'
import { withCheckResult } from './backup-results.ts'
import { awaitsGrowth, yieldsToGrowth } from './growth.ts'
import { abandonOperation, beginOperation } from './operations.ts'
import type { Moment, Step, StepResult } from './step.ts'

/** The wall clock may jump, so the schedule is checked at least this often. */
const RECHECK_MS = 10 * MINUTE_MS
/**
 * The first backup waits until the tasks have run this long, but no longer than `START_MAX_MS`. A
 * database that is still creating its files can be neither dumped nor safely stopped.
 */
const SETTLE_MS = 30 * SECOND_MS
const SETTLE_SNAPSHOT_MS = 5 * SECOND_MS
const START_MAX_MS = 10 * MINUTE_MS
/** A backup waits this long for the other volumes of its set, or for the end of a deployment. */
const GATHER_MS = 10 * MINUTE_MS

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
  if (hasLateCheck(round, volume)) return {}
  // No such backup follows the deployment, so this one should have its result.
  const isEarly = backup.stop && backups.deployedCode === CHANGING && volume.users.length > 0
  if (isEarly && wallMs < attemptWallMs + GATHER_MS) return { nextMs: now + SECOND_MS }
  const plan = planBackup(view, volume, backup)
  if (typeof plan === 'string')
    return { volumes: [{ ...volume, backups: { ...backups, failedWallMs: wallMs, error: plan } }] }
  const turnMs = findBackupTurnMs(view, volume, round)
  if (turnMs !== undefined) return { nextMs: turnMs }
  return (
    gatherSet(round, volume, attemptWallMs) ?? {
      volumes: beginOperation(round, [volume], () => ({ ...plan, cause: 'schedule' })),
    }
  )
}

/** A backup ends a check, so a check that takes longer than the period would never succeed. */
function hasLateCheck({ view, wallMs }: Moment, volume: SwarmVolume): boolean {
  const isChecking = volume.jobs.some(({ kind }) => kind === 'check')
  return isChecking && getCheckDelayDays(view, volume, wallMs) > 1
}

/**
 * Begins the backups of the volume and its partners, or waits until those are free. Returns undefined
 * if the volume is backed up alone. A partner that cannot take part leaves the set incomplete.
 */
export function gatherSet(
  moment: Moment,
  volume: SwarmVolume,
  sinceWallMs: number,
): StepResult | undefined {
  const { view, now, wallMs } = moment
  const all = [volume, ...listPartners(view, volume, volume.operation?.backup)]
  if (!canFormSet(view, all)) return undefined
  const isAsked = (each: SwarmVolume): boolean =>
    getStage(each.operation) === 'gathering' &&
    listPartners(view, each, each.operation?.backup).length > 0
  const isBusy = (each: SwarmVolume): boolean => {
    const { operation, settings, checkpoints } = each
    // A wish that needs a backup waits for a user's request, which must not wait for it in turn.
    if (checkpoints?.round || (checkpoints?.wish && !volume.operation)) return true
    if (operation !== undefined) return !isAsked(each)
    const isNew = !volume.operation && settings?.backup && isStarting(moment, each, settings.backup)
    return isNew || awaitsGrowth(view, each) || hasLateCheck(moment, each)
  }
  const busy = all.find(isBusy)
  if (busy !== undefined && wallMs >= sinceWallMs && wallMs < sinceWallMs + GATHER_MS) {
    const hindrance = volume.operation ? `it waits until volume ${busy.name} is free` : ''
    return { hindrance, nextMs: now + SECOND_MS }
  }
  const backupPart = newSetPart(moment, volume, all)
  const begun = all.flatMap((each): readonly SwarmVolume[] => {
    const { operation, settings } = each
    if (operation && isAsked(each))
      return [{ ...each, operation: { ...operation, backupPart, phaseMs: now } }]
    const mayBegin = (each === volume || !isBusy(each)) && !isShuttingDown(view, each.nodeId)
    const plan = mayBegin && settings?.backup && planBackup(view, each, settings.backup)
    if (typeof plan !== 'object') return []
    return beginOperation(moment, [each], () => ({ ...plan, cause: 'schedule', backupPart }))
  })
  // The round of a regular checkpoint holds the writes of all block files at one instant.
  const isHeld = begun.length > 1 && begun.every((each) => wantsCheckpoints(view, each))
  return { volumes: isHeld ? begun.map((each) => withState(each, { nextMs: now })) : begun }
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
  const wantsSnapshot = needsSnapshots(backup) || needsSnapshotForDatabase(view, volume, backup)
  const tasks = volume.users.flatMap((user) => [...listUserTasks(view, user)])
  return (
    volume.claim !== undefined ||
    volume.isOpening ||
    (wantsSnapshot && needsConversion(volume) && volume.hindrance === '') ||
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
  if (isUsed && !canSnapshot(volume) && needsSnapshotForDatabase(view, volume, backup))
    return `volume ${name} holds the files of ${findDatabase(view, volume)}, which would be corrupt if they were read while it runs: use --stop, or turn on snapshots with 'tsswarm volume update ${name} --snapshots'`
  if (backup.command.length > 0 && isUsed)
    return findCommandTask(view, volume, backup) === undefined
      ? `no task that uses volume ${name} is running${backup.service && ` in service ${backup.service}`}, so the command cannot run`
      : { ...plan, stopsTasks: false }
  if (hasSnapshots || volume.hasBlockFile)
    return { ...plan, backup: { ...backup, command: [] }, stopsTasks: false }
  // Nothing is stopped here, but no task may start while the files are read.
  if (!isUsed && volume.otherServiceIds.length === 0) return { ...plan, stopsTasks: true }
  const dump = findDatabase(view, volume) === '' ? ' give a --command that writes a dump,' : ''
  return `tasks write to volume ${name}, so its files would not be from one moment: use --stop,${dump} or turn on snapshots with 'tsswarm volume update ${name} --snapshots'`
}
