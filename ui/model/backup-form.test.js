/** Tests how the form for a volume's backups becomes settings, secrets and a command. */
import { expect, test } from 'vitest'
import {
  HOUR_NS,
  listBackupFlags,
  listBackupSecrets,
  toBackupForm,
  withBackups,
} from './backup-form.js'
import { chooseSecretName } from './secrets.js'

const FRESH = { timezone: 'Europe/Berlin', password: 'random', mayDelete: true }
const Destination = { Repository: 's3:a/b', PasswordSecret: 'pw', CredentialsSecret: 'keys' }
const STORED = {
  Mirrors: 1,
  Backup: {
    Destination,
    Every: HOUR_NS / 2,
    At: HOUR_NS / 4,
    Keep: { Daily: 2 },
    Command: ['dump', '--all'],
    Service: 'db',
    Exclude: ['tmp'],
    CheckEvery: 0,
  },
}

test('a plain volume gets nightly backups that stop its tasks, and two secrets', () => {
  const form = { ...toBackupForm({}, FRESH), repository: ' s3:a/b ', keyId: 'id ', key: 'a=b' }
  const names = { password: 'pw', keys: 'keys' }

  expect(listBackupFlags({}, withBackups({}, form, names)).join(' ')).toBe(
    '--backup-to s3:a/b --password-secret pw --credentials-secret keys --backup-interval 24h --backup-at 03:00 --timezone Europe/Berlin --keep-last 3 --keep-daily 7 --keep-weekly 4 --keep-monthly 6 --backup-stop',
  )
  expect(listBackupSecrets(form, names)).toEqual([
    { name: 'pw', text: 'random' },
    { name: 'keys', text: 'AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a=b\n' },
  ])
})

test('an untouched form changes no setting, also none that it does not show', () => {
  const form = toBackupForm(STORED, FRESH)
  const after = withBackups(STORED, form, {})

  expect(after).toEqual({ ...STORED, Backup: { ...STORED.Backup, Timezone: '', Stop: false } })
  expect([listBackupFlags(STORED, after), listBackupSecrets(form, {})]).toEqual([[], []])
})

test('another destination does not get the stored keys, and another method drops the command', () => {
  const changes = { repository: '/mnt', method: 'snapshot', every: '0', Daily: '' }
  const after = withBackups(STORED, { ...toBackupForm(STORED, FRESH), ...changes }, {})

  expect(after).toEqual({
    Mirrors: 1,
    Backup: {
      Destination: { Repository: '/mnt', PasswordSecret: 'pw', CredentialsSecret: '' },
      Every: 0,
      At: 0,
      Timezone: '',
      Stop: false,
      Exclude: ['tmp'],
      CheckEvery: 0,
    },
  })
})

test('backups from a snapshot turn snapshots on, and only who may delete gets a retention', () => {
  const form = { ...toBackupForm({}, { ...FRESH, mayDelete: false }), method: 'snapshot' }
  const after = withBackups({}, form, {})

  expect([after.Snapshots, after.Backup.Keep]).toEqual([true, undefined])
})

test('a new secret never has the name of another one', () => {
  const secrets = [{ Name: 'Shop_git' }, { Name: 'shop_git-2' }]

  expect(chooseSecretName(secrets, 'shop', 'git')).toBe('shop_git-3')
  expect(chooseSecretName([], 'v'.repeat(200), 'backup-password').length).toBeLessThan(62)
})
