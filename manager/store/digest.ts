/**
 * Computes a digest (a hash) of all objects in the store. Managers compare digests to detect
 * divergence. The digest is not designed to resist forgery. It is the sum of the objects' 128-bit
 * hashes, so the order of changes does not matter. When an object changes, its old hash is
 * subtracted and its new hash is added.
 *
 * Hashing is expensive, and objects often change several times in a row. So a change only marks its
 * object as *stale*, and hashing waits until a digest is requested. The requester supplies a frozen
 * copy of the store. The stale objects are read from that copy and hashed a few at a time.
 * Meanwhile, the store can keep changing.
 */
import { defined } from '../../lib/assert.ts'
import { sha256 } from '../../lib/crypto.ts'
import { type StoreChange, writeStoreChange } from '../../proto/gen/store.ts'
import { encodeTransient } from '../../proto/wire.ts'
import { TABLE_NAMES } from './schema.ts'
import type { TableName } from './view.ts'

const DIGEST_BYTES = 16
const WORDS = DIGEST_BYTES / 4

const SLOTS_MIN = 256

/**
 * The contents of a stored object, as input for hashing. Undefined if the object does not exist.
 */
export type Body = StoreChange['object']

/**
 * Looks up an object to hash for the store's digest. Must return the object as it was when the
 * digest was requested, even if the object has changed since.
 */
export type FindBody = (table: TableName, id: string) => Body

/** The ids of changed objects that need rehashing, grouped by table. */
type Stale = ReadonlyMap<TableName, Set<string>>

/** A request to hash the store's current state. The result is computed later. */
export interface DigestRequest {
  /**
   * The hash of the store's state at the moment when this `DigestRequest` was created. It is computed in
   * steps, and is undefined until the last step is done.
   */
  readonly digest: Uint8Array | undefined
}

class Pending implements DigestRequest {
  digest: Uint8Array | undefined
  /** The objects that changed since the previous digest and still need a new hash. */
  readonly stale: Stale
  /**
   * Looks up an object in the state that this digest describes. The store itself may have changed
   * since, because the hashing is spread over time.
   */
  readonly find: FindBody

  constructor(stale: Stale, find: FindBody) {
    this.stale = stale
    this.find = find
  }
}

export class Digest {
  /**
   * The sum of the most recently computed hashes of all objects. Once all changed objects are
   * hashed again, this sum is the store's digest.
   */
  readonly #words = new Uint32Array(WORDS)
  /**
   * The hashes of the store's objects, packed into one array. `#slots` maps an object's id to the
   * position of its hash.
   */
  #hashes = new Uint32Array(SLOTS_MIN * WORDS)
  readonly #slots: ReadonlyMap<TableName, Map<string, number>> = newByTable(() => new Map())
  /**
   * The free list: positions in `#hashes` that can be reused because their objects were removed.
   */
  readonly #free: number[] = []
  #slotCount = 0
  /**
   * Objects that have changed since a digest was last requested. Their stored hashes are outdated.
   */
  #stale: Stale = newByTable(() => new Set())
  /** The unfinished requests for a digest (hash) of the store, oldest first. */
  #requests: readonly Pending[] = []

  /** Adds a new object to the digest and hashes it immediately. */
  add(table: TableName, id: string, body: NonNullable<Body>): void {
    this.#count(this.#newSlot(table, id), body)
  }

  /**
   * Marks an object as created, changed or removed. The store's digest is not updated now, but only
   * when it is next requested.
   */
  noteChange(table: TableName, id: string): void {
    this.#stale.get(table)?.add(id)
  }

  /**
   * Requests a digest of the current state. The objects are hashed later, and are looked up through
   * the callback `find`. That callback must therefore read from a frozen copy of the current state.
   * Do not call this method while a log entry is only partly applied.
   */
  request(find: FindBody): DigestRequest {
    const made = new Pending(this.#stale, find)
    this.#stale = newByTable(() => new Set())
    this.#requests = [...this.#requests, made]
    return made
  }

  /**
   * A digest (hash) of the store is computed in small steps. This method performs one step, which
   * hashes at most `count` objects.
   */
  settle(count: number): void {
    let left = count
    for (let cut = this.#requests[0]; cut !== undefined; cut = this.#requests[0]) {
      left -= this.#settleSome(cut, left)
      if (left <= 0 && !isSettled(cut.stale)) return
      cut.digest = this.#sum()
      this.#requests = this.#requests.slice(1)
    }
  }

  /**
   * Computes the digest (hash) of the store synchronously, and returns it as 16 bytes. Any digests
   * that are still being computed are finished first. The callback `find` must return an object's
   * current contents.
   */
  bytes(find: FindBody): Uint8Array {
    const now = this.request(find)
    this.settle(Number.POSITIVE_INFINITY)
    return defined(now.digest, 'all changes have been counted')
  }

  /**
   * Advances the computation of one digest by hashing up to `max` objects. Returns the number of
   * objects hashed.
   */
  #settleSome({ stale, find }: Pending, max: number): number {
    let count = 0
    for (const [table, ids] of stale) {
      for (const id of ids) {
        if (count >= max) return count
        this.#recount(table, id, find(table, id))
        ids.delete(id)
        count += 1
      }
    }
    return count
  }

  #sum(): Uint8Array {
    const bytes = new Uint8Array(DIGEST_BYTES)
    const out = new DataView(bytes.buffer)
    this.#words.forEach((word, i) => {
      out.setUint32(i * 4, word, true)
    })
    return bytes
  }

  #recount(table: TableName, id: string, body: Body): void {
    const known = this.#slots.get(table)?.get(id)
    if (known !== undefined) this.#discount(known)
    if (body !== undefined) this.#count(known ?? this.#newSlot(table, id), body)
    else if (known !== undefined) {
      this.#slots.get(table)?.delete(id)
      this.#free.push(known)
    }
  }

  #count(slot: number, object: NonNullable<Body>): void {
    const hash = sha256(encodeTransient({ kind: 'create', object }, writeStoreChange))
    const words = new DataView(hash.buffer, hash.byteOffset)
    for (let i = 0; i < WORDS; i++) {
      const word = words.getUint32(i * 4, true)
      this.#hashes[slot + i] = word
      this.#words[i] = (this.#words[i] ?? 0) + word
    }
  }

  #discount(slot: number): void {
    for (let i = 0; i < WORDS; i++)
      this.#words[i] = (this.#words[i] ?? 0) - (this.#hashes[slot + i] ?? 0)
  }

  #newSlot(table: TableName, id: string): number {
    const slot = this.#free.pop() ?? WORDS * this.#slotCount++
    this.#slots.get(table)?.set(id, slot)
    if (slot < this.#hashes.length) return slot
    const grown = new Uint32Array(2 * this.#hashes.length)
    grown.set(this.#hashes)
    this.#hashes = grown
    return slot
  }
}

function isSettled(stale: Stale): boolean {
  for (const ids of stale.values()) if (ids.size > 0) return false
  return true
}

function newByTable<T>(make: () => T): ReadonlyMap<TableName, T> {
  return new Map(TABLE_NAMES.map((name) => [name, make()]))
}
