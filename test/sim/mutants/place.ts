/**
 * Tells a worker thread which mutant (deliberately planted bug) to apply, and where. An environment
 * variable names the mutant, and `urlOf` returns the URL of the file that it changes.
 */
import type { Mutant } from './mutant.ts'

export const MUTANT_VARIABLE = 'TSSWARM_SIM_MUTANT'

/** Returns the module URL of the file that the mutant changes. */
export function urlOf({ file }: Mutant): string {
  return new URL(`../../../${file}`, import.meta.url).href
}
