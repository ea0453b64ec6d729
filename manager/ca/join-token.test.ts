/** Tests the format of join tokens, and the role that each token grants. */
import { expect, test } from 'vitest'
import { deriveJoinToken } from '../../lib/docker/expiring-token.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyRootCa } from '../../proto/gen/objects.ts'
import { newJoinToken, parseJoinToken, roleOfToken } from './join-token.ts'

const digest = '3f0k2c'.padEnd(50, 'a')
const random = newSeededRandom('join-token')
const root = {
  ...emptyRootCa,
  digest,
  workerToken: newJoinToken(digest, random),
  managerToken: newJoinToken(digest, random),
}

test('a token has Swarm’s format and can be parsed', () => {
  expect(root.workerToken).toMatch(/^SWMTKN-1-[0-9a-z]{50}-[0-9a-z]{25}$/)
  expect(parseJoinToken(root.workerToken).digest).toBe(digest)
  expect(parseJoinToken(`  ${root.workerToken}\n`)).toEqual(parseJoinToken(root.workerToken))
})

test.each([
  [0x00, '0'.repeat(25)],
  [0xff, 'f5lxx1zz5pnorynqglhzmsp33'],
])('a secret with all bytes %i has 25 characters', (byte, secret) => {
  const constant = { ...random, bytes: (length: number) => new Uint8Array(length).fill(byte) }

  expect(parseJoinToken(newJoinToken(digest, constant)).secret).toBe(secret)
})

test('tokens differ', () => {
  const tokens = Array.from({ length: 100 }, () => newJoinToken(digest, random))

  expect(new Set(tokens).size).toBe(100)
})

test.each([
  '',
  'SWMTKN-1-',
  `SWMTKN-1-${digest}`,
  `SWMTKN-2-${digest}-${'0'.repeat(25)}`,
  `SWMTKN-1-${digest}-${'0'.repeat(24)}`,
  `SWMTKN-1-${digest}-${'0'.repeat(26)}`,
  `SWMTKN-1-${digest.slice(1)}-${'0'.repeat(25)}`,
  `SWMTKN-1-${digest}-${'A'.repeat(25)}`,
  `x SWMTKN-1-${digest}-${'0'.repeat(25)}`,
])('%j is not a valid token', (text) => {
  expect(() => parseJoinToken(text)).toThrow(/^invalid join token/)
})

test('each token gives its role, and every character counts', () => {
  expect(roleOfToken(root.workerToken, root, 0)).toBe('worker')
  expect(roleOfToken(root.managerToken, root, 0)).toBe('manager')
  const wrong = root.managerToken.slice(0, -1) + (root.managerToken.endsWith('0') ? '1' : '0')
  for (const token of [wrong, `${root.managerToken}0`, root.managerToken.slice(0, -1), digest])
    expect(() => roleOfToken(token, root, 0)).toThrow(/A valid join token is necessary/)
})

test('an unfinished cluster accepts no token, not even an empty one', () => {
  expect(() => roleOfToken('', emptyRootCa, 0)).toThrow(/A valid join token is necessary/)
})

test('a derived token admits a worker until its end, which its holder cannot move', () => {
  const [workerToken = '', managerToken = '', rotated = ''] = [...'abc'].map(
    (letter) => `SWMTKN-1-${'d'.repeat(50)}-${letter.repeat(25)}`,
  )
  const own = { ...emptyRootCa, workerToken, managerToken }
  const token = deriveJoinToken(workerToken, 5_000)

  expect(parseJoinToken(token).digest).toBe('d'.repeat(50))
  expect(roleOfToken(token, own, 4_999)).toBe('worker')
  expect(() => roleOfToken(token, own, 5_000)).toThrow('has expired')
  expect(() => roleOfToken(token, { ...own, workerToken: rotated }, 0)).toThrow(
    'A valid join token',
  )
  expect(() => roleOfToken(deriveJoinToken('', 5_000), emptyRootCa, 0)).toThrow(
    'A valid join token',
  )
  for (const later of [token.replace('-0000005', '-0000009'), deriveJoinToken(token, 9_000)])
    expect(() => roleOfToken(later, own, 0)).toThrow('A valid join token')
})
