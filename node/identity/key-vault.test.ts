/**
 * Tests how the node's secrets are stored on disk, with and without encryption, and after a crash
 * at each step of a change.
 */
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { addDataKey, readDataKeys } from './data-keys.ts'
import { KeyVault, type SecretName } from './key-vault.ts'

const KEY = new Uint8Array(32).fill(7)
const OTHER_KEY = new Uint8Array(32).fill(8)
const SECRETS: readonly (readonly [SecretName, string])[] = [
  ['raft.key', 'raft '.repeat(8)],
  ['agent.key', 'agent'.repeat(8)],
  ['node.pem', 'the private key'],
]
let state: string

beforeEach(() => {
  state = mkdtempSync(join(tmpdir(), 'tsswarm-vault-'))
})

afterEach(() => {
  rmSync(state, { recursive: true, force: true })
})

function filled(): KeyVault {
  const vault = new KeyVault(state)
  for (const [name, secret] of SECRETS) vault.write(name, Buffer.from(secret))
  return vault
}

function read(vault: KeyVault): readonly (readonly [SecretName, string | undefined])[] {
  return SECRETS.map(([name]) => [name, vault.read(name)?.toString()])
}

/** Returns the name and contents of each file in the folder. */
function listFiles(): readonly (readonly [string, Buffer])[] {
  const folder = join(state, 'identity')
  return readdirSync(folder).map((name) => [name, readFileSync(join(folder, name))])
}

test('in an open vault each secret is a private file', () => {
  expect(read(filled())).toEqual(SECRETS)

  expect(listFiles().map(([name]) => name)).toEqual(['agent.key', 'node.pem', 'raft.key'])
  expect(statSync(join(state, 'identity')).mode & 0o777).toBe(0o700)
  expect(statSync(join(state, 'identity', 'raft.key')).mode & 0o777).toBe(0o600)
})

test('in a locked vault the secrets on disk can only be read with the key', () => {
  const vault = filled()

  expect(vault.setLock(KEY)).toBe(true)
  expect(vault.setLock(KEY)).toBe(false)
  expect(read(vault)).toEqual(SECRETS)
  const [[name, sealed] = ['', Buffer.alloc(0)], ...others] = listFiles()
  expect([name, others]).toEqual(['locked', []])
  expect(sealed.includes('private')).toBe(false)

  const next = new KeyVault(state)
  expect(next.isLocked).toBe(true)
  expect(next.unlock(OTHER_KEY)).toBe(false)
  expect([next.isLocked, next.read('node.pem')]).toEqual([true, undefined])
  expect(next.unlock(KEY)).toBe(true)
  expect([next.isLocked, read(next)]).toEqual([false, SECRETS])
})

test('secrets that are written to a locked vault are sealed too', () => {
  filled().setLock(KEY)
  const vault = new KeyVault(state)
  vault.unlock(KEY)

  vault.write('node.pem', Buffer.from('renewed'))

  expect(listFiles().map(([name]) => name)).toEqual(['locked'])
  const next = new KeyVault(state)
  next.unlock(KEY)
  expect(next.read('node.pem')?.toString()).toBe('renewed')
})

test('a new key replaces the old one, and removing the lock opens the vault', () => {
  const vault = filled()
  vault.setLock(KEY)

  vault.setLock(OTHER_KEY)
  expect([new KeyVault(state).unlock(KEY), new KeyVault(state).unlock(OTHER_KEY)]).toEqual([
    false,
    true,
  ])

  vault.setLock(undefined)
  const next = new KeyVault(state)
  expect([next.isLocked, read(next)]).toEqual([false, SECRETS])
  expect(listFiles().map(([name]) => name)).toEqual(['agent.key', 'node.pem', 'raft.key'])
})

test.each([
  ['locked', undefined, KEY],
  ['opened', KEY, undefined],
])('a crash while it is being %s loses nothing', (_, before, after) => {
  // Simulates a crash after each step. Files written before the crash have their new contents, and
  // the rest keep their old contents.
  const vault = filled()
  vault.setLock(before)
  const from = new Map(listFiles())
  vault.setLock(after)
  const to = new Map(listFiles())
  const steps =
    after === undefined
      ? [['raft.key', 'agent.key', 'node.pem'], ['locked']]
      : [['locked'], ['node.pem', 'raft.key', 'agent.key']]
  const files = new Map(from)
  for (const name of steps.flat()) {
    const next = to.get(name)
    if (next === undefined) files.delete(name)
    else files.set(name, next)
    rmSync(join(state, 'identity'), { recursive: true })
    const copy = new KeyVault(state)
    copy.write('node.pem', Buffer.alloc(0))
    rmSync(join(state, 'identity', 'node.pem'))
    for (const [file, bytes] of files) writeFileSync(join(state, 'identity', file), bytes)

    const crashed = new KeyVault(state)
    if (crashed.isLocked) crashed.unlock(KEY)

    expect([name, read(crashed)]).toEqual([name, SECRETS])
    crashed.setLock(after)
    expect(existsSync(join(state, 'identity', 'locked'))).toBe(after !== undefined)
  }
})

test('a key is created once, and the error for a wrong length names the file', () => {
  const vault = new KeyVault(state)
  const made = vault.loadKey('agent.key')

  expect([made.length, new KeyVault(state).loadKey('agent.key')]).toEqual([32, Buffer.from(made)])
  vault.write('raft.key', Buffer.from('short'))
  expect(() => vault.loadKey('raft.key')).toThrow(
    `${join(state, 'identity', 'raft.key')} is not a valid key: it has 5 bytes instead of 32`,
  )
})

test('data keys are added, and all of them are kept', () => {
  const first = new Uint8Array(32).fill(1)

  const third = readDataKeys(addDataKey(addDataKey(first)))

  expect(readDataKeys(first)).toEqual({ currentId: 1, keys: new Map([[1, first]]) })
  expect([third.currentId, [...third.keys.keys()]]).toEqual([3, [1, 2, 3]])
  expect(new Uint8Array(third.keys.get(1) ?? [])).toEqual(first)
  expect(() => readDataKeys(new Uint8Array(40))).toThrow(/contains no keys: it has 40 bytes/)
})
