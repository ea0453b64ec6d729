/**
 * Digests of the tables that many nodes share (docs/contributing/sessions.md). An agent that connects
 * again names the digests that it has got, and any manager that has had the same tables sends only
 * the differences. A digest is the sum of its entries' hashes, so all managers agree on it.
 */
import { sha256 } from '../../lib/crypto.ts'
import { encodeTransient, type Writer } from '../../proto/wire.ts'

/** A number holds the sum of two hashes of this size exactly. */
const HASH_BYTES = 6
const MODULUS = 2 ** (8 * HASH_BYTES)
const VERSIONS_MAX = 16
const CHANGES_MIN = 64
const CHANGES_MAX = 4_096

/** Each of the five variants gives the same entry another hash. */
export function hashEntry<T>(entry: T, write: (value: T, to: Writer) => void, variant = 0): number {
  const from = variant * HASH_BYTES
  return sha256(encodeTransient(entry, write))
    .subarray(from, from + HASH_BYTES)
    .reduce((hash, byte) => hash * 256 + byte, 0)
}

/** Returns a function that adds up the hashes of entries, and hashes each object only once. */
export function newEntrySum<T extends object>(
  write: (value: T, to: Writer) => void,
): (entries: Iterable<T>) => number {
  const hashes = new WeakMap<T, number>()
  return (entries) => {
    let sum = 0
    for (const entry of entries) {
      const hash = hashes.getOrInsertComputed(entry, () => hashEntry(entry, write))
      sum = (sum + hash) % MODULUS
    }
    return sum
  }
}

/** The last versions of an immutable table. */
export class TableVersions<T extends object> {
  readonly #compute: (table: T) => string
  readonly #digests = new WeakMap<T, string>()
  #tables: readonly T[] = []

  constructor(compute: (table: T) => string) {
    this.#compute = compute
  }

  add(table: T): void {
    this.#tables = [table, ...this.#tables].slice(0, VERSIONS_MAX)
  }

  digestOf(table: T): string {
    return this.#digests.getOrInsertComputed(table, () => this.#compute(table))
  }

  find(digest: string | undefined): T | undefined {
    return digest ? this.#tables.find((table) => this.digestOf(table) === digest) : undefined
  }
}

/** The last changes of a table that changes in place. */
export class TableHistory<Change> {
  readonly #hashes = new Map<string, number>()
  /** Each change with the digest before it, the oldest first. */
  readonly #past: { readonly digest: number; readonly change: Change }[] = []
  #digest = 0

  get digest(): number {
    return this.#digest
  }

  /** `hash` is undefined if the entry was removed. */
  note(id: string, hash: number | undefined, change: Change): void {
    const before = this.#hashes.get(id) ?? 0
    this.#past.push({ digest: this.#digest, change })
    this.#digest = (this.#digest + MODULUS - before + (hash ?? 0)) % MODULUS
    if (hash === undefined) this.#hashes.delete(id)
    else this.#hashes.set(id, hash)
    // More changes than entries would cost more than the whole table.
    const kept = Math.min(CHANGES_MAX, CHANGES_MIN + this.#hashes.size)
    if (this.#past.length >= 2 * kept) this.#past.splice(0, this.#past.length - kept)
  }

  /** Returns the changes since the table had this digest, or undefined if that is not known. */
  findChangesSince(digest: number): readonly Change[] | undefined {
    if (digest === this.#digest) return []
    const at = this.#past.findLastIndex((each) => each.digest === digest)
    return at < 0 ? undefined : this.#past.slice(at).map(({ change }) => change)
  }
}
