/**
 * A bounded double-ended queue backed by a ring buffer. A full queue rejects new values, and the
 * caller decides whether to drop them, wait or fail. Adding and removing values takes constant
 * time.
 */
import { assert, defined } from './assert.ts'

export class Deque<T extends NonNullable<unknown>> implements Iterable<T> {
  readonly capacity: number
  /**
   * The ring buffer. It grows up to `capacity` as needed. Slots outside of [head, head + size) are
   * undefined.
   */
  #slots: (T | undefined)[]
  /** The index of the slot with the first value. Invariant: 0 <= head < slots.length. */
  #head = 0
  #size = 0

  constructor(capacity: number) {
    assert(Number.isSafeInteger(capacity) && capacity > 0, 'a deque holds one or more', {
      capacity,
    })
    this.capacity = capacity
    this.#slots = new Array(Math.min(capacity, 16)).fill(undefined)
  }

  get size(): number {
    return this.#size
  }

  get isFull(): boolean {
    return this.#size === this.capacity
  }

  /** Appends the value. Returns false and changes nothing if the deque is full. */
  push(value: T): boolean {
    if (this.isFull) return false
    this.#grow()
    this.#slots[this.#slot(this.#size)] = value
    this.#size += 1
    return true
  }

  /** Inserts the value at the front. Returns false and changes nothing if the deque is full. */
  unshift(value: T): boolean {
    if (this.isFull) return false
    this.#grow()
    this.#head = this.#slot(this.#slots.length - 1)
    this.#slots[this.#head] = value
    this.#size += 1
    return true
  }

  shift(): T | undefined {
    if (this.#size === 0) return undefined
    const value = this.#slots[this.#head]
    this.#slots[this.#head] = undefined
    this.#head = this.#slot(1)
    this.#size -= 1
    return value
  }

  pop(): T | undefined {
    if (this.#size === 0) return undefined
    this.#size -= 1
    const slot = this.#slot(this.#size)
    const value = this.#slots[slot]
    this.#slots[slot] = undefined
    return value
  }

  /** Returns the value at `index`. 0 is the first value, and -1 is the last one. */
  at(index: number): T | undefined {
    const position = index < 0 ? this.#size + index : index
    if (position < 0 || position >= this.#size) return undefined
    return this.#slots[this.#slot(position)]
  }

  /** Removes all values and drops the references to them, so that they can be garbage collected. */
  clear(): void {
    this.#slots.fill(undefined)
    this.#head = 0
    this.#size = 0
  }

  /**
   * Iterates from the first to the last value. The deque must not be changed during the iteration.
   */
  *[Symbol.iterator](): Generator<T, void, undefined> {
    for (let i = 0; i < this.#size; i++) yield defined(this.at(i), 'a slot in use holds a value')
  }

  #slot(position: number): number {
    return (this.#head + position) % this.#slots.length
  }

  #grow(): void {
    if (this.#size < this.#slots.length) return
    const larger = new Array<T | undefined>(Math.min(this.capacity, this.#slots.length * 2))
    larger.fill(undefined)
    for (let i = 0; i < this.#size; i++) larger[i] = this.#slots[this.#slot(i)]
    this.#slots = larger
    this.#head = 0
  }
}
