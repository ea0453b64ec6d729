/** Computes when a volume's next backup is due, and finds what a backup needs. */

import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { BackupDestination, BackupSettings } from '../../../proto/gen/specs.ts'
import {
  type BackupAccess,
  type BackupStatus,
  emptyBackupStatus,
  type SwarmVolume,
  type VolumeJobKind,
  type VolumeOperation,
} from '../../../proto/gen/volumes.ts'
import { findRepositoryKind } from '../../../rules/volume-settings.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { CLAIMS } from '../claims/table.ts'
import { findNightlyBackup, getProduction } from '../production.ts'
import { listVersions } from '../references.ts'
import { getState } from '../task.ts'
import { getNextBackupMs } from './backup-times.ts'
import { listVolumeTasks } from './homes.ts'

/** With production settings, the swarm backs itself up within this time after a change. */
export const FOLLOW_MS: number = 15 * MINUTE_MS
const RETRY_MS = 10 * MINUTE_MS
const LATE_MS = HOUR_MS
const CHECK_EVERY_MS = 7 * DAY_MS
/** By default, a backup that has read nothing fails after its period, within these limits. */
const SILENCE_MIN_MS = 10 * MINUTE_MS
const SILENCE_MAX_MS = 6 * HOUR_MS

/** These fields decide the time of the next backup. A volume has this form. */
export type Scheduled = {
  readonly settings: { readonly backup: BackupSettings | undefined } | undefined
  readonly backups:
    | Pick<
        BackupStatus,
        | `${'scheduled' | 'succeeded' | 'failed' | 'owed'}WallMs`
        | 'repository'
        | 'failures'
        | 'isEmpty'
      >
    | undefined
}

/**
 * Returns the wall-clock time of the first scheduled backup that has not succeeded. A volume that no
 * service mounts does not change, so its schedule rests, unless a backup is owed.
 */
export function findDueWallMs(volume: Scheduled): number | undefined {
  const backup = volume.settings?.backup
  const { scheduledWallMs = 0, succeededWallMs = 0, owedWallMs, isEmpty } = volume.backups ?? {}
  if (backup?.everyMs && owedWallMs) return owedWallMs
  if (!backup?.everyMs || scheduledWallMs === 0) return undefined
  if (!hasOwnBackup(volume)) return scheduledWallMs
  const nextMs = Math.max(scheduledWallMs, getNextBackupMs(backup, succeededWallMs))
  if (!isEmpty || backup.stop) return nextMs
  // A new volume soon gets its first data. The pauses double while it stays empty.
  const pauseMs = Math.max(RETRY_MS, succeededWallMs - scheduledWallMs)
  return Math.min(nextMs, Math.max(scheduledWallMs, succeededWallMs + pauseMs))
}

/** Returns whether the last backup that succeeded is at the destination in the settings. */
export function hasOwnBackup({ settings, backups }: Scheduled): boolean {
  const own = settings?.backup?.destination?.repository
  if (own === undefined || !backups?.succeededWallMs) return false
  return (backups.repository || own) === own
}

/** Returns whether the backup that is due is the one with which a schedule begins, or an owed one. */
export function isFirstBackupDue(volume: Scheduled): boolean {
  const { owedWallMs, scheduledWallMs = 0 } = volume.backups ?? {}
  return findDueWallMs(volume) === (owedWallMs || scheduledWallMs)
}

/** Makes a backup due now, beside the schedule. */
export function withOwedBackup(volume: SwarmVolume, wallMs: number): SwarmVolume {
  const { settings, backups = emptyBackupStatus } = volume
  if (!settings?.backup?.everyMs) return volume
  return { ...volume, backups: { ...backups, owedWallMs: Math.max(wallMs, 1) } }
}

/** Notes that the backups are of other data than the volume has now. */
export function withOutdatedBackups(volume: SwarmVolume): SwarmVolume {
  return { ...volume, backups: volume.backups && { ...volume.backups, isOfOtherData: true } }
}

/** Returns the time from which a backup of the swarm knows where those of the volume are. */
export function getKnownWallMs({ backups }: SwarmVolume): number {
  if (backups === undefined) return 0
  const { scheduledWallMs, succeededWallMs, count, isEmpty } = backups
  const isFirst = count <= 1 && !isEmpty && succeededWallMs < scheduledWallMs + FOLLOW_MS
  return Math.max(scheduledWallMs, isFirst ? succeededWallMs : 0)
}

/** Returns the wall-clock time of the next attempt, which is later after each failure. */
export function findAttemptWallMs(volume: Scheduled): number | undefined {
  const dueMs = findDueWallMs(volume)
  const backup = volume.settings?.backup
  const { failedWallMs = 0, failures = 0, owedWallMs = 0 } = volume.backups ?? {}
  // An earlier failure does not delay the first attempt for data that has no backup.
  if (dueMs === undefined || backup === undefined || failedWallMs <= owedWallMs) return dueMs
  const retryMs = failedWallMs + getRetryPauseMs(failures)
  const earliestMs = failedWallMs + Math.min(backup.everyMs, RETRY_MS)
  return Math.max(dueMs, earliestMs, Math.min(retryMs, getNextBackupMs(backup, failedWallMs)))
}

