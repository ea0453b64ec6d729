/**
 * IdTable is a hash table keyed by ID, built for inserting hundreds of thousands of values at once.
 * A Map is slow at this. Whenever it grows, it rereads every key string, which causes many cache
 * misses.
 *
 * This table uses open addressing with linear probing. It stores only the values and a numeric
 * array of their hashes. A lookup reads a value's ID only if the hash matches.
 */
const CAPACITY_MIN = 16
/**
 * The hash table keeps between `SLOTS_PER_VALUE_MIN` and `SLOTS_PER_VALUE_MAX` times as many slots as values. The
 * minimum keeps probe sequences short, and the maximum limits memory usage.
 */
const SLOTS_PER_VALUE_MIN = 2
const SLOTS_PER_VALUE_MAX = 16
/**
 * Only this many characters at the end of an id are hashed. That is enough for the random ids from
 * `id.ts`. Other strings work too, but may collide more often.
 */
const HASHED_CHARACTERS = 8
/** The sentinel hash value that marks a free slot. */
const FREE = 0

export class IdTable<V> {
  readonly #idOf: (value: V) => string
  #size = 0
  /**
   * The hash of the value in each slot. The number of slots is a power of two. A lookup starts at
   * the value's home slot, which is its hash modulo the number of slots. Invariant: all slots from
   * a value's home slot to its actual slot are occupied.
   */
  #hashes = new Int32Array(CAPACITY_MIN)
  #values: (V | undefined)[] = newSlots(CAPACITY_MIN)

  /** `idOf` returns the id of a value. The id must not change while the value is in the table. */
  constructor(idOf: (value: V) => string) {
    this.#idOf = idOf
  }

  get size(): number {
    return this.#size
  }

  get(id: string): V | undefined {
    return this.#values[this.#find(id)]
  }

  set(value: V): void {
    const id = this.#idOf(value)
    const at = this.#find(id)
    if (this.#hashes[at] === FREE) {
      this.#size += 1
      this.#hashes[at] = hashOf(id)
    }
    this.#values[at] = value
    if (this.#size * SLOTS_PER_VALUE_MIN > this.#hashes.length)
      this.#resize(2 * this.#hashes.length)
  }

  delete(id: string): void {
    const hashes = this.#hashes
    const last = hashes.length - 1
    let gap = this.#find(id)
    if (hashes[gap] === FREE) return
    this.#size -= 1
    for (let at = (gap + 1) & last; ; at = (at + 1) & last) {
      const hash = hashes[at] ?? FREE
      if (hash === FREE) break
      // Fill the gap from the deletion by moving a later value back. A lookup starts at the slot
      // that the hash selects, and probes only forward. So skip a value whose hash selects a slot
      // after the gap: a lookup would miss it there.
      if (((at - hash) & last) < ((at - gap) & last)) continue
      hashes[gap] = hash
      this.#values[gap] = this.#values[at]
      gap = at
    }
    hashes[gap] = FREE
    this.#values[gap] = undefined
    if (this.#size * SLOTS_PER_VALUE_MAX < hashes.length && hashes.length > CAPACITY_MIN)
      this.#resize(hashes.length / 2)
  }

  /** Returns the slot of the value with this id, or the free slot where it would be inserted. */
  #find(id: string): number {
    const hash = hashOf(id)
    const last = this.#hashes.length - 1
    for (let at = hash & last; ; at = (at + 1) & last) {
      const there = this.#hashes[at] ?? FREE
      if (there === FREE) return at
      const value = there === hash ? this.#values[at] : undefined
      if (value !== undefined && this.#idOf(value) === id) return at
    }
  }

  #resize(capacity: number): void {
    const hashes = this.#hashes
    const values = this.#values
    this.#hashes = new Int32Array(capacity)
    this.#values = newSlots(capacity)
    for (let from = 0; from < hashes.length; from++) {
      const hash = hashes[from] ?? FREE
      if (hash === FREE) continue
      let at = hash & (capacity - 1)
      while (this.#hashes[at] !== FREE) at = (at + 1) & (capacity - 1)
      this.#hashes[at] = hash
      this.#values[at] = values[from]
    }
  }
}

function newSlots<V>(count: number): (V | undefined)[] {
  return new Array<V | undefined>(count)
}

/**
 * Returns the FNV-1a hash of an id. A final mixing step spreads the bits, because only the low bits
 * select the slot. The result is never `FREE`, the marker of an empty slot.
 */
function hashOf(id: string): number {
  let hash = 0x811c9dc5
  for (let at = Math.max(0, id.length - HASHED_CHARACTERS); at < id.length; at++)
    hash = Math.imul(hash ^ id.charCodeAt(at), 0x01000193)
  return hash ^ (hash >>> 15) || 1
}
