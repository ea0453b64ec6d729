/** Tests parsing and formatting of memory sizes, CPU counts and durations. */
import { expect, test } from 'vitest'
import {
  findBytes,
  findDuration,
  findNanoCpus,
  formatBytes,
  formatDiskSize,
  formatDuration,
  GO_UNITS,
} from './amount.ts'

test.each<[string, number | undefined]>([
  ['4096', 4_096],
  ['512m', 512 * 2 ** 20],
  ['1.5GiB', 1.5 * 2 ** 30],
  ['2 KB', 2_048],
  ['', undefined],
  ['m', undefined],
  ['-1m', undefined],
  ['1x', undefined],
])('findBytes(%j) is %s', (text, expected) => {
  expect(findBytes(text)).toBe(expected)
})

test.each<[string, number | undefined]>([
  ['2', 2e9],
  ['0.5', 5e8],
  ['.25', 2.5e8],
  ['', undefined],
  ['1.', undefined],
  ['-1', undefined],
])('findNanoCpus(%j) is %s', (text, expected) => {
  expect(findNanoCpus(text)).toBe(expected)
})

test.each([
  [0, '0s'],
  [5e9, '5s'],
  [90e9, '1m30s'],
  [7_776_000e9, '2160h0m0s'],
  [5e8, '500ms'],
  [1.5e9, '1.5s'],
  [1_500, '1.5µs'],
])('formatDuration() writes %d ns as Go does', (nanoseconds, text) => {
  expect(formatDuration(nanoseconds)).toBe(text)
})

test('formatBytes() shows four digits', () => {
  expect([0, 1023, 1024, 8_200_000_000].map(formatBytes)).toEqual([
    '0B',
    '1023B',
    '1KiB',
    '7.637GiB',
  ])
})

test('formatDiskSize() uses decimal units', () => {
  expect([0, 4_096, 1_234_567_890].map(formatDiskSize)).toEqual(['0B', '4.096kB', '1.235GB'])
})

test.each([
  ['0', 0],
  ['1m30s', 90e9],
  ['1.5h', 5_400e9],
  ['.5ms', 500_000],
  ['250µs', 250_000],
  ['1h2m3s4ms', 3_723_004e6],
])('findDuration() reads %s', (text, nanoseconds) => {
  expect(findDuration(text)).toBe(nanoseconds)
})

test.each(['', '5', '-5s', '5 s', 's', '1y', '1m30', '1.2.3s', '1mm', '1m 30s'])(
  'findDuration() refuses "%s"',
  (text) => {
    expect(findDuration(text)).toBeUndefined()
  },
)

test('findDuration() accepts days and weeks, unless it is limited to the units of Go', () => {
  expect(findDuration('1w2d')).toBe(777_600e9)
  expect(findDuration('1d', GO_UNITS)).toBeUndefined()
})
