/**
 * A tournament tree, which finds the item with the lowest key. The items are numbered from 0, and
 * the lowest number wins a tie. The key Infinity marks an unused item.
 *
 * It is a complete binary tree stored in an array. Each inner node holds the lower key of its two
 * children. Finding the minimum and changing a key take logarithmic time. A change is often faster,
 * because it stops at the first inner node whose key stays the same.
 */
export class Tournament {
  /**
   * The position of the first leaf in `#keys`, the array that contains the binary tree. It is a
   * power of two.
   */
  readonly #first: number
  /**
   * A complete binary tree of sort keys, stored as an array. Position 1 is the root, and position i
   * holds the minimum of positions 2i and 2i + 1. The leaves start at position `#first` and hold
   * one key per item.
   */
  readonly #keys: Float64Array

  /**
   * Creates a tournament tree for `size` items, numbered from 0. An item takes part only once it
   * has been given a numeric sort key, so the tree starts out empty.
   */
  constructor(size: number) {
    this.#first = 2 ** Math.ceil(Math.log2(Math.max(size, 1)))
    this.#keys = new Float64Array(2 * this.#first).fill(Number.POSITIVE_INFINITY)
  }

  /** Returns the index of the item with the lowest key, or -1 if all keys are Infinity. */
  first(): number {
    const keys = this.#keys
    if (this.#at(1) === Number.POSITIVE_INFINITY) return -1
    let at = 1
    while (at < this.#first) {
      const left = 2 * at
      at = (keys[left] ?? 0) <= (keys[left + 1] ?? 0) ? left : left + 1
    }
    return at - this.#first
  }

  set(place: number, key: number): void {
    const keys = this.#keys
    let at = this.#first + place
    keys[at] = key
    while (at > 1) {
      at >>>= 1
      const least = Math.min(keys[2 * at] ?? 0, keys[2 * at + 1] ?? 0)
      if (keys[at] === least) return
      keys[at] = least
    }
  }

  /**
   * Sets the sort key of the item at index `place`. Unlike `set`, this does not recompute which
   * item has the lowest key. After a batch of these calls, call `restore` before any query.
   */
  put(place: number, key: number): void {
    this.#keys[this.#first + place] = key
  }

  /** Rebuilds the tree's inner nodes after one or more `put` calls, in linear time. */
  restore(): void {
    const keys = this.#keys
    for (let at = this.#first - 1; at >= 1; at--)
      keys[at] = Math.min(keys[2 * at] ?? 0, keys[2 * at + 1] ?? 0)
  }

  #at(index: number): number {
    return this.#keys[index] ?? Number.POSITIVE_INFINITY
  }
}
