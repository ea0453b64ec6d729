/** Computes how likely a number of hits is by chance. `canary-judge.ts` uses it. */

/**
 * Returns the probability of at least `hits` hits in `trials` trials, if each is a hit with the
 * probability `chance`. The work grows with the square root of `trials`.
 */
export function getBinomialTail(hits: number, trials: number, chance: number): number {
  if (hits <= 0 || chance >= 1) return 1
  if (hits > trials || chance <= 0) return 0
  // The terms shrink only beyond the mean, so the sum always starts there.
  if (hits <= trials * chance) return 1 - getBinomialTail(trials - hits + 1, trials, 1 - chance)
  let term = Math.exp(
    getLogFactorial(trials) -
      getLogFactorial(hits) -
      getLogFactorial(trials - hits) +
      hits * Math.log(chance) +
      (trials - hits) * Math.log1p(-chance),
  )
  let sum = 0
  for (let count = hits; term > sum * 1e-12; count++) {
    sum += term
    term *= ((trials - count) / (count + 1)) * (chance / (1 - chance))
  }
  return sum
}

function getLogFactorial(count: number): number {
  if (count < 20) return count < 2 ? 0 : Math.log(count) + getLogFactorial(count - 1)
  // This is Stirling's series.
  const main = (count + 0.5) * Math.log(count) - count + Math.log(2 * Math.PI) / 2
  return main + 1 / (12 * count) - 1 / (360 * count ** 3)
}
