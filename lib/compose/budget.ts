/**
 * Limits the work done to load a Compose project. Small files can expand into huge projects through
 * nested YAML anchors, nested variables or repeated includes. Each step that copies data charges
 * the copy's size against a budget. If the budget runs out, the project is refused.
 */
import { SwarmError } from '../errors.ts'
import type { Json } from '../json/json.ts'
import type { Node } from './node.ts'

/**
 * The approximate maximum size of an expanded Compose project, in characters. This bounds the
 * memory and time needed to load it.
 */
const BUDGET = 24_000_000

/** The maximum size of a file in bytes. A larger file is refused before it is parsed. */
export const FILE_BYTES_MAX: number = 2 * 1024 * 1024

/** The number of characters that each YAML value counts toward a Compose project's size limit. */
const NODE_COST = 40

/** The objects of a stack can be this many times larger than its project, because of defaults. */
const STACK_FACTOR = 8

/** The maximum depth of nested values, includes and `extends`. The loader is recursive. */
export const DEPTH_MAX = 100

export class Budget {
  readonly #total: number
  #left: number

  constructor(characters: number = BUDGET) {
    this.#total = characters
    this.#left = characters
  }

  /** Returns a new budget for the objects of the stack that the project is converted to. */
  newStackBudget(): Budget {
    return new Budget(this.#total * STACK_FACTOR)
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
        { facts: { isFatal: true } },
      )
  }

  spendNodes(count: number): void {
    this.spendText(count * NODE_COST)
  }

  /** Charges one more use of a tree. Its parts are shared, but later steps visit each use. */
  spendTree(node: Node): void {
    this.spendText(NODE_COST + (node.kind === 'value' ? node.text.length : 0))
    if (node.kind === 'list') for (const item of node.items) this.spendTree(item)
    if (node.kind !== 'map') return
    for (const [name, entry] of node.entries) {
      this.spendText(name.length)
      this.spendTree(entry)
    }
  }

  /** Charges a value that is part of the stack's objects, and returns it. */
  spendJson<T extends Json>(value: T): T {
    this.spendText(NODE_COST + (typeof value === 'string' ? value.length : 0))
    if (typeof value !== 'object' || value === null) return value
    for (const [name, member] of Object.entries<Json>(value)) {
      this.spendText(name.length)
      this.spendJson(member)
    }
    return value
  }
}
