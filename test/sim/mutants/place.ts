/**
 * Helpers for applying a mutant (a deliberately planted bug) in a worker thread. The thread reads
 * the mutant's name from the environment variable `TSSWARM_SIM_MUTANT`.
 */
import type { Mutant } from './mutant.ts'

export const MUTANT_VARIABLE = 'TSSWARM_SIM_MUTANT'

/** Returns the module URL of the file that the mutant changes. */
export function urlOf({ file }: Mutant): string {
  return new URL(`../../../${file}`, import.meta.url).href
}
