/**
 * Tests the simplified single-leader simulator. A sample of seeds must pass, and a run must depend
 * only on its seed.
 */
import { expect, test } from 'vitest'
import { runSolo } from './solo.ts'

const SEEDS = Array.from({ length: 30 }, (_, at) => at + 1)

test.each(SEEDS)(
  'a single leader keeps the service invariants at every log entry, and converges (seed %i)',
  (seed) => {
    const { violations, entries } = runSolo(seed)

    expect(violations).toEqual([])
    // A run with very few log entries would prove nothing.
    expect(entries).toBeGreaterThanOrEqual(100)
  },
)

test('a seed always gives the same trace', () => {
  const play = (): readonly string[] => {
    const lines: string[] = []
    runSolo(7, (line) => lines.push(line))
    return lines
  }

  expect(play()).toEqual(play())
})
