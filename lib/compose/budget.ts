/**
 * Limits the work done to load a Compose project. Small files can expand into huge projects through
 * nested YAML anchors, nested variables or repeated includes. Each step that copies data charges
 * the copy's size against a budget. If the budget runs out, the project is refused.
 */
import { SwarmError } from '../errors.ts'

/**
 * The approximate maximum size of an expanded Compose project, in characters. This bounds the
 * memory and time needed to load it.
 */
const BUDGET = 24_000_000

/** The maximum size of a file in bytes. A larger file is refused before it is parsed. */
export const FILE_BYTES_MAX: number = 2 * 1024 * 1024

/** The number of characters that each YAML value counts toward a Compose project's size limit. */
const NODE_COST = 40

export class Budget {
  #left: number

  constructor(characters: number = BUDGET) {
    this.#left = characters
  }

  hasNodes(count: number): boolean {
    return count * NODE_COST <= this.#left
  }

  spendText(characters: number): void {
    this.#left -= characters
    if (this.#left < 0)
      throw new SwarmError(
        'invalid-argument',
        'the project is too large: its files, aliases and variables together exceed the limit',
      )
  }

  spendNodes(count: number): void {
    this.spendText(count * NODE_COST)
  }
}
