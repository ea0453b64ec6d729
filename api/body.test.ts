/** Tests which large bodies are refused before they are parsed. */
import { expect, test } from 'vitest'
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
