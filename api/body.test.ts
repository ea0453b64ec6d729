/** Tests which large bodies are refused before they are parsed. */
import { expect, test } from 'vitest'
import { readCpuMs } from '../test/cpu-time.ts'
import { parseBody } from './body.ts'

const list = (length: number, item: unknown): unknown[] => Array.from({ length }, () => item)
const map = (length: number, value: unknown): object =>
  Object.fromEntries(Array.from({ length }, (_, at) => [`a${at}`, value]))
const parse = (body: unknown): unknown =>
  parseBody(Buffer.from(JSON.stringify(body)), 'application/json')

test.each<[string, () => unknown]>([
  ['one map', () => ({ Name: 'a"\\', Labels: map(135_001, '') })],
  ['one list of objects', () => ({ Mounts: list(135_001, {}) })],
  ['several maps', () => list(3, map(50_000, ''))],
])('a body with too many entries in %s is refused', (_name, make) => {
  expect(() => parse(make())).toThrow('more than 135000 entries')
})

test.each<[string, () => unknown]>([
  ['all ports of two protocols', () => ({ ExposedPorts: map(2 * 65_535, {}) })],
  ['many arguments', () => ({ Args: list(200_000, 'a') })],
  ['many small objects', () => ({ Services: list(1_000, map(200, 0)) })],
  ['signs in a text', () => ({ File: '"{:}'.repeat(200_000) })],
])('a body with %s is read', (_name, make) => {
  expect(() => parse(make())).not.toThrow()
})

test('one large integer does not make a long list slow', () => {
  const text = `{"a":18446744073709551615,"b":"\\":12345678901234567890","c":[${'1,'.repeat(2e6)}1]}`
  const startMs = readCpuMs()

  const body = parseBody(Buffer.from(text), 'application/json')

  expect(readCpuMs() - startMs).toBeLessThan(1_000)
  expect(JSON.stringify(body) === text).toBe(true)
})
