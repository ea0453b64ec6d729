/**
 * Applies what a service declares to the settings of a volume. A key that the declaration leaves out
 * stays in force. Only a key in `VolumeSettings.off` ends, together with those that depend on it.
 */
import { isEqual } from '../../../lib/equal.ts'
import { SwarmError } from '../../../lib/errors.ts'
import {
  type BackupSettings,
  emptyVolumeSettings,
  type VolumeSettings,
} from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import {
  asInProduction,
  checkVolumeSettings,
  needsHome,
  needsSnapshots,
  wantsFileSystem,
} from '../../../rules/volume-settings.ts'

type Stored = Pick<SwarmVolume, 'settings' | 'declared'> & Partial<Pick<SwarmVolume, 'production'>>

/**
 * Returns the settings that the volume has under this declaration. Requests that contradict the kept
 * settings are refused, but an automatic rollback can still do so. It then changes nothing.
 */
export function applyDeclared(
  volume: Stored,
  declared: VolumeSettings | undefined,
): VolumeSettings | undefined {
  return findContradiction(volume, declared) === undefined
    ? merge(volume, declared)
    : volume.settings
}

/** Returns why the declaration does not fit the settings that it leaves out. */
export function findContradiction(
  volume: Stored,
  declared: VolumeSettings | undefined,
): string | undefined {
  const settings = merge(volume, declared)
  try {
    if (!volume.settings || !settings || settings === volume.settings) return undefined
    const isCompleted = volume.production || (settings.backup && !settings.backup.destination)
    checkVolumeSettings(isCompleted ? asInProduction(settings) : settings)
    return undefined
  } catch (error) {
    if (error instanceof SwarmError) return error.message
    throw error
  }
}

function merge(volume: Stored, declared: VolumeSettings | undefined): VolumeSettings | undefined {
  if (declared === undefined || isEqual(declared, volume.declared)) return volume.settings
  const { off } = declared
  const was = volume.settings ?? emptyVolumeSettings
  const kept = (key: string): VolumeSettings => (off.includes(key) ? emptyVolumeSettings : was)
  const mirrors = declared.mirrors || kept('mirrors').mirrors
  // A rollback or an old file may still name the standbys that the mirror has replaced.
  const standbys = mirrors > declared.mirrors ? 0 : declared.standbys || kept('standbys').standbys
  const backup = mergeBackup(kept('backup').backup, declared.backup, off)
  // The standbys or the mirror that end may have implied the snapshots that the backups read.
  const staysForBackups =
    standbys + mirrors === 0 &&
    was.standbys + was.mirrors > 0 &&
    needsSnapshots(backup) &&
    !off.includes('snapshots')
  const snapshots = declared.snapshots || kept('snapshots').snapshots || staysForBackups
  const settings: VolumeSettings = {
    perNode: declared.perNode || (kept('per_node').perNode && !needsHome(declared)),
    snapshots,
    sizeBytes:
      snapshots || standbys + mirrors > 0 ? declared.sizeBytes || kept('size').sizeBytes : 0,
    standbys,
    mirrors,
    intervalMs: standbys && (declared.intervalMs || kept('interval').intervalMs),
    maxLossMs: standbys && (declared.maxLossMs || kept('max_loss').maxLossMs),
    keepOldMs: declared.keepOldMs ?? was.keepOldMs,
    backup,
    singleWriter: declared.singleWriter ?? was.singleWriter,
    checkpoints: declared.checkpoints ?? was.checkpoints,
    off: [],
  }
  return isEqual(settings, emptyVolumeSettings) ? undefined : settings
}

