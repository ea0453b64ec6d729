/** Tests that the text of a loss is never below the loss. */
import { expect, test } from 'vitest'
import { formatLoss } from './loss.ts'

test.each([
  [0, '1s'],
  [2_001, '3s'],
  [30_000, '30s'],
  [59_001, '1m'],
  [3_600_000, '1h'],
  [3_600_001, '1h1m'],
])('a loss of %i ms is stated as %s', (ms, text) => {
  expect(formatLoss(ms)).toBe(text)
})
