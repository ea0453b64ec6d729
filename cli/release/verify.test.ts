/** Tests the checks of an archive with the real `ssh-keygen`, and with keys that each test makes. */
import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sign } from '../../deploy/release.ts'
import { runCli } from '../../test/cli-world.ts'
import { saveContext, useContext } from '../context/store.ts'
import { upload } from '../machine/release.ts'
import { packTarball } from './tarball.ts'
import { verifyArchive } from './verify.ts'

const PACKED = await packTarball([
  { kind: 'program', path: 'tsswarm-1.0.0-linux-x64/bin/node', data: Buffer.from('#!/bin/sh\n') },
])
const SHA256 = hash('sha256', PACKED)

/** Writes a signed release, whose key the user trusts. */
function newRelease() {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-verify-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const at = (name: string): string => join(folder, name)
  const env = { PATH: process.env['PATH'], TSSWARM_CONFIG: folder }
  for (const key of ['key', 'other'])
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', at(key)])
  writeFileSync(at('release-signers'), `tsswarm ${readFileSync(at('key.pub'))}`)
  writeFileSync(at('archive'), PACKED)
  writeFileSync(at('SHA256SUMS'), `${SHA256}  archive\n`)
  const signWith = (key: string, signers: string): void => {
    rmSync(at('SHA256SUMS.sig'), { force: true })
    sign(folder, at(key), { signers: at(signers), env })
  }
  signWith('key', 'release-signers')
  const verify = (allowsUnsigned = false): string => {
    const said: string[] = []
    const trust = { env, allowsUnsigned, say: (text: string) => said.push(text) }
    expect(verifyArchive(at('archive'), readFileSync(at('archive')), trust)).toBe(SHA256)
    return said.join('\n')
  }
  return { at, env, signWith, verify }
}

test('a signed archive is accepted', () => {
  expect(newRelease().verify()).toContain('a trusted signature')
})

test('a changed archive is refused, also if its checksum was changed with it', () => {
  const { at, verify } = newRelease()

  appendFileSync(at('archive'), 'more')
  expect(() => verify(true)).toThrow('does not have the checksum in')
  writeFileSync(at('SHA256SUMS'), `${hash('sha256', readFileSync(at('archive')))}  archive\n`)
  expect(() => verify(true)).toThrow('is not signed by a key in')
})

test.each([
  ['a byte order mark', `\ufeff${SHA256}  archive\n`],
  ['UTF-16', Buffer.from(`\ufeff${SHA256}  archive\r\n`, 'utf16le')],
  ['upper case', `${SHA256.toUpperCase()} *./archive\r\n`],
  ['tags', `SHA256 (other) = ${'0'.repeat(64)}\nSHA256 (archive) = ${SHA256}\n`],
])('checksums with %s are read', (_, sums) => {
  const { at, verify } = newRelease()
  rmSync(at('release-signers'))
  writeFileSync(at('SHA256SUMS'), sums)

  expect(verify(true)).toContain('has the right checksum')
  appendFileSync(at('archive'), 'more')
  expect(verify).toThrow('does not have the checksum in')
})

test('a checksum that is cut off is refused', () => {
  const { at, verify } = newRelease()
  writeFileSync(at('SHA256SUMS'), `${SHA256.slice(1)}  archive\n`)

  expect(() => verify(true)).toThrow('without a SHA-256 checksum')
})

test.each(['', '404: Not Found', 'KEY', '\ufefftsswarm KEY'])(
  'the file of trusted keys is blamed if it holds %j',
  (text) => {
    const { at, verify } = newRelease()
    writeFileSync(at('release-signers'), text.replace('KEY', readFileSync(at('key.pub'), 'utf8')))

    expect(verify).toThrow('has no line of the form')
  },
)

test('a key that is not trusted is refused by the signing and by the check', () => {
  const { signWith, verify } = newRelease()

  expect(() => signWith('other', 'release-signers')).toThrow('lacks the key')
  signWith('other', 'none')
  expect(() => verify(true)).toThrow('is not signed by a key in')
})

test.each([
  ['SHA256SUMS.sig', 'it is unsigned'],
  ['SHA256SUMS', 'is not checked'],
])('without %s, a trusted key makes an archive need --allow-unsigned', (name, note) => {
  const { at, verify } = newRelease()
  rmSync(at(name))

  expect(() => verify()).toThrow('add --allow-unsigned')
  expect(verify(true)).toContain(note)
})

test.each([[[]], [['SHA256SUMS.sig']], [['SHA256SUMS.sig', 'SHA256SUMS']]])(
  'without a trusted key and %j, an archive needs --allow-unsigned',
  (names) => {
    const { at, verify } = newRelease()
    for (const name of ['release-signers', ...names]) rmSync(at(name))

    expect(() => verify()).toThrow('add --allow-unsigned')
    expect(verify(true)).not.toContain('trusted signature')
  },
)

test('without ssh-keygen, a signature is not taken on trust', () => {
  const { at, env, verify } = newRelease()
  env.PATH = at('none')

  expect(() => verify(true)).toThrow('install OpenSSH')
})

test.each(['upgrade ARCHIVE', 'machine add --archive ARCHIVE a'])(
  '%s refuses an unsigned archive before it logs in',
  async (line) => {
    const { at, env } = newRelease()
    rmSync(at('SHA256SUMS.sig'))
    saveContext(env, { name: 'shop', addresses: ['ssh://root@a'], machines: [] })
    useContext(env, 'shop')
    const args = line.replace('ARCHIVE', at('archive')).split(' ')
    // There is no `ssh` in this PATH.
    const options = { env: { ...env, PATH: at('none') } }

    expect((await runCli('', args, options)).err).toContain('is not signed')
    expect((await runCli('', [...args, '--allow-unsigned'], options)).err).toContain(
      'it is unsigned',
    )
  },
)

test('a host unpacks an upload only if it has the checksum', async () => {
  const { at } = newRelease()
  const run = async (_: string, script: string): Promise<string> =>
    execFileSync('sh', ['-c', script], { input: PACKED, encoding: 'utf8', stdio: 'pipe' })
  const send = (sha256: string) =>
    upload({ run }, { path: at('archive'), sha256 }, () => {}, at('host'))

  await expect(send(hash('sha256', 'other'))).rejects.toThrow(/\nthe archive has arrived with/)
  expect(() => readFileSync(at('host/bin/node'))).toThrow('ENOENT')
  await send(SHA256)
  expect(readFileSync(at('host/bin/node'), 'utf8')).toBe('#!/bin/sh\n')
})
