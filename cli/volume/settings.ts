/** `volume update` changes the settings that its flags name, and drops those that depend on them. */

import { formatBytes } from '../../lib/amount.ts'
import { compact } from '../../lib/json/json.ts'
import type { BackupSettingsJson, VolumeSettingsJson } from '../../rules/api/volume-settings.ts'
import type { VolumeStatus } from '../../rules/api/volume-status.ts'
import { retryOnConflict } from '../client.ts'
import type { Flags, Invocation } from '../command.ts'
import { readFlag } from '../command.ts'
import { parseBytes, parseCount } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import {
  KEEP_NAMES,
  parseBoundedDuration,
  readDestination,
  readLimits,
  withMethod,
  withSchedule,
} from './backup-flags.ts'
import { findVolume, sendChange } from './calls.ts'

const METHOD_FLAGS = { command: 'backup-command', service: 'backup-service', stop: 'backup-stop' }
const BACKUP_FLAGS = [
  ...['backup-to', 'password-secret', 'credentials-secret', 'backup-interval', 'backup-at'],
  ...['timezone', 'check-interval', 'backup-timeout', 'backup-exclude'],
  ...[...KEEP_NAMES, ...Object.values(METHOD_FLAGS)],
]
const OTHER_FLAGS = [
  ...['per-node', 'snapshots', 'size', 'standbys', 'interval', 'max-loss', 'keep-old', 'no-backup'],
  'single-writer',
  'checkpoints',
  'mirrors',
]

export async function changeSettings(given: Invocation): Promise<void> {
  const { args, flags, world, client } = given
  const name = args[0] ?? ''
  if (![...BACKUP_FLAGS, ...OTHER_FLAGS].some(flags.isGiven))
    throw usageError('name a setting to change')
  const { volume, settings } = await retryOnConflict(async () => {
    const volume = await findVolume(client, name)
    const settings = editSettings(volume?.Settings ?? {}, flags)
    // Backups that the volume does not have yet can end only by name.
    const body =
      flags.has('no-backup') && !volume?.Settings.Backup
        ? { ...settings, NoBackup: true }
        : settings
    const version = volume?.Version.Index ?? 0
    await sendChange(given, 'POST /volumes/:name/set', { name, version, body })
    return { volume, settings }
  })
  if (volume === undefined)
    world.warn(`WARNING: volume ${name} does not exist yet: the settings apply from its first use`)
  if (volume?.Declared !== undefined && volume.Users.length > 0)
    world.warn(
      `WARNING: ${describeDeclarer(volume)} declares the settings of volume ${name}: when that declaration changes, it replaces the settings that it names`,
    )
  const capacityBytes = volume?.Usage?.CapacityBytes ?? 0
  if (flags.isGiven('size') && settings.Size && settings.Size < capacityBytes)
    world.warn(
      `WARNING: volume ${name} keeps its ${formatBytes(capacityBytes)}, because a file system does not shrink`,
    )
  if (settings.Mirrors && !volume?.Settings.Mirrors)
    world.warn(
      `Volume ${name} is protected once 'tsswarm volume status ${name}' shows its mirror in sync.`,
    )
  world.print(flags.has('json') ? JSON.stringify({ Name: name, Settings: settings }) : name)
}

function describeDeclarer(volume: VolumeStatus): string {
  const stack = volume.Users[0]?.Stack ?? ''
  return stack === '' ? 'a service' : `stack ${stack}`
}

function editSettings(stored: VolumeSettingsJson, flags: Flags): VolumeSettingsJson {
  const named = compact({
    PerNode: flags.choice('per-node'),
    SingleWriter: flags.choice('single-writer'),
    Checkpoints: flags.choice('checkpoints'),
    Snapshots: flags.choice('snapshots'),
    Size: readFlag(flags, 'size', parseBytes),
    Mirrors: readFlag(flags, 'mirrors', parseCount),
    Standbys: readFlag(flags, 'standbys', parseCount),
    Interval: readFlag(flags, 'interval', parseBoundedDuration),
    MaxLoss: readFlag(flags, 'max-loss', parseBoundedDuration),
    KeepOld: readFlag(flags, 'keep-old', parseBoundedDuration),
  })
  const { Snapshots, Standbys, Mirrors } = { ...stored, ...named }
  return compact({
    ...stored,
    ...(!Standbys && { Interval: undefined, MaxLoss: undefined }),
    ...(!Standbys && !Snapshots && !Mirrors && { Size: undefined }),
    ...named,
    Backup: editBackup(stored.Backup, flags),
  })
}

function editBackup(
  stored: BackupSettingsJson | undefined,
  flags: Flags,
): BackupSettingsJson | undefined {
  const first = BACKUP_FLAGS.find(flags.isGiven)
  if (flags.has('no-backup') && first !== undefined)
    throw usageError(`--no-backup cannot be combined with --${first}`)
  if (flags.has('no-backup')) return undefined
  const destination = readDestination(flags, 'backup-to', stored?.Destination)
  if (destination === undefined && first !== undefined)
    throw usageError(`--${first} needs a repository for backups: add --backup-to`)
  if (destination === undefined) return undefined
  const scheduled = withSchedule(stored ?? {}, flags, { every: 'backup-interval', at: 'backup-at' })
  return {
    ...withMethod(scheduled, flags, METHOD_FLAGS),
    ...readLimits(flags, { timeout: 'backup-timeout', exclude: 'backup-exclude' }),
    Destination: destination,
  }
}
