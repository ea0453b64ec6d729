/**
 * A limit for the work that a Compose project may cause. Small files can describe huge projects: by
 * anchors that contain anchors, variables that contain variables, or files that include each other
 * many times. Each step that copies data subtracts the size of the copy from the budget. When the
 * budget is used up, the project is refused.
 */
import { SwarmError } from '../errors.ts'

/**
 * The approximate number of characters that may be produced for one project. It limits memory and
 * time.
 */
const BUDGET = 24_000_000

/** The maximum size of a file in bytes. A larger file is refused before it is parsed. */
export const FILE_BYTES_MAX: number = 2 * 1024 * 1024

/**
 * The budget limits how many characters a Compose project may produce. Each value in a file counts
 * as this many characters.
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
