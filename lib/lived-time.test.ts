/**
 * Tests LivedTime, a clock that excludes the time that the process spends suspended. The clock
 * advances by at most one second between two readings.
 */
import { expect, test } from 'vitest'
import { LivedTime } from './lived-time.ts'

test('a gap counts for a second at most', () => {
  const time = new LivedTime(5_000)

  const times = [5_050, 5_950, 6_950, 30_000, 30_050].map((nowMs) => time.at(nowMs))

  expect(times).toEqual([5_050, 5_950, 6_950, 7_950, 8_000])
})
