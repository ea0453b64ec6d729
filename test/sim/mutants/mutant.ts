/**
 * A mutant is a bug that is planted deliberately to prove that the simulator finds it. It replaces
 * text in one source file as Node loads the file (`hook.ts`), so the production code needs no
 * switch for it. The search text must match exactly once. If it does not, the code has changed and
 * the mutant must be updated.
 */
import { assert } from '../../../lib/assert.ts'

export type Edit = {
  /** The text to replace. It must occur exactly once in the file. */
  readonly search: string
  readonly replacement: string
}

export type Mutant = Edit & {
  readonly name: string
  /** Path of the source file, relative to the root of the repository. */
  readonly file: string
  /** Additional replacements in the same file, for bugs that need more than one. */
  readonly also?: readonly Edit[]
  /**
   * The check that should catch the bug: a rule code from docs/contributing/invariants.md, or an
   * assertion in the production code.
   */
  readonly caughtBy: string
  /** The harm that the bug does to a cluster. */
  readonly why: string
}

/**
 * Returns the source code with the bug planted. Throws unless each search text occurs exactly once.
 */
export function plant(mutant: Mutant, source: string): string {
  return [mutant, ...(mutant.also ?? [])].reduce((text, { search, replacement }) => {
    const count = text.split(search).length - 1
    assert(count === 1, `the search text of mutant ${mutant.name} matches once`, {
      file: mutant.file,
      search,
      count,
    })
    return text.replace(search, () => replacement)
  }, source)
}
