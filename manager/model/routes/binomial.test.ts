/** Compares the binomial tail with sums that are computed term by term. */
import { expect, test } from 'vitest'
import { getBinomialTail } from './binomial.ts'

test.each([0.01, 0.1, 0.5, 0.9])('the tail for the chance %f is exact', (chance) => {
  let row = [1]
  for (let trials = 1; trials <= 60; trials++) {
    const last = row
    row = [...last, 0].map((each, at) => each * (1 - chance) + (last[at - 1] ?? 0) * chance)
    for (let hits = 0; hits <= trials; hits++) {
      const sum = row.slice(hits).reduce((left, right) => left + right)
      expect(getBinomialTail(hits, trials, chance) / sum).toBeCloseTo(1, 6)
    }
  }
})

test('the tail of many trials is that of the normal distribution', () => {
  // The standard deviation is 3,000.
  expect(getBinomialTail(1e7 + 9_000, 1e8, 0.1)).toBeCloseTo(0.00135, 4)
})
