/**
 * Limits the work that loading a Compose project may cause. Small files can expand to huge projects
 * through nested YAML anchors, nested variables or repeated includes. Each step that copies data
 * subtracts the size of the copy from a budget. When the budget is used up, the project is refused.
 */
import { SwarmError } from '../errors.ts'

/**
 * The approximate number of characters to which one Compose project may expand. This limits the
 * memory and time for loading it.
 */
const BUDGET = 24_000_000

/** The maximum size of a file in bytes. A larger file is refused before it is parsed. */
export const FILE_BYTES_MAX: number = 2 * 1024 * 1024

/**
 * The cost of one YAML value, in characters. It is charged against the budget that limits how far a
 * Compose project may expand.
 */
const NODE_COST = 40

export class Budget {
  #left: number

  constructor(characters: number = BUDGET) {
    this.#left = characters
  }

  /** Returns whether this many values still fit into the budget. */
  hasNodes(count: number): boolean {
    return count * NODE_COST <= this.#left
  }

  spendText(characters: number): void {
    this.#left -= characters
    if (this.#left < 0)
      throw new SwarmError(
        'invalid-argument',
        'the project is too large: its files, aliases and variables exceed the limit together',
      )
  }

  spendNodes(count: number): void {
    this.spendText(count * NODE_COST)
  }
}
