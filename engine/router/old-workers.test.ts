/** Tests the limits on reloads and on the workers that they leave behind. */
import { expect, test } from 'vitest'
import { getReloadPauseMs, listSurplus } from './old-workers.ts'

const MIB = 2 ** 20

test.each([
  [100, 1_900],
  [4_000, 12_000],
  [50_000, 60_000],
])('a reload that takes %i ms is followed by a pause of %i ms', (tookMs, pauseMs) => {
  expect(getReloadPauseMs(tookMs)).toBe(pauseMs)
})

test.each([
  [5, 16_384, 32],
  [128, 16_384, 8],
  [64, 1_024, 4],
  [900, 1_024, 2],
])('of old workers with %i MiB, a host with %i MiB keeps the newest %i', (size, host, kept) => {
  const workers = Array.from({ length: 40 }, (_, pid) => ({ pid, bytes: size * MIB }))

  expect(listSurplus(workers, host * MIB)).toEqual(workers.slice(kept))
})
