/** Tests the forms in which people save the secrets of a backup, and the addresses of SFTP. */

import { expect, test } from 'vitest'
import { readThreadCpuMs } from '../../../lib/io/clock.ts'
import { parsePassword, parseS3Credentials, parseSshCredentials } from './credentials.ts'
import { listTarget } from './ssh-access.ts'

const S3 = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'hush/+=' }
const ENV = 'AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=hush/+=\n'
const KEY = newKey('openssh-key-v1\0\0\0\0\x04none')
const HOST = 'ssh-ed25519 AAAAC3Nz+/='

function newKey(body: string, label = 'OPENSSH PRIVATE KEY'): string {
  return `-----BEGIN ${label}-----\n${btoa(body)}\n-----END ${label}-----\n`
}

function findError(parse: (bytes: Uint8Array) => unknown, text: string): string {
  try {
    parse(Buffer.from(text))
    return ''
  } catch (error) {
    return String(error)
  }
}

test.each([
  Buffer.from('a b'),
  Buffer.from('\ufeffa b\r\n'),
  Buffer.from('\ufeffa b\r\n', 'utf16le'),
])('a password is read as restic reads it: %j', (bytes) => {
  expect(parsePassword(bytes)).toBe('a b')
})

test.each([
  ['', 'missing or empty'],
  ['\n', 'missing or empty'],
  ['a\0b', 'NUL character'],
  ['x'.repeat(70_000), 'exceeds 65536 bytes'],
])('a password that cannot be used is refused: %#', (text, message) => {
  expect(findError(parsePassword, text)).toContain(message)
})

test.each([
  [ENV, S3],
  [`\ufeff${ENV.replaceAll('\n', '\r\n')}`, S3],
  [`# keys\nexport AWS_ACCESS_KEY_ID="id" # mine\n\n export AWS_SECRET_ACCESS_KEY='hush/+='`, S3],
  [
    '[default]\naws_access_key_id = id\naws_secret_access_key = hush/+=\nregion = eu-1',
    { ...S3, AWS_DEFAULT_REGION: 'eu-1' },
  ],
  [`${ENV}AWS_REGION=eu-1\nAWS_DEFAULT_REGION=eu-1`, { ...S3, AWS_DEFAULT_REGION: 'eu-1' }],
])('S3 keys are read from %j', (text, expected) => {
  expect(parseS3Credentials(Buffer.from(text))).toEqual(expected)
})

test.each([
  ['hush', 'line 1 must be NAME=value'],
  [`${ENV}LD_PRELOAD=hush`, 'line 3 must be NAME=value'],
  ['AWS_ACCESS_KEY_ID="hush', 'line 1 must be NAME=value'],
  ['AWS_ACCESS_KEY_ID=\u201Chush\u201D', 'line 1 has curly quotes'],
  ['AWS_SECRET_ACCESS_KEY=hush', 'needs a line AWS_ACCESS_KEY_ID='],
  ['AWS_ACCESS_KEY_ID=hush\nAWS_SECRET_ACCESS_KEY=', 'needs a line AWS_SECRET_ACCESS_KEY='],
  [`${ENV}AWS_ACCESS_KEY_ID=hush`, 'two values for AWS_ACCESS_KEY_ID'],
])('S3 keys in %j are refused, and not quoted', (text, message) => {
  const error = findError(parseS3Credentials, text)

  expect(error).toContain(message)
  expect(error).not.toContain('hush')
})

test.each([
  [`${KEY}# nas:22 SSH-2.0\nnas ${HOST}\n`, `nas ${HOST}\n`],
  [`\ufeff[nas]:23 ${HOST}\n\ufeff${KEY.trim()}`.replaceAll('\n', '\r\n'), `[nas]:23 ${HOST}\n`],
  [`${KEY}${HOST} root@nas`, `* ${HOST}\n`],
  [`${KEY}|1|c2FsdA==|aGFzaA== ${HOST}`, `|1|c2FsdA==|aGFzaA== ${HOST}\n`],
])('SFTP keys are read from %j', (text, knownHosts) => {
  expect(parseSshCredentials(Buffer.from(text))).toEqual({ privateKey: KEY, knownHosts })
})

test.each([
  ['hush', 'needs a private key'],
  ['PuTTY-User-Key-File-3: hush', 'a key of PuTTY'],
  [KEY, "add the output of 'ssh-keyscan HOST'"],
  [`${KEY}hush\n${HOST}`, 'line 4 is neither'],
  [`${newKey('openssh-key-v1\0\0\0\0\naes256-ctr')}${HOST}`, 'has a passphrase'],
  [`${newKey('x', 'ENCRYPTED PRIVATE KEY')}${HOST}`, 'has a passphrase'],
])('SFTP keys in %j are refused, and not quoted', (text, message) => {
  const error = findError(parseSshCredentials, text)

  expect(error).toContain(message)
  expect(error).not.toContain('hush')
})

test.each([
  ['sftp:nas:backups', 'nas'],
  ['sftp:me@nas.example:/a:b@c', '-l me nas.example'],
  ['sftp://nas/a@b', 'nas'],
  ['sftp://me@nas:23//srv', '-l me -p 23 nas'],
  ['sftp://me@[fd00::1]:23/srv', '-l me -p 23 fd00::1'],
  ['sftp://[fd00::1]/srv', 'fd00::1'],
])('ssh reaches %s with %s', (repository, words) => {
  expect(listTarget(repository).join(' ')).toBe(words)
})

test('a long line of blanks is refused at once', () => {
  const startMs = readThreadCpuMs()

  expect(findError(parseS3Credentials, `a=${' '.repeat(65_000)}x"`)).toContain('line 1 must be')
  expect(readThreadCpuMs() - startMs).toBeLessThan(500)
})
