/** Tests the sizes of volumes that grow, and the room that nodes report. */
import { expect, test } from 'vitest'
import { getFirstBytes, getRoomBytes, isFilling, lacksInodes } from './growth.ts'

const GIB = 2 ** 30

test('an empty volume has 1 GiB, and grows while it still has most of that free', () => {
  expect(getFirstBytes(0)).toBe(GIB)
  expect([0.7, 0.65].map((free) => isFilling(GIB, free * GIB))).toEqual([false, true])
  expect([110_000, 90_000].map((free) => lacksInodes(131_072, free))).toEqual([false, true])
  expect([lacksInodes(0, 0), lacksInodes(65_536, 65_000)]).toEqual([false, false])
})

test.each([0, 0.18, 0.3, 0.9, 1.1, 9, 50, 1_000])(
  'a new file system for %d GiB is not due to grow',
  (gib) => {
    const sizeBytes = getFirstBytes(gib * GIB)

    expect(isFilling(sizeBytes, 0.97 * sizeBytes - gib * GIB)).toBe(false)
  },
)

test('a disk that fills slowly reports few values, and never more room than it has', () => {
  const reported: number[] = []
  for (let freeBytes = 100 * GIB; freeBytes >= 0; freeBytes -= GIB / 16) {
    const roomBytes = getRoomBytes({ freeBytes, totalBytes: 100 * GIB }, reported.at(-1))
    expect(roomBytes).toBeLessThanOrEqual(Math.max(0, freeBytes - 5 * GIB))
    reported.push(roomBytes)
  }

  expect(new Set(reported).size).toBeLessThan(40)
})
