/**
 * Tests the parser for registry credentials that Docker's clients send.
 */
import { expect, test } from 'vitest'
import { parsePassword, parseRegistryAuth } from './registry-auth.ts'

const header = (value: unknown): string => Buffer.from(JSON.stringify(value)).toString('base64url')

test.each([
  [
    { username: 'u', password: 'p' },
    { username: 'u', password: 'p' },
  ],
  [{ auth: Buffer.from('u:p:q').toString('base64') }, { username: 'u', password: 'p:q' }],
  [{ identitytoken: 'i' }, { identityToken: 'i' }],
  [{ registrytoken: 'r', serveraddress: 'x' }, { registryToken: 'r' }],
])('parseRegistryAuth of %j', (value, expected) => {
  expect(parseRegistryAuth(header(value))).toMatchObject(expected)
})

test.each(['', header({}), header({ serveraddress: 'ghcr.io' })])(
  'parseRegistryAuth finds no credentials in "%s"',
  (value) => {
    expect(parseRegistryAuth(value)).toBeUndefined()
  },
)

test.each(['!!!', header([1]), header(null), header('secret-word')])(
  'parseRegistryAuth refuses %s without quoting it',
  (value) => {
    expect(() => parseRegistryAuth(value)).toThrow(/^malformed registry credentials: not base64url/)
  },
)

test.each([Buffer.from('a b \n\n'), Buffer.from('\uFEFFa b\r\n', 'utf16le')])(
  'a password is read as editors save it: %#',
  (data) => {
    expect(parsePassword(data)).toBe('a b')
  },
)
