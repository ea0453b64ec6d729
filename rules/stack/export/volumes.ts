/** Converts the declarations of volumes back to Compose. This is the inverse of `rules/stack/map-volumes.ts`. */

import { formatDuration } from '../../../lib/amount.ts'
import { compact, type Json, type JsonObject } from '../../../lib/json/json.ts'
import { type DeclaredSettings, extensionsOf } from '../../docker/extensions.ts'
import { unlessEmpty } from '../mapping.ts'
import { type Names, stripStack } from './names.ts'

const MINUTE_NS = 60e9

/** Returns the names of the secrets that the backups of a service's volumes need. */
export function listBackupSecrets(spec: Json): readonly string[] {
  return (extensionsOf<'spec'>(spec).Volumes ?? [])
    .flatMap(({ Settings }) => Settings?.Backup || [])
    .flatMap(({ Destination }) => Destination ?? [])
    .flatMap(({ PasswordSecret = '', CredentialsSecret = '' }) => [
      PasswordSecret,
      CredentialsSecret,
    ])
    .filter((name) => name !== '')
}

/** Returns the `x-tsswarm` section of a volume. */
export function exportVolumeSettings(
  settings: DeclaredSettings,
  names: Names,
): JsonObject | undefined {
  return unlessEmpty(
    compact({
      per_node: settings.PerNode,
      snapshots: settings.Snapshots,
      size: settings.Size,
      standbys: settings.Standbys,
      mirrors: settings.Mirrors,
      interval: exportDuration(settings.Interval),
      max_loss: exportDuration(settings.MaxLoss),
      keep_old: exportDuration(settings.KeepOld),
      backup: exportBackup(settings.Backup, names),
      single_writer: settings.SingleWriter,
      checkpoints: settings.Checkpoints,
    }),
  )
}

function exportBackup(backup: DeclaredSettings['Backup'], { stack, services, keyOf }: Names): Json {
  if (backup === undefined || backup === false) return backup
  const secretOf = (name = ''): string | undefined => keyOf(name) || undefined
  const service = backup.Service ?? ''
  const minutes = Math.floor((backup.At ?? 0) / MINUTE_NS)
  const time = [Math.floor(minutes / 60), minutes % 60].map((each) => `${each}`.padStart(2, '0'))
  return compact({
    to: backup.Destination?.Repository,
    password_secret: secretOf(backup.Destination?.PasswordSecret),
    credentials_secret: secretOf(backup.Destination?.CredentialsSecret),
    interval: exportDuration(backup.Every),
    at: backup.At === undefined ? undefined : time.join(':'),
    keep:
      backup.Keep &&
      unlessEmpty(
        compact({
          last: backup.Keep.Last,
          hourly: backup.Keep.Hourly,
          daily: backup.Keep.Daily,
          weekly: backup.Keep.Weekly,
          monthly: backup.Keep.Monthly,
        }),
      ),
    command: backup.Command,
    // A service outside the stack would make the Compose file invalid.
    service: services.has(service) ? stripStack(service, stack) : undefined,
    stop: backup.Stop,
    timezone: backup.Timezone,
    timeout: exportDuration(backup.Timeout),
    exclude: backup.Exclude,
    check_interval: exportDuration(backup.CheckEvery),
  })
}

function exportDuration(nanoseconds: number | undefined): string | undefined {
  return nanoseconds === undefined ? undefined : formatDuration(nanoseconds)
}
