/** Tests the pauses between two looks at a host. */
import { expect, test, vi } from 'vitest'
import type { World } from '../command.ts'
import { pause } from './managers.ts'

test.each([
  [100, 500],
  [3_000, 6_000],
  [60_000, 10_000],
])('a look of %i ms is followed by a pause of %i ms', async (lookMs, pauseMs) => {
  const sleep = vi.fn()

  await pause({ sleep } as unknown as World, lookMs)

  expect(sleep).toHaveBeenCalledWith(pauseMs, expect.anything())
})
