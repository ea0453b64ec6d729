/** Tests the limits on reloads and on the workers that they leave behind. */
import { expect, test } from 'vitest'
import { FIRST_PACE, listSurplus, paceReloads } from './old-workers.ts'

const MIB = 2 ** 20

test.each([
  [100, [1_900, 1_900, 1_900, 1_900, 1_900]],
  [6_000, [0, 0, 0, 12_000, 18_000]],
  [50_000, [60_000, 60_000, 60_000, 60_000, 60_000]],
])('reloads in a row that take %i ms are followed by pauses of %j ms', (tookMs, pausesMs) => {
  let [pace, startMs] = [FIRST_PACE, 0]

  const found = pausesMs.map(() => {
    const endMs = startMs + tookMs
    pace = paceReloads(pace, startMs, endMs)
    startMs = Math.max(endMs, pace.dueMs)
    return startMs - endMs
  })

  expect(found).toEqual(pausesMs)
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
