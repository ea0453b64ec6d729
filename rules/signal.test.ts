/** Tests every accepted way to specify a signal. */
import { constants } from 'node:os'
import { expect, test } from 'vitest'
import { findSignal, parseSignal, SIGKILL, SIGTERM } from './signal.ts'

test.each([
  ['SIGTERM', 15],
  ['term', 15],
  ['SIGINT', 2],
  ['9', 9],
  ['SIGRTMIN', 34],
  ['SIGRTMIN+3', 37],
  ['rtmax-1', 63],
  ['SIGWINCH', 28],
])('findSignal of "%s"', (text, expected) => {
  expect(findSignal(text)).toBe(expected)
})

test('findSignal knows the names and numbers of this machine', () => {
  const names = Object.keys(constants.signals)

  const found = Object.fromEntries(names.map((name) => [name, findSignal(name)]))

  expect(found).toEqual({ ...constants.signals })
})

test.each(['', 'SIG', 'SIGNOPE', '0', '65', '-1', 'SIGRTMIN+31', 'SIGRTMIN-1', '1.5'])(
  'findSignal returns undefined for "%s"',
  (text) => {
    expect(findSignal(text)).toBeUndefined()
  },
)

test('parseSignal returns SIGTERM for an empty text, and refuses unknown signals', () => {
  expect([parseSignal(''), parseSignal('kill')]).toEqual([SIGTERM, SIGKILL])
  expect(() => parseSignal('SIGNOPE')).toThrow('invalid signal: SIGNOPE')
})
