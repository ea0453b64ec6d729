/**
 * Picks one of several values uniformly at random. To make a value more likely, list it more than
 * once.
 */
import type { SeededRandom } from '../../../lib/random.ts'

/** Returns one of the given values at random. There must be at least one value. */
export type Draw = <T>(...choices: readonly T[]) => T

export function drawBy(random: SeededRandom): Draw {
  return (...choices) => choices[random.integer(choices.length)] as (typeof choices)[number]
}
