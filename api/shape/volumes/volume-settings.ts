/** Converts the settings of volumes to and from JSON. They are a tsswarm extension. */

import { isEqual } from '../../../lib/equal.ts'
import { type Json, setAt } from '../../../lib/json/json.ts'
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
import type {
  BackupSettingsJson,
  DestinationJson,
  RetentionJson,
  VolumeSettingsJson,
} from '../../../rules/api/volume-settings.ts'
import {
  count,
  count32,
  declared,
  durationMs,
  fieldsOf,
  findMember,
  flag,
  list,
  maybe,
  object,
  type Shape,
  text,
} from '../shape.ts'

const ofDestination = fieldsOf<BackupDestination>()
export const backupDestination: Shape<BackupDestination, DestinationJson> = declared(
  emptyBackupDestination,
  {
    Repository: ofDestination.always('repository', text),
    PasswordSecret: ofDestination.always('passwordSecret', text),
    CredentialsSecret: ofDestination.some('credentialsSecret', text),
  },
  'Repository',
)

const ofRetention = fieldsOf<BackupRetention>()
const retention: Shape<BackupRetention, RetentionJson> = declared(emptyBackupRetention, {
  Last: ofRetention.some('last', count32),
  Hourly: ofRetention.some('hourly', count32),
  Daily: ofRetention.some('daily', count32),
  Weekly: ofRetention.some('weekly', count32),
  Monthly: ofRetention.some('monthly', count32),
})

const ofBackup = fieldsOf<BackupSettings>()
export const backupSettings: Shape<BackupSettings, BackupSettingsJson> = declared(
  emptyBackupSettings,
  {
    Destination: ofBackup.some('destination', maybe(backupDestination)),
    Every: ofBackup.some('everyMs', durationMs),
    At: ofBackup.some('atMs', durationMs),
    Timezone: ofBackup.some('timezone', text),
    Keep: ofBackup.some('keep', orFalse(retention)),
    Timeout: ofBackup.some('timeoutMs', durationMs),
    CheckEvery: ofBackup.some('checkEveryMs', maybe(durationMs)),
    Command: ofBackup.some('command', list(text)),
    Service: ofBackup.some('service', text),
    Stop: ofBackup.some('stop', flag),
    Exclude: ofBackup.some('exclude', list(text)),
  },
)

const ofSettings = fieldsOf<VolumeSettings>()
export const volumeSettings: Shape<VolumeSettings, VolumeSettingsJson> = declared(
  emptyVolumeSettings,
  {
    PerNode: ofSettings.some('perNode', flag),
    Snapshots: ofSettings.some('snapshots', flag),
    Size: ofSettings.some('sizeBytes', count),
    Standbys: ofSettings.some('standbys', count32),
    Mirrors: ofSettings.some('mirrors', count32),
    Interval: ofSettings.some('intervalMs', durationMs),
    MaxLoss: ofSettings.some('maxLossMs', durationMs),
    KeepOld: ofSettings.always('keepOldMs', maybe(durationMs)),
    Backup: ofSettings.some('backup', orFalse(backupSettings)),
    SingleWriter: ofSettings.some('singleWriter', maybe(flag)),
    Checkpoints: ofSettings.some('checkpoints', maybe(flag)),
  },
)

/** For each key that a declaration can turn off: its place in JSON, and the value that does so. */
const OFF: readonly (readonly [key: string, path: readonly string[], value: Json])[] = [
  ['per_node', ['PerNode'], false],
  ['snapshots', ['Snapshots'], false],
  ['size', ['Size'], 0],
  ['standbys', ['Standbys'], 0],
  ['mirrors', ['Mirrors'], 0],
  ['interval', ['Interval'], 0],
  ['max_loss', ['MaxLoss'], 0],
  ['backup', ['Backup'], false],
  ['backup.every', ['Backup', 'Every'], 0],
  ['backup.at', ['Backup', 'At'], 0],
  ['backup.keep', ['Backup', 'Keep'], false],
  ['backup.command', ['Backup', 'Command'], []],
  ['backup.stop', ['Backup', 'Stop'], false],
  ['backup.timeout', ['Backup', 'Timeout'], 0],
  ['backup.exclude', ['Backup', 'Exclude'], []],
]

/** In a declaration, a field that is 0, false or empty differs from one that is absent. */
const declaredSettings: Shape<VolumeSettings> = {
  ...volumeSettings,
  read: (json, path) => {
    const off = OFF.filter(([, names, value]) => isEqual(names.reduce(findMember, json), value))
    return { ...volumeSettings.read(json, path), off: off.map(([key]) => key) }
  },
  write: (settings) =>
    OFF.filter(([key]) => settings.off.includes(key)).reduce<Json>(
      (json, [, names, value]) => setAt(json, names, value),
      volumeSettings.write(settings),
    ),
}

function orFalse<T>(shape: Shape<T>): Shape<T | undefined> {
  return {
    ...maybe(shape),
    read: (json, path) => (json === false ? undefined : shape.read(json, path)),
  }
}

const ofDeclaration = fieldsOf<VolumeDeclaration>()
export const volumeDeclaration: Shape<VolumeDeclaration> = object(
  emptyVolumeDeclaration,
  {
    Source: ofDeclaration.always('source', text),
    External: ofDeclaration.some('external', flag),
    Settings: ofDeclaration.some('settings', maybe(declaredSettings)),
  },
  { required: ['Source'] },
)
