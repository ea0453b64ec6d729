/**
 * Tests LivedTime, a clock that stops while the process is suspended. A long gap between two
 * readings is taken as a suspension, so the clock counts at most one second of any gap.
 */
import { expect, test } from 'vitest'
import { LivedTime } from './lived-time.ts'

test('a clock jump counts as one second at most', () => {
  const time = new LivedTime(5_000)

  const times = [5_050, 5_950, 6_950, 30_000, 30_050].map((nowMs) => time.at(nowMs))

  expect(times).toEqual([5_050, 5_950, 6_950, 7_950, 8_000])
})
