/** Tests how CI divides the long files and seeds among its runs. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { HOUR_MS } from '../lib/clock.ts'
import { LONG_FILES, listShares } from './long-files.ts'
import { chooseShare, divide } from './shares.ts'

test('the shares are as few as their limit allows, and have similar costs', () => {
  const costs = new Map(Object.entries({ a: 1, b: 5, c: 2, d: 4 }))

  expect(divide(costs, [4, 5, 6], 6)).toEqual([
    { files: ['b', 'a'], seeds: [4] },
    { files: ['d', 'c'], seeds: [5, 6] },
  ])
  expect(divide(costs, [], 5)).toHaveLength(3)
  expect(() => divide(costs, [], 4)).toThrow('b takes longer than a whole share')
})

test('the shares have every long file and every seed once', () => {
  const seeds = Array.from({ length: 33 }, (_, at) => at + 4)

  const shares = listShares(seeds)

  expect(shares.flatMap((share) => share.files).sort()).toEqual(LONG_FILES.toSorted())
  expect(shares.flatMap((share) => share.seeds)).toEqual(seeds)
})

test.each([
  { hours: 5, rounds: 2 },
  { hours: 1, rounds: 6 },
  { hours: 24, rounds: 3 },
  { hours: 7 * 24, rounds: 3 },
])('a run every $hours hours reaches every share', ({ hours, rounds }) => {
  for (let count = 2; count <= listShares([]).length; count++) {
    const chosen = Array.from({ length: rounds * count }, (_, run) =>
      chooseShare(count, Date.UTC(2027, 0, 1) + run * hours * HOUR_MS, undefined),
    )

    expect(new Set(chosen)).toEqual(new Set(Array.from({ length: count }, (_, at) => at + 1)))
  }
})

test('every long file exists', () => {
  expect(LONG_FILES.filter((path) => !existsSync(join(import.meta.dirname, '..', path)))).toEqual(
    [],
  )
})

test('the variable names a share, or counts the runs', () => {
  expect(['1', '3', '4', '5'].map((wanted) => chooseShare(3, 0, wanted))).toEqual([1, 3, 1, 2])
})

test.each(['0', '-1', '1.5', 'all'])('the share "%s" is refused', (wanted) => {
  expect(() => chooseShare(8, 0, wanted)).toThrow(`from 1 up, not "${wanted}"`)
})
