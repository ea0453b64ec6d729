/** Tests the counts by which `bench/day.ts` judges a step. */
import { expect, test } from 'vitest'
import { type Call, tally } from './tally.ts'

const SPAN = { startMs: 1_000, endMs: 10_000 }

function call(endMs: number, error?: string): Call {
  return { target: 'orders', id: endMs, endMs, error }
}

test('all long pauses count, also at both ends of a step, and a failure ends none', () => {
  const calls = [call(900), call(3_000), call(3_500), call(4_000, 'refused'), call(4_600)]

  expect(tally(calls, SPAN, () => false)).toEqual({
    failed: 1,
    acknowledged: 3,
    lost: [],
    silentMs: 8_500,
  })
  expect(tally([], SPAN, () => false).silentMs).toBe(9_000)
})

test('a missing row is lost if it was acknowledged at any time before the end of the step', () => {
  const calls = [call(900), call(2_000, 'refused'), call(3_000), call(4_000), call(10_001)]

  expect(tally(calls, SPAN, ({ id }) => id !== 3_000).lost).toEqual([call(900), call(4_000)])
})
