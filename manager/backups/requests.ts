/**
 * Handles the writes to the schedule of the swarm's own backups. Administrators change the settings
 * and ask for backups. The leader's `runner.ts` records that a backup begins and ends.
 */

import { isEqual } from '../../lib/equal.ts'
import { refusal } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import {
  type BackupRunBegin,
  type BackupRunEnd,
  type BackupSchedule,
  type BackupScheduleChange,
  type BackupScheduleUpdate,
  emptyBackupRun,
  emptyBackupRunResult,
} from '../../proto/gen/backup-schedule.ts'
import type { BackupDestination } from '../../proto/gen/specs.ts'
import { checkBackupSettings, listSecretNames } from '../../rules/volume-settings.ts'
import {
  findScheduledWallMs,
  getBackupSchedule,
  hasScheduledVolume,
  toScheduled,
} from '../model/backup-schedule.ts'
import { withRestoredMark } from '../model/notify/swarm-name.ts'
import { hasBackupAddress } from '../model/production.ts'
import { checkTimezone } from '../model/schedules/cron.ts'
import { findMissingSecret, isCreating, isFirstBackupDue } from '../model/volumes/backups.ts'
import type { Handle, HandlerContext } from '../store/handler.ts'
import type { View } from '../store/view.ts'
import { getFingerprint, mayFollowChange } from './changes.ts'

const TEXT_LENGTH_MAX = 2_000

export const handleBackupScheduleChange: Handle<BackupScheduleChange> = (view, change, context) => {
  const [cluster] = view.clusters.list()
  if (cluster === undefined) throw refusal('the swarm is not ready yet', 'unavailable')
  const { body } = change
  if (body?.kind === 'update' && body.update.version !== cluster.meta?.version)
    throw refusal('update out of sequence: read the schedule again', 'aborted')
  const backupSchedule = apply(view, change, context)
  // A drill never resumes its backups, so this swarm has replaced the original.
  const isResumed = body?.kind === 'update' && body.update.resume
  const spec = isResumed && cluster.spec ? withRestoredMark(cluster.spec, undefined) : cluster.spec
  return {
    changes: [{ kind: 'update', table: 'clusters', object: { ...cluster, spec, backupSchedule } }],
    reply: { id: backupSchedule.run?.id ?? '' },
  }
}

/** Returns whether a backup that was asked for, or is due, can begin now. */
export function canBegin(view: View, wallMs: number, followsChange = false): boolean {
  const schedule = getBackupSchedule(view)
  const { run, settings } = schedule
  const attemptWallMs = findScheduledWallMs(schedule) ?? Number.POSITIVE_INFINITY
  const isDue = attemptWallMs <= wallMs || (followsChange && mayFollowChange(view, wallMs))
  const isWanted = run === undefined ? isDue : run.nodeId === ''
  // Two nodes that create one repository at once leave it unreadable.
  return isWanted && !isCreating(view, settings?.destination?.repository ?? '')
}

function apply(
  view: View,
  { body }: BackupScheduleChange,
  context: HandlerContext,
): BackupSchedule {
  switch (body?.kind) {
    case 'update':
      return update(view, body.update, context)
    case 'request':
      return request(getBackupSchedule(view), body.request.startAgain, context)
    case 'begin':
      return begin(view, body.begin, context)
    case 'end':
      return end(getBackupSchedule(view), body.end, context)
    case undefined:
      throw refusal('this version does not know the type of the request')
    default:
      return body satisfies never
  }
}

