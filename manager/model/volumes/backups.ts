/** Computes when a volume's next backup is due, and finds what a backup needs. */
import { HOUR_MS, MINUTE_MS } from '../../../lib/clock.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { BackupDestination, BackupSettings } from '../../../proto/gen/specs.ts'
import type { BackupAccess, BackupStatus, SwarmVolume } from '../../../proto/gen/volumes.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { listVersions } from '../references.ts'
import { getState } from '../task.ts'
import { listVolumeTasks } from './homes.ts'

const RETRY_MS = 10 * MINUTE_MS
const LATE_MS = HOUR_MS

/** These fields decide the time of the next backup. A volume has this form. */
export type Scheduled = {
  readonly settings: { readonly backup: BackupSettings | undefined } | undefined
  readonly backups: Pick<BackupStatus, `${'scheduled' | 'succeeded' | 'failed'}WallMs`> | undefined
}

/**
 * Returns the wall-clock time of the first scheduled backup that has not succeeded. A volume that no
 * service mounts does not change, so its schedule rests.
 */
export function findDueWallMs(volume: Scheduled): number | undefined {
  const { everyMs = 0, atMs = 0 } = volume.settings?.backup ?? {}
  const { scheduledWallMs = 0, succeededWallMs = 0 } = volume.backups ?? {}
  if (everyMs === 0 || scheduledWallMs === 0) return undefined
  const lastMs = Math.max(scheduledWallMs, succeededWallMs)
  return (Math.floor((lastMs - atMs) / everyMs) + 1) * everyMs + atMs
}

/** Returns the wall-clock time of the next attempt, which is later after a failure. */
export function findAttemptWallMs(volume: Scheduled): number | undefined {
  const dueMs = findDueWallMs(volume)
  const pauseMs = Math.min(volume.settings?.backup?.everyMs ?? 0, RETRY_MS)
  return dueMs && Math.max(dueMs, (volume.backups?.failedWallMs ?? 0) + pauseMs)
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
  const read = (name: string): Uint8Array =>
    listVersions(view, 'secret', name).at(-1)?.spec?.data ?? new Uint8Array()
  return {
    repository: destination.repository,
    password: read(destination.passwordSecret),
    credentials: read(destination.credentialsSecret),
  }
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
        backups?.repository !== repository &&
        jobs.some(({ kind, report }) => kind === 'backup' && !report?.bytes),
    )
}
