/** Declares the settings of volumes and of backups. Services declare them in the same form. */
import { about, count, duration, flag, type Infer, object, some, text, texts } from './schema.ts'

export type DestinationJson = Infer<typeof DestinationJson>
export const DestinationJson = object(
  { Repository: text },
  { PasswordSecret: text, CredentialsSecret: text },
)

export type RetentionJson = Infer<typeof RetentionJson>
const RetentionJson = some({
  Last: count,
  Hourly: count,
  Daily: count,
  Weekly: count,
  Monthly: count,
})

const SCHEDULE = {
  Every: duration,
  At: about(duration, 'the time of day, in nanoseconds'),
  Timezone: text,
  Keep: RetentionJson,
  Timeout: duration,
  CheckEvery: about(duration, 'nanoseconds between trial restores; 0 for none'),
}

const BACKUP = { ...SCHEDULE, Command: texts, Service: text, Stop: flag, Exclude: texts }

export type ScheduleSettingsJson = Infer<typeof ScheduleSettingsJson>
export const ScheduleSettingsJson = object({ Destination: DestinationJson }, SCHEDULE)

export type BackupSettingsJson = Infer<typeof BackupSettingsJson>
export const BackupSettingsJson = object({ Destination: DestinationJson }, BACKUP)

const SETTINGS = {
  PerNode: flag,
  Snapshots: flag,
  Size: about(count, 'in bytes'),
  Standbys: count,
  Mirrors: about(count, 'synchronous copies: 0 or 1'),
  Interval: duration,
  MaxLoss: duration,
  KeepOld: duration,
  Backup: BackupSettingsJson,
  SingleWriter: flag,
  Checkpoints: about(flag, 'false turns off those that production settings give'),
}

export type VolumeSettingsJson = Infer<typeof VolumeSettingsJson>
export const VolumeSettingsJson = some(SETTINGS)

export type RequestedSettingsJson = Infer<typeof RequestedSettingsJson>
export const RequestedSettingsJson = some({
  ...SETTINGS,
  Mirrors: about(count, 'with 0, the swarm adds no mirror later either'),
  NoBackup: about(flag, 'without Backup, the swarm adds no backups later either'),
})

/** A service can leave the repository of the backups to the production settings. */
export const DeclaredSettingsJson = some({
  ...SETTINGS,
  Backup: some({ Destination: DestinationJson, ...BACKUP }),
})
