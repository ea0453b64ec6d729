/** Converts the settings of volumes to and from JSON. They are a tsswarm extension. */
import {
  type BackupDestination,
  type BackupRetention,
  type BackupSettings,
  emptyBackupDestination,
  emptyBackupRetention,
  emptyBackupSettings,
  emptyVolumeDeclaration,
  emptyVolumeSettings,
  type VolumeDeclaration,
  type VolumeSettings,
} from '../../../proto/gen/specs.ts'
import {
  count,
  count32,
  durationMs,
  fieldsOf,
  flag,
  list,
  maybe,
  object,
  type Shape,
  text,
} from '../shape.ts'

const ofDestination = fieldsOf<BackupDestination>()
export const backupDestination: Shape<BackupDestination> = object(
  emptyBackupDestination,
  {
    Repository: ofDestination.always('repository', text),
    PasswordSecret: ofDestination.always('passwordSecret', text),
    CredentialsSecret: ofDestination.some('credentialsSecret', text),
  },
  { required: ['Repository'] },
)

const ofRetention = fieldsOf<BackupRetention>()
const retention: Shape<BackupRetention> = object(emptyBackupRetention, {
  Last: ofRetention.some('last', count32),
  Daily: ofRetention.some('daily', count32),
  Weekly: ofRetention.some('weekly', count32),
  Monthly: ofRetention.some('monthly', count32),
})

const ofBackup = fieldsOf<BackupSettings>()
const SCHEDULE_FIELDS = {
  Destination: ofBackup.some('destination', maybe(backupDestination)),
  Every: ofBackup.some('everyMs', durationMs),
  At: ofBackup.some('atMs', durationMs),
  Timezone: ofBackup.some('timezone', text),
  Keep: ofBackup.some('keep', maybe(retention)),
}
/** The settings that the backups of the swarm share with those of volumes. */
export const scheduleSettings: Shape<BackupSettings> = object(
  emptyBackupSettings,
  SCHEDULE_FIELDS,
  {
    required: ['Destination'],
  },
)
export const backupSettings: Shape<BackupSettings> = object(
  emptyBackupSettings,
  {
    ...SCHEDULE_FIELDS,
    Command: ofBackup.some('command', list(text)),
    Service: ofBackup.some('service', text),
    Stop: ofBackup.some('stop', flag),
    Timeout: ofBackup.some('timeoutMs', durationMs),
    Exclude: ofBackup.some('exclude', list(text)),
    CheckEvery: ofBackup.some('checkEveryMs', maybe(durationMs)),
  },
  { required: ['Destination'] },
)

const ofSettings = fieldsOf<VolumeSettings>()
export const volumeSettings: Shape<VolumeSettings> = object(emptyVolumeSettings, {
  PerNode: ofSettings.some('perNode', flag),
  Snapshots: ofSettings.some('snapshots', flag),
  Size: ofSettings.some('sizeBytes', count),
  Standbys: ofSettings.some('standbys', count32),
  Interval: ofSettings.some('intervalMs', durationMs),
  MaxLoss: ofSettings.some('maxLossMs', durationMs),
  KeepOld: ofSettings.always('keepOldMs', maybe(durationMs)),
  Backup: ofSettings.some('backup', maybe(backupSettings)),
  SingleWriter: ofSettings.some('singleWriter', maybe(flag)),
})

const ofDeclaration = fieldsOf<VolumeDeclaration>()
export const volumeDeclaration: Shape<VolumeDeclaration> = object(
  emptyVolumeDeclaration,
  {
    Source: ofDeclaration.always('source', text),
    External: ofDeclaration.some('external', flag),
    Settings: ofDeclaration.some('settings', maybe(volumeSettings)),
  },
  { required: ['Source'] },
)
