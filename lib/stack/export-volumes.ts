/** Converts the declarations of volumes back to Compose. This is the inverse of `map-volumes.ts`. */
import { formatDuration } from '../amount.ts'
import { at, compact, type Json, type JsonObject, listAt, numberAt, textAt } from '../json/json.ts'
import { type Names, stripStack } from './export-names.ts'
import { unlessEmpty } from './mapping.ts'

const MINUTE_NS = 60e9

/** Returns the names of the secrets that the backups of a service's volumes need. */
export function listBackupSecrets(spec: Json): readonly string[] {
  return listAt(spec, 'Volumes')
    .map((declaration) => at(declaration, 'Settings', 'Backup', 'Destination'))
    .flatMap((each) => [textAt(each, 'PasswordSecret'), textAt(each, 'CredentialsSecret')])
    .filter((name) => name !== '')
}

/** Returns the `x-tsswarm` section of a volume. */
export function exportVolumeSettings(settings: Json, names: Names): JsonObject | undefined {
  return unlessEmpty(
    compact({
      per_node: at(settings, 'PerNode'),
      snapshots: at(settings, 'Snapshots'),
      size: at(settings, 'Size'),
      standbys: at(settings, 'Standbys'),
      mirrors: at(settings, 'Mirrors'),
      interval: exportDuration(at(settings, 'Interval')),
      max_loss: exportDuration(at(settings, 'MaxLoss')),
      keep_old: exportDuration(at(settings, 'KeepOld')),
      backup: exportBackup(at(settings, 'Backup'), names),
      single_writer: at(settings, 'SingleWriter'),
      checkpoints: at(settings, 'Checkpoints'),
    }),
  )
}

function exportBackup(backup: Json, { stack, services, keyOf }: Names): Json {
  if (backup === undefined || backup === false) return backup
  const secretOf = (member: string): string | undefined =>
    keyOf(textAt(backup, 'Destination', member)) || undefined
  const service = textAt(backup, 'Service')
  const minutes = Math.floor(numberAt(backup, 'At') / MINUTE_NS)
  const time = [Math.floor(minutes / 60), minutes % 60].map((each) => `${each}`.padStart(2, '0'))
  return compact({
    to: at(backup, 'Destination', 'Repository'),
    password_secret: secretOf('PasswordSecret'),
    credentials_secret: secretOf('CredentialsSecret'),
    interval: exportDuration(at(backup, 'Every')),
    at: at(backup, 'At') === undefined ? undefined : time.join(':'),
    keep:
      at(backup, 'Keep') &&
      unlessEmpty(
        compact({
          last: at(backup, 'Keep', 'Last'),
          hourly: at(backup, 'Keep', 'Hourly'),
          daily: at(backup, 'Keep', 'Daily'),
          weekly: at(backup, 'Keep', 'Weekly'),
          monthly: at(backup, 'Keep', 'Monthly'),
        }),
      ),
    command: at(backup, 'Command'),
    // A service outside the stack would make the Compose file invalid.
    service: services.has(service) ? stripStack(service, stack) : undefined,
    stop: at(backup, 'Stop'),
    timezone: at(backup, 'Timezone'),
    timeout: exportDuration(at(backup, 'Timeout')),
    exclude: at(backup, 'Exclude'),
    check_interval: exportDuration(at(backup, 'CheckEvery')),
  })
}

function exportDuration(nanoseconds: Json): string | undefined {
  return nanoseconds === undefined ? undefined : formatDuration(Number(nanoseconds))
}
