/** Tests the limits of a volume's settings. */
import { expect, test } from 'vitest'
import { DAY_MS, HOUR_MS } from '../lib/clock.ts'
import { emptyVolumeSettings, type VolumeSettings } from '../proto/gen/specs.ts'
import { backupTo } from '../test/volume-swarm.ts'
import { checkVolumeSettings, findRepositoryKind } from './volume-settings.ts'

function to(
  repository: string,
  passwordSecret = 'pw',
  credentialsSecret = '',
): Partial<VolumeSettings> {
  return { backup: backupTo({ destination: { repository, passwordSecret, credentialsSecret } }) }
}

test.each<Partial<VolumeSettings>>([
  { perNode: true },
  { standbys: 4, intervalMs: 5_000, maxLossMs: 10_000, sizeBytes: 2 ** 28, keepOldMs: 0 },
  { snapshots: true, backup: backupTo({ everyMs: DAY_MS, atMs: DAY_MS - 1 }) },
  { backup: backupTo({ everyMs: HOUR_MS, command: ['dump'], service: 'db' }) },
  to('s3:host/bucket', 'pw', 'keys'),
])('valid settings are accepted (%#)', (part) => {
  expect(() => checkVolumeSettings({ ...emptyVolumeSettings, ...part })).not.toThrow()
})

test.each<[string, Partial<VolumeSettings>]>([
  ['per-node excludes', { perNode: true, standbys: 1 }],
  ['size needs snapshots', { sizeBytes: 2 ** 30 }],
  ['size must be at least', { snapshots: true, sizeBytes: 2 ** 28 - 1 }],
  ['standbys must be at most 4', { standbys: 5 }],
  ['need at least one standby', { maxLossMs: HOUR_MS }],
  ['interval must be at least 5s', { standbys: 1, intervalMs: 4_999 }],
  ['max-loss must be at least 10s', { standbys: 1, intervalMs: 5_000, maxLossMs: 9_999 }],
  ['keep-old must be at most 100 days', { keepOldMs: 101 * DAY_MS }],
  ['would read files while they change', { backup: backupTo({ everyMs: HOUR_MS }) }],
  ['the time between backups must be at least', { backup: backupTo({ everyMs: 59_000 }) }],
  ['a time of day needs a schedule', { backup: backupTo({ atMs: HOUR_MS }) }],
  ['before 24:00', { backup: backupTo({ everyMs: DAY_MS, atMs: DAY_MS }) }],
  [
    'would keep no backup',
    { backup: backupTo({ keep: { last: 0, hourly: 0, daily: 0, weekly: 0, monthly: 0 } }) },
  ],
  ['cannot be combined with "stop"', { backup: backupTo({ stop: true, command: ['dump'] }) }],
  ['a service needs a command', { backup: backupTo({ service: 'db' }) }],
  ['must name a program', { backup: backupTo({ command: [''] }) }],
  ['must be /PATH', to('backups')],
  ['backups are encrypted', to('/backups', '')],
  ['takes no credentials', to('/backups', 'pw', 'keys')],
  ['a backup to S3 needs a secret', to('s3:host/bucket')],
])('settings are refused: %s', (message, part) => {
  expect(() => checkVolumeSettings({ ...emptyVolumeSettings, ...part })).toThrow(message)
})

test.each([
  ['/backups', 'folder'],
  ['sftp:me@host:/backups', 'sftp'],
  ['sftp://me@[::1]:2222//backups', 'sftp'],
  ['s3:http://host:9000/bucket/path', 's3'],
  ['/', undefined],
  ['/a\nb', undefined],
  ['sftp:-oProxyCommand=x:/backups', undefined],
  ['s3:https://key:secret@host/bucket', undefined],
  ['s3:host', undefined],
  ['rclone:remote:path', undefined],
])('the repository %j is of the kind %s', (repository, kind) => {
  expect(findRepositoryKind(repository)).toBe(kind)
})
