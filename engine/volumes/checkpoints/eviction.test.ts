/** Tests which checkpoints give way when a disk is short of room. */
import { expect, test } from 'vitest'
import { MIB } from '../../../lib/amount.ts'
import { planEviction, type Reach, type Stock } from './eviction.ts'

/** Each id is a letter. A key names the checkpoints that share its mebibytes. */
function newStock(shared: Readonly<Record<string, number>>, kept = '', pinned = ''): Stock {
  const ids = [...new Set(Object.keys(shared).join(''))].sort()
  const shares = Object.entries(shared).map(([owners, size]) => ({
    owners: [...owners].reduce((bits, id) => bits | (1n << BigInt(ids.indexOf(id))), 0n),
    bytes: size * MIB,
  }))
  return { ids, shares, kept: [...kept], pinned: [...pinned] }
}

function evict(stocks: readonly Stock[], missing: number, reach: Reach, least = 0): string {
  const plan = planEviction(stocks, { bytes: missing * MIB, bytesMin: least * MIB, reach })
  return [...plan.values()].flat().sort().join('')
}

test.each<[string, readonly Stock[], number, Reach, string]>([
  ['the oldest goes first', [newStock({ a: 30, b: 30, c: 30 })], 20, 'regular', 'a'],
  ['a small one stays', [newStock({ a: 0.5, b: 0.5, ab: 0.2, abc: 90 })], 60, 'regular', ''],
  ['a small older one stays', [newStock({ a: 0.5, b: 70, c: 1 })], 60, 'regular', 'b'],
  ['a small one goes if it is enough', [newStock({ a: 2, b: 1 })], 1, 'regular', 'a'],
  ['those that share their room go together', [newStock({ ab: 70, c: 1 })], 60, 'regular', 'ab'],
  ['one that shares with a kept one stays', [newStock({ ab: 70, c: 1 }, 'a')], 60, 'regular', ''],
  ['a kept one stays', [newStock({ a: 50, b: 20, c: 50 }, 'a')], 60, 'regular', 'b'],
  ['the newest goes before a kept one', [newStock({ a: 50, b: 50 }, 'a')], 40, 'all', 'b'],
  ['kept ones go in their order', [newStock({ a: 50, b: 50, c: 50 }, 'ba')], 40, 'older', 'b'],
  ['a pinned one stays', [newStock({ a: 50, b: 50, c: 50 }, 'a', 'ab')], 500, 'all', 'c'],
  [
    "another volume's regular one goes before a kept one",
    [newStock({ a: 50, b: 1 }, 'ab'), newStock({ x: 50, y: 1 })],
    40,
    'all',
    'x',
  ],
  [
    'the volumes take turns by age',
    [newStock({ a: 20, c: 20, y: 1 }), newStock({ b: 20, d: 20, z: 1 })],
    50,
    'regular',
    'abc',
  ],
])('%s', (_name, stocks, missing, reach, expected) => {
  expect(evict(stocks, missing, reach)).toBe(expected)
})

test('nothing goes if all of it would not be enough', () => {
  const stocks = [newStock({ a: 20, b: 20 }, 'a'), newStock({ x: 5 }), newStock({ y: 5 })]

  expect([40, 45, 100].map((least) => evict(stocks, 100, 'all', least))).toEqual(['ab', '', ''])
})