export function getRetryPauseMs(failures: number): number {
  return RETRY_MS * 2 ** Math.max(0, failures - 1)
}

/** Returns how long a backup may take. One that is reading files is not cut short by its period. */
export function getTimeoutMs(backup: BackupSettings | undefined, isReading: boolean): number {
  const silenceMs = Math.min(Math.max(backup?.everyMs || Infinity, SILENCE_MIN_MS), SILENCE_MAX_MS)
  return backup?.timeoutMs || (isReading ? DAY_MS : silenceMs)
}

export function getCheckEveryMs(backup: BackupSettings | undefined): number {
  return backup?.checkEveryMs ?? CHECK_EVERY_MS
}

/** Returns whether a scheduled backup is late by its period, or by an hour if that is less. */
export function isBackupOverdue(volume: Scheduled, wallMs: number): boolean {
  const dueMs = findDueWallMs(volume)
  const everyMs = volume.settings?.backup?.everyMs ?? 0
  return dueMs !== undefined && wallMs > dueMs + Math.min(everyMs, LATE_MS)
}

/** Returns the running task in which the backup's command runs. */
export function findCommandTask(
  view: View,
  volume: SwarmVolume,
  { service }: BackupSettings,
): Task | undefined {
  const [named] = view.services.by('name', nameKey(service))
  const serviceId = service === '' ? volume.users[0]?.serviceId : named?.id
  return listVolumeTasks(view, volume).find(
    (task) =>
      task.serviceId === serviceId &&
      task.nodeId === volume.nodeId &&
      task.desiredState === 'running' &&
      getState(task) === 'running',
  )
}

/** Returns the destination with the newest data of its secrets. A missing secret is empty. */
export function getBackupAccess(view: View, destination: BackupDestination): BackupAccess {
  const read = (name: string): readonly Uint8Array[] =>
    listVersions(view, 'secret', name)
      .flatMap(({ spec }) => (spec === undefined ? [] : [spec.data]))
      .reverse()
  const [password = new Uint8Array(), ...formerPasswords] = read(destination.passwordSecret)
  const [credentials = new Uint8Array()] = read(destination.credentialsSecret)
  return { repository: destination.repository, password, credentials, formerPasswords }
}

/** Returns the volumes whose settings have this secret as the password of their backups. */
export function listPasswordUsers(view: View, name: string): readonly SwarmVolume[] {
  return [...(CLAIMS.secrets(view, name)?.volumes ?? [])].filter(
    ({ settings, isForgotten }) =>
      !isForgotten &&
      nameKey(settings?.backup?.destination?.passwordSecret ?? '') === nameKey(name),
  )
}

/** Returns whether a repository of volumes may need an earlier value of this secret. */
export function isVolumePassword(view: View, name: string): boolean {
  const nightly = findNightlyBackup(getProduction(view), 'volumes')?.destination?.passwordSecret
  return nameKey(name) === nightly || listPasswordUsers(view, name).length > 0
}

/**
 * Does the same for a backup or restore that the managers order. A secret without a claim is empty
 * too, because nothing would keep others from reading or replacing it.
 */
export function getClaimedAccess(view: View, destination: BackupDestination): BackupAccess {
  const ifClaimed = (name: string): string => (CLAIMS.secrets(view, name) ? name : '')
  return getBackupAccess(view, {
    ...destination,
    passwordSecret: ifClaimed(destination.passwordSecret),
    credentialsSecret: ifClaimed(destination.credentialsSecret),
  })
}

export function findMissingSecret(view: View, names: readonly string[]): string | undefined {
  const missing = names.find((name) => listVersions(view, 'secret', name).length === 0)
  return missing && `secret ${missing} does not exist`
}

/** Returns whether the first backup of a volume may be creating this repository right now. */
export function isCreating(view: View, repository: string): boolean {
  return ['preparing', 'finishing']
    .flatMap((phase) => [...view.volumes.by('phase', phase)])
    .some(
      ({ operation, backups, jobs }) =>
        operation?.backup?.destination?.repository === repository &&
        (backups?.repository !== repository || operation.startsAgain) &&
        jobs.some(({ kind, report }) => kind === getCreatingJob(operation) && !report?.bytes),
    )
}

/** Returns the kind of job with which a backup creates its repository. */
export function getCreatingJob(operation: VolumeOperation | undefined): VolumeJobKind {
  return operation?.probes ? 'probe' : 'backup'
}

/**
 * Returns whether the volume's backup under way must not create its repository. A share that is gone
 * leaves an empty folder behind, and a new repository there would hide that.
 */
export function expectsRepository(view: View, volume: SwarmVolume): boolean {
  const { operation, nodeId } = volume
  const destination = operation?.backup?.destination
  if (destination === undefined || operation?.startsAgain) return false
  const { repository, passwordSecret } = destination
  const isServer = findRepositoryKind(repository) !== 'folder'
  // A folder on a node's disk says nothing about other nodes. Older versions reported no place.
  const hasSeen = ({ backups }: SwarmVolume): boolean =>
    backups?.repository === repository &&
    (isServer ||
      backups.nodeId === nodeId ||
      (backups.method !== 'unknown' && backups.place === 'remote'))
  return [volume, ...(CLAIMS.secrets(view, passwordSecret)?.volumes ?? [])].some(hasSeen)
}