/** Returns the backups under a declaration. One without a destination keeps the present one. */
export function mergeBackup(
  was: BackupSettings | undefined,
  declared: BackupSettings | undefined,
  off: readonly string[],
): BackupSettings | undefined {
  if (was === undefined || declared === undefined) return declared ?? was
  const kept = (key: string): BackupSettings => (off.includes(`backup.${key}`) ? declared : was)
  const everyMs = declared.everyMs || kept('every').everyMs
  const hasMethod = declared.stop || declared.command.length > 0
  const { command, service } = hasMethod ? declared : kept('command')
  // A retention deletes backups, so it does not pass to a repository that it was not meant for.
  const destination = declared.destination ?? was.destination
  const isSamePlace = destination?.repository === was.destination?.repository
  return {
    destination,
    everyMs,
    atMs: everyMs && (declared.atMs || kept('at').atMs),
    timezone: everyMs > 0 ? declared.timezone || was.timezone : '',
    keep: declared.keep ?? (isSamePlace ? kept('keep').keep : undefined),
    command,
    service,
    stop: (hasMethod ? declared : kept('stop')).stop,
    timeoutMs: declared.timeoutMs || kept('timeout').timeoutMs,
    exclude: (declared.exclude.length > 0 ? declared : kept('exclude')).exclude,
    checkEveryMs: declared.checkEveryMs ?? was.checkEveryMs,
  }
}

/** For each key: its value, and what a Compose file says to end it or to return to the default. */
const KEYS: readonly (readonly [string, (settings: VolumeSettings) => unknown, string])[] = [
  ['per_node', (each) => each.perNode, 'false'],
  ['snapshots', (each) => each.snapshots, 'false'],
  ['size', (each) => each.sizeBytes, '0'],
  ['standbys', (each) => each.standbys, '0'],
  ['mirrors', (each) => each.mirrors, '0'],
  ['interval', (each) => each.intervalMs, '0'],
  ['max_loss', (each) => each.maxLossMs, '0'],
  ['keep_old', (each) => each.keepOldMs !== undefined, '24h'],
  ['single_writer', (each) => each.singleWriter === true, 'false'],
  ['single_writer', (each) => each.singleWriter === false, 'true'],
  ['checkpoints', (each) => each.checkpoints === false, 'true'],
  ['backup', (each) => each.backup, 'false'],
  ['backup.every', ({ backup }) => backup?.everyMs, '0'],
  ['backup.at', ({ backup }) => backup?.atMs, '00:00'],
  ['backup.timezone', ({ backup }) => backup?.timezone, 'UTC'],
  ['backup.keep', ({ backup }) => backup?.keep, 'false'],
  ['backup.command', ({ backup }) => backup?.command.length, '[]'],
  ['backup.stop', ({ backup }) => backup?.stop, 'false'],
  ['backup.timeout', ({ backup }) => backup?.timeoutMs, '0'],
  ['backup.exclude', ({ backup }) => backup?.exclude.length, '[]'],
  ['backup.check_every', ({ backup }) => backup?.checkEveryMs, '0'],
]

/**
 * Returns the Compose keys that are in force although the declaration leaves them out. The store
 * says `every` where Compose says `interval`.
 */
export function listLeftOut({
  settings = emptyVolumeSettings,
  declared = emptyVolumeSettings,
}: Stored): readonly { readonly key: string; readonly end: string }[] {
  return KEYS.filter(
    ([key, read]) => read(settings) && !read(declared) && !declared.off.includes(key),
  )
    .filter(([key]) => declared.backup !== undefined || !key.startsWith('backup.'))
    .map(([stored, , value]) => [stored.replace(/every$/, 'interval'), value] as const)
    .map(([key, value]) => ({ key, end: `${key}: ${value}` }))
}

/** Returns the Compose keys that the declaration names, but whose values are not in force. */
export function listOverridden({
  settings = emptyVolumeSettings,
  declared = emptyVolumeSettings,
}: Stored): readonly string[] {
  // A plain volume has no size, although nobody has changed that setting.
  const isIdle = (key: string): boolean => key === 'size' && !wantsFileSystem(settings)
  return KEYS.filter(
    ([key, read]) =>
      !key.startsWith('backup') &&
      !isIdle(key) &&
      read(declared) &&
      read(declared) !== read(settings),
  ).map(([key]) => key)
}