function update(
  view: View,
  request: BackupScheduleUpdate,
  context: HandlerContext,
): BackupSchedule {
  const { resume, settings = resume ? getBackupSchedule(view).settings : undefined } = request
  const stored = forDestination(getBackupSchedule(view), settings?.destination)
  if (settings !== undefined) checkBackupSettings(settings)
  checkTimezone(settings?.timezone)
  const missing = findMissingSecret(view, listSecretNames(settings?.destination))
  if (missing !== undefined) throw refusal(`${missing}: create it with 'tsswarm secret create'`)
  const isPaused =
    stored.isPaused && !resume && (settings !== undefined || hasScheduledVolume(view))
  const isScheduled = !isPaused && Boolean(settings?.everyMs)
  const changed = {
    ...stored,
    settings,
    series: stored.series || newId(context.random),
    isPaused,
    scheduledWallMs: isScheduled ? stored.scheduledWallMs || Math.max(context.wallMs, 1) : 0,
  }
  // A backup under way would still write to the former destination, and apply the former retention.
  const isSame =
    isEqual(settings?.destination, stored.settings?.destination) &&
    isEqual(settings?.keep, stored.settings?.keep)
  if (isSame || stored.run === undefined) return changed
  const error = 'it was cancelled, because the settings were changed'
  return end(changed, { id: stored.run.id, result: { ...emptyBackupRunResult, error } }, context)
}

/** A backup in the former repository says nothing about a new one, so the schedule begins anew. */
function forDestination(
  schedule: BackupSchedule,
  next: BackupDestination | undefined,
): BackupSchedule {
  if (next === undefined || isEqual(next, schedule.settings?.destination)) return schedule
  const begun = { ...schedule, scheduledWallMs: 0, failures: 0 }
  if (schedule.succeeded?.repository === next.repository) return begun
  return { ...begun, succeeded: undefined, checkedWallMs: 0 }
}

function request(
  schedule: BackupSchedule,
  startsAgain: boolean,
  { random }: HandlerContext,
): BackupSchedule {
  const refuse = (message: string): Error => refusal(message, 'failed-precondition')
  if (schedule.settings === undefined)
    throw refuse(
      "the swarm has no repository for backups: set one with 'tsswarm backup update --to REPOSITORY'",
    )
  if (schedule.isPaused)
    throw refuse(
      "the backups are paused, because this swarm was restored: if it replaces the original, run 'tsswarm backup resume'",
    )
  // A backup that is under way may lack the user's latest changes, so it is no answer. The first
  // one of a schedule gives way, because scripts ask for a backup right after they have set one.
  // So does one that follows a change.
  const givesWay =
    schedule.run?.isRequested === false &&
    (isFirstBackupDue(toScheduled(schedule)) || schedule.run.fingerprint !== '')
  const other = givesWay ? undefined : schedule.run
  if (other?.nodeId) throw refuse("a backup of the swarm is under way: see 'tsswarm backup status'")
  const run = other ?? { ...emptyBackupRun, id: newId(random), isRequested: true }
  return { ...schedule, run: { ...run, startsAgain: run.startsAgain || startsAgain } }
}

function begin(
  view: View,
  { nodeId, runnerId, followsChange }: BackupRunBegin,
  { wallMs, random }: HandlerContext,
): BackupSchedule {
  if (!canBegin(view, wallMs, followsChange))
    throw refusal('no backup can begin now', 'failed-precondition')
  const schedule = getBackupSchedule(view)
  const { run = { ...emptyBackupRun, id: newId(random) }, settings } = schedule
  const repository = settings?.destination?.repository ?? ''
  const fingerprint = hasBackupAddress(view) ? getFingerprint(view) : ''
  const begun = { ...run, nodeId, runnerId, repository, startedWallMs: wallMs, fingerprint }
  return { ...schedule, run: begun }
}

function end(
  schedule: BackupSchedule,
  { id, result = emptyBackupRunResult }: BackupRunEnd,
  { wallMs }: HandlerContext,
): BackupSchedule {
  if (schedule.run?.id !== id) throw refusal('that backup has ended', 'failed-precondition')
  const error = result.error.slice(0, TEXT_LENGTH_MAX)
  const missingImages = result.missingImages.slice(0, TEXT_LENGTH_MAX)
  const ended = {
    ...schedule.run,
    endedWallMs: wallMs,
    result: { ...result, error, missingImages },
  }
  const checkedWallMs = result.isChecked ? wallMs : schedule.checkedWallMs
  return error === ''
    ? {
        ...schedule,
        run: undefined,
        succeeded: ended,
        failed: undefined,
        failures: 0,
        checkedWallMs,
      }
    : { ...schedule, run: undefined, failed: ended, failures: schedule.failures + 1 }
}
