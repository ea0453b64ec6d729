/** Tests how the last part of a disk is divided. The disk has 10,000 units, of which 1,000 are shared. */
import { expect, test } from 'vitest'
import { DiskShares, type FolderUse } from './disk-shares.ts'

const room = (free: number, total = 10_000) => ({ free, total, used: total - free })
/** The name of a folder begins with that of its token. */
const uses = (amounts: Record<string, number>, isWhole = false): FolderUse[] =>
  Object.entries(amounts).map(([id, amount]) => ({
    id,
    description: id,
    share: id.replace(/_.*/, ''),
    amount,
    isWhole,
  }))

function start(amounts: Record<string, number>): DiskShares {
  const shares = new DiskShares(5_000)
  shares.record(room(999), uses(amounts))
  return shares
}

test('a disk is measured only while it is short of room, and changes', () => {
  const shares = new DiskShares(5_000)

  expect(
    [room(1_000), room(5_000, 1e6), room(0, 0)].map((each) => shares.observe(each)),
  ).not.toContain(true)
  expect(shares.observe(room(999))).toBe(true)
  expect([990, 979].map((free) => shares.observe(room(free)))).toEqual([false, true])
})

test('a disk that has filled during a measurement is measured again', () => {
  const shares = new DiskShares(5_000)
  shares.observe(room(900))
  shares.record(room(0), uses({ pr_root: 100 }, true))

  expect(shares.observe(room(0))).toBe(true)
})

test('a disk is measured while root writes to its reserve', () => {
  const shares = new DiskShares(5_000)
  shares.observe({ ...room(0), used: 9_500 })

  expect(shares.observe({ ...room(0), used: 9_600 })).toBe(true)
})

test('the writers of a scope stop at half of the room, and a larger neighbour goes on', () => {
  const shares = start({ shop_db: 8_000, pr_a: 0, pr_b: 0, pr_idle: 5 })
  const write = (free: number, shop_db: number, each: number): string[] => [
    ...shares.record(room(free), uses({ shop_db, pr_a: each, pr_b: each, pr_idle: 5 })),
  ]

  expect(write(509, 8_010, 240)).toEqual([])
  expect(write(479, 8_020, 250)).toEqual(['pr_a', 'pr_b'])
  expect(write(279, 8_220, 250)).toEqual([])
  expect([...shares.listExceeded(room(279))]).toEqual([['pr', 500]])
})

test('a scope that has written little goes on when somebody else fills the disk', () => {
  const shares = start({ shop_db: 8_000 })

  expect(shares.record(room(0), uses({ shop_db: 8_200 })).size).toBe(0)
})

test('a volume that is emptied and filled again counts only with its growth', () => {
  const shares = start({ shop_db: 8_000 })
  shares.record(room(900), uses({ shop_db: 0 }))

  expect(shares.record(room(400), uses({ shop_db: 8_010 })).size).toBe(0)
})

test('a volume that has filled the disk at once counts from its baseline', () => {
  const shares = new DiskShares(5_000)
  shares.baselines.set('shop_db', 6_000).set('pr_db', 0)

  expect([...shares.record(room(0), uses({ shop_db: 6_001, pr_db: 3_000 }))]).toEqual(['pr_db'])
})

test('a container counts with all that it has written, and a volume that arrives does not', () => {
  const found = [...uses({ pr_root: 600 }, true), ...uses({ shop_db: 600 })]

  expect([...new DiskShares(5_000).record(room(0), found)]).toEqual(['pr_root'])
})

test('a scope has a share again when its files are gone, or the disk has room', () => {
  const [emptied, enlarged] = [start({ pr_db: 0 }), start({ pr_db: 0 })]
  for (const shares of [emptied, enlarged]) shares.record(room(400), uses({ pr_db: 600 }))
  expect(emptied.listExceeded(room(400)).size).toBe(1)

  emptied.record(room(400), [])
  enlarged.observe(room(1_000))

  expect([emptied, enlarged].map((each) => each.listExceeded(room(400)).size)).toEqual([0, 0])
})

test('the scopes pause only when a nearly full disk gets ahead of its measurement, once for each new low', () => {
  const shares = new DiskShares(5_000)
  const look = (free: number): boolean => shares.isOutrun(room(free))

  expect([9_000, 600, 510, 450, 400, 490, 400, 290].map(look)).toEqual([
    ...[false, false, false, false, true],
    ...[false, false, true],
  ])
  shares.observe(room(200))
  shares.record(room(200), [])
  expect([120, 90].map(look)).toEqual([false, true])
})
