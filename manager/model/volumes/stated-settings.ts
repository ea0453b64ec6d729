/**
 * Records what users say about a volume, in a file or with a command. `protection.ts` derives the
 * volume's settings from that, and gives a default only to a key that nobody has stated.
 */
import { isEqual } from '../../../lib/equal.ts'
import {
  type BackupSettings,
  emptyBackupSettings,
  emptyVolumeSettings,
  type VolumeSettings,
} from '../../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { applyDeclared, findContradiction } from './declared-settings.ts'

/** The keys whose value need not come from a user, with the names of `VolumeSettings.off`. */
const READERS = {
  mirrors: (each) => each.mirrors,
  standbys: (each) => each.standbys,
  snapshots: (each) => each.snapshots,
  size: (each) => each.sizeBytes,
  checkpoints: (each) => each.checkpoints !== undefined && String(each.checkpoints),
  backup: ({ backup }) => backup !== undefined,
  'backup.to': ({ backup }) => backup?.destination,
  'backup.every': ({ backup }) => backup?.everyMs,
  'backup.at': ({ backup }) => backup?.atMs,
  'backup.timezone': ({ backup }) => backup?.timezone,
  'backup.keep': ({ backup }) => backup?.keep,
  'backup.stop': ({ backup }) => backup?.stop,
} as const satisfies Record<string, (settings: VolumeSettings) => unknown>

export type SettingKey = keyof typeof READERS
/** A default that a volume lacked before an upgrade, and gets only when a user asks for it. */
export type Withheld = 'form' | 'checkpoints' | 'backup' | 'hourly'

const KEYS = Object.keys(READERS).filter((key): key is SettingKey => key in READERS)
/** If a user ends one of these, its default applies again. */
const RETURNING: readonly SettingKey[] = ['size', 'checkpoints', 'backup.to', 'backup.stop']

type Stated = Pick<SwarmVolume, 'stated'>

/** Returns whether a user has given the key a value, or has turned it off. */
export function isStated(volume: Stated, key: SettingKey): boolean {
  return volume.stated !== undefined && isNamed(volume.stated, key)
}

export function isTurnedOff({ stated }: Stated, key: SettingKey): boolean {
  return stated?.off.includes(key) === true
}

/** Returns whether a user has decided which second copy the volume has, or that it has none. */
export function choosesCopies(volume: Stated): boolean {
  return isStated(volume, 'mirrors') || Boolean(volume.stated?.standbys)
}

export function isWithheld({ withheld }: SwarmVolume, what: Withheld): boolean {
  return withheld.includes(what)
}

/** Takes in the declaration of a service. It says something only when it changes. */
export function withDeclared(
  volume: SwarmVolume,
  declared: VolumeSettings | undefined,
): SwarmVolume {
  const isNew = declared !== undefined && !isEqual(declared, volume.declared)
  if (!isNew || findContradiction(volume, declared)) return { ...volume, declared }
  const settings = applyDeclared(volume, declared)
  const wanted = settings ?? emptyVolumeSettings
  const keys = [...listChanged(volume, wanted), ...KEYS.filter((key) => isNamed(declared, key))]
  // A plain volume has no size, but its file system gets this one later.
  const sizeBytes = declared.sizeBytes || wanted.sizeBytes
  const stated = restate(volume.stated, { ...wanted, sizeBytes }, keys)
  return { ...volume, declared, settings, stated }
}

/** Takes in a command, which repeats the settings that it does not change. */
export function withRequested(volume: SwarmVolume, request: VolumeSettings): SwarmVolume {
  const settings = { ...request, off: [] }
  const keys = [
    ...listChanged(volume, settings),
    ...KEYS.filter((key) => request.off.includes(key)),
  ]
  // A new time of day is meant for the period that the user has seen.
  if (keys.includes('backup.at')) keys.push('backup.every')
  return { ...volume, settings, stated: restate(volume.stated, settings, keys) }
}

/** Returns what is stated after a user has asked for `wanted`, and has named these keys of it. */
export function restate(
  before: VolumeSettings | undefined,
  wanted: VolumeSettings,
  keys: readonly SettingKey[],
): VolumeSettings | undefined {
  const was = before ?? emptyVolumeSettings
  const from = (key: SettingKey): VolumeSettings => (keys.includes(key) ? wanted : was)
  const backupFrom = (key: SettingKey): BackupSettings => from(key).backup ?? emptyBackupSettings
  const backup = wanted.backup && {
    ...wanted.backup,
    destination: backupFrom('backup.to').destination,
    everyMs: backupFrom('backup.every').everyMs,
    atMs: backupFrom('backup.at').atMs,
    timezone: backupFrom('backup.timezone').timezone,
    keep: backupFrom('backup.keep').keep,
    stop: backupFrom('backup.stop').stop,
  }
  const off = KEYS.filter((key) => !RETURNING.includes(key))
    .filter((key) => backup !== undefined || !key.startsWith('backup.'))
    .filter((key) => (keys.includes(key) ? !READERS[key](wanted) : was.off.includes(key)))
  const stated: VolumeSettings = {
    ...wanted,
    mirrors: from('mirrors').mirrors,
    standbys: from('standbys').standbys,
    snapshots: from('snapshots').snapshots,
    sizeBytes: from('size').sizeBytes,
    checkpoints: from('checkpoints').checkpoints,
    backup: isEqual(backup, emptyBackupSettings) ? undefined : backup,
    off,
  }
  return isEqual(stated, emptyVolumeSettings) ? undefined : stated
}

function isNamed(settings: VolumeSettings, key: SettingKey): boolean {
  return Boolean(READERS[key](settings)) || settings.off.includes(key)
}

/** A user who changes the standbys does not want a mirror in their place. */
function listChanged(
  { settings = emptyVolumeSettings }: SwarmVolume,
  wanted: VolumeSettings,
): readonly SettingKey[] {
  const read = (each: VolumeSettings, key: SettingKey): unknown => READERS[key](each) || undefined
  const keys = KEYS.filter((key) => !isEqual(read(settings, key), read(wanted, key)))
  return keys.includes('standbys') ? [...keys, 'mirrors'] : keys
}
