/**
 * Tests the simplified single-leader simulator. A sample of seeds must pass, and a run must depend
 * only on its seed.
 */
import { expect, test } from 'vitest'
import { runSolo } from './solo.ts'

const SEEDS = Array.from({ length: 30 }, (_, at) => at + 1)

test('a single leader keeps the service invariants at every log entry, and converges', () => {
  const outcomes = SEEDS.map((seed) => ({ seed, ...runSolo(seed) }))

  expect(outcomes.filter(({ violations }) => violations.length > 0)).toEqual([])
  // A run with very few log entries would prove nothing.
  expect(outcomes.filter(({ entries }) => entries < 100)).toEqual([])
}, 120_000)

test('a seed always gives the same trace', () => {
  const play = (): readonly string[] => {
    const lines: string[] = []
    runSolo(7, (line) => lines.push(line))
    return lines
  }

  expect(play()).toEqual(play())
})
