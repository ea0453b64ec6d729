/** Turns the form for a volume's backups into settings, secrets and a command. */
import { joinParts } from './secrets.js'

/** @import { BackupSettingsJson, VolumeSettingsJson } from '../../rules/api/volume-settings.ts' */
/** @typedef {ReturnType<typeof toBackupForm>} BackupForm */
/**
 * The names of the secrets to create. Without a name, the stored secret stays.
 * @typedef {{ password?: string | undefined, keys?: string | undefined }} SecretNames
 */

const MINUTE_NS = 60e9
export const HOUR_NS = 60 * MINUTE_NS
export const KEEP_KEYS = /** @type {const} */ (['Last', 'Hourly', 'Daily', 'Weekly', 'Monthly'])
/** @type {BackupSettingsJson} */
const NIGHTLY = {
  Destination: { Repository: '' },
  Every: 24 * HOUR_NS,
  At: 3 * HOUR_NS,
  Keep: { Last: 3, Daily: 7, Weekly: 4, Monthly: 6 },
}

/**
 * @param {VolumeSettingsJson} settings
 * @param {{ timezone: string, password: string, mayDelete: boolean }} fresh for a volume without backups
 */
export function toBackupForm(settings, { timezone, password, mayDelete }) {
  const { Backup: stored } = settings
  const { Destination, Every = 0, At = 0, Timezone = '', Keep, Stop, Command } = stored ?? NIGHTLY
  /** @param {typeof KEEP_KEYS[number]} key */
  const kept = (key) => String(((stored || mayDelete) && Keep?.[key]) || '')
  const method = Command ? 'command' : 'snapshot'
  return {
    repository: Destination.Repository,
    password: stored ? '' : password,
    keyId: '',
    key: '',
    region: '',
    privateKey: '',
    serverKey: '',
    every: String(Every),
    at: new Date(At / 1e6).toISOString().slice(11, 16),
    timezone: Every > 0 && stored ? Timezone : timezone,
    method: Stop || (!Command && !hasFileSystem(settings)) ? 'stop' : method,
    command: formatBackupCommand(Command),
    Last: kept('Last'),
    Hourly: kept('Hourly'),
    Daily: kept('Daily'),
    Weekly: kept('Weekly'),
    Monthly: kept('Monthly'),
  }
}

/** Returns whether the volume can take snapshots with its present settings. @param {VolumeSettingsJson} settings */
export function hasFileSystem({ Snapshots, Standbys, Mirrors }) {
  return Boolean(Snapshots || Standbys || Mirrors)
}

/** @param {string} repository */
export function findKeyKind(repository) {
  return /^\s*(s3|sftp):/.exec(repository)?.[1]
}

/** @param {BackupForm} form @param {SecretNames} names */
export function listBackupSecrets(form, { password, keys }) {
  const s3 = Object.entries({
    AWS_ACCESS_KEY_ID: form.keyId.trim(),
    AWS_SECRET_ACCESS_KEY: form.key.trim(),
    AWS_DEFAULT_REGION: form.region.trim(),
  }).map(([name, value]) => value && `${name}=${value}`)
  const parts = findKeyKind(form.repository) === 's3' ? s3 : [form.privateKey, form.serverKey]
  return [
    ...(password ? [{ name: password, text: form.password }] : []),
    ...(keys ? [{ name: keys, text: joinParts(...parts) }] : []),
  ]
}

/**
 * Returns the volume's settings with the form's backups. What the form does not show stays.
 * @param {VolumeSettingsJson} settings @param {BackupForm} form @param {SecretNames} names
 * @returns {VolumeSettingsJson & { Backup: BackupSettingsJson }}
 */
export function withBackups(settings, form, { password, keys }) {
  const { Destination, Keep: _keep, Command, Service, ...others } = settings.Backup ?? {}
  const Repository = form.repository.trim()
  // The keys for one server must not go to another one unasked.
  const storedKeys = Repository === Destination?.Repository ? Destination.CredentialsSecret : ''
  const Every = Number(form.every)
  const [hours = 0, minutes = 0] = form.at.split(':').map(Number)
  const keep = KEEP_KEYS.map((key) => [key, Number(form[key])]).filter(([, count]) => count)
  const isSameCommand = Command && form.command === formatBackupCommand(Command)
  const Backup = {
    ...others,
    Destination: {
      Repository,
      PasswordSecret: password ?? Destination?.PasswordSecret ?? '',
      CredentialsSecret: keys ?? storedKeys ?? '',
    },
    Every,
    At: Every && (60 * hours + minutes) * MINUTE_NS,
    Timezone: Every > 0 ? form.timezone.trim() : '',
    ...(keep.length > 0 && { Keep: Object.fromEntries(keep) }),
    Stop: form.method === 'stop',
    ...(form.method === 'command' && {
      Command: isSameCommand ? Command : ['/bin/sh', '-c', form.command],
      Service: Service ?? '',
    }),
  }
  const needsSnapshots = form.method === 'snapshot' && !hasFileSystem(settings)
  return { ...settings, ...(needsSnapshots && { Snapshots: true }), Backup }
}

/**
 * Returns the flags of `volume update` that lead from the stored settings to the new ones.
 * @param {VolumeSettingsJson} stored @param {VolumeSettingsJson} wanted
 */
export function listBackupFlags(stored, wanted) {
  const [before, after] = [toFlags(stored), toFlags(wanted)]
  return Object.entries(after)
    .filter(([flag, value]) => value !== before[flag])
    .flatMap(([flag, value]) => {
      if (typeof value === 'string') return [`--${flag}`, value]
      return value ? `--${flag}` : `--${flag}=false`
    })
}

/** @param {VolumeSettingsJson} settings @returns {Record<string, string | boolean>} */
function toFlags({ Snapshots = false, Backup }) {
  const { Destination, Every = 0, At = 0, Timezone = '', Keep, Stop, Command } = Backup ?? {}
  const keep = KEEP_KEYS.map((key) => [`keep-${key.toLowerCase()}`, String(Keep?.[key] ?? 0)])
  return {
    snapshots: Snapshots,
    'backup-to': Destination?.Repository || 'REPOSITORY',
    'password-secret': Destination?.PasswordSecret ?? '',
    'credentials-secret': Destination?.CredentialsSecret ?? '',
    'backup-interval': formatInterval(Every),
    'backup-at': new Date(At / 1e6).toISOString().slice(11, 16),
    timezone: Timezone,
    ...Object.fromEntries(keep),
    'backup-stop': Stop ?? false,
    'backup-command': formatBackupCommand(Command),
  }
}

/** @param {number} ns */
export function formatInterval(ns) {
  return ns % HOUR_NS === 0 ? `${ns / HOUR_NS}h` : `${ns / 1e9}s`
}

/** @param {readonly string[]} [words] */
function formatBackupCommand(words = []) {
  const [shell, flag, script = '', more] = words
  if (words.length === 0) return ''
  return shell === '/bin/sh' && flag === '-c' && more === undefined ? script : JSON.stringify(words)
}
