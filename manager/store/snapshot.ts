/**
 * Serializes the store to a byte stream and restores it. The stream is a header followed by one
 * length-prefixed record per object. Records are sorted by table and id, so equal states produce
 * identical bytes.
 *
 * Saving and restoring proceed in small steps, so the caller can do other work in between.
 * Restoring builds a second store, and the current one stays in use until its owner calls
 * `replaceBy`. The digest in the header verifies that the restored state matches the saved one.
 */
import { assert, defined } from '../../lib/assert.ts'
import { equalBytes } from '../../lib/crypto.ts'
import { SwarmError } from '../../lib/errors.ts'
import {
  decodeStoreChange,
  decodeStoreSnapshotHead,
  encodeStoreChange,
  encodeStoreSnapshotHead,
  type StoreSnapshotHead,
} from '../../proto/gen/store.ts'
import { EMPTY_BYTES } from '../../proto/wire.ts'
import { fromStoreChange, type Put } from './change.ts'
import { type Body, Digest, type DigestRequest } from './digest.ts'
import { SCHEMA, TABLE_NAMES } from './schema.ts'
import { Store } from './store.ts'
import { newTableSet, type TableSet } from './table-set.ts'
import type { TableName, Tables, TableView, View } from './view.ts'

/**
 * The size of one chunk of a snapshot. A chunk contains about 200 tasks, and it takes a few
 * milliseconds to save or restore it.
 */
export const CHUNK_BYTES_MAX = 65_536

/**
 * How many objects to hash per step when computing the digest for the snapshot header. One step
 * takes about as long as encoding one chunk.
 */
const HASHES_PER_STEP = 200

/**
 * The maximum size of a record. A record contains one object, and an object cannot be larger than a
 * log entry.
 */
const RECORD_BYTES_MAX = 2_097_152

/**
 * Returns a snapshot of the store's current state, in lazily computed chunks of at most
 * CHUNK_BYTES_MAX. Empty chunks let the caller pause. The store can apply more entries while the
 * snapshot is read, but `replaceBy` must not be called.
 */
export function saveSnapshot(store: Store): Generator<Uint8Array, undefined> {
  return stepsOf(store, store.view(), store.requestDigest())
}

/** Like `saveSnapshot`, for a state whose store is not at hand. It hashes every object. */
export function* saveView(view: View): Generator<Uint8Array, undefined> {
  const digest = new Digest()
  let count = 0
  for (const name of TABLE_NAMES)
    for (const { id, body } of bodiesOf(view, name)) {
      digest.add(name, id, body)
      count += 1
      if (count % HASHES_PER_STEP === 0) yield EMPTY_BYTES
    }
  yield* chunksOf(
    recordsOf(
      view,
      digest.bytes(() => undefined),
    ),
  )
}

/**
 * Yields the chunks of a snapshot. The snapshot's header contains a digest of all objects, which
 * takes several steps to compute. Each of those steps yields an empty chunk, so that the caller can
 * do other work in between.
 */
function* stepsOf(store: Store, view: View, cut: DigestRequest): Generator<Uint8Array, undefined> {
  while (cut.digest === undefined) {
    store.hashSome(HASHES_PER_STEP)
    yield EMPTY_BYTES
  }
  yield* chunksOf(recordsOf(view, cut.digest))
}

export class SnapshotReader {
  /** Bytes at the end of the last chunk that do not form a complete record yet. */
  #rest: Uint8Array = new Uint8Array(0)
  #head: StoreSnapshotHead | undefined
  #count = 0
  readonly #tables: TableSet = newTableSet()
  readonly #digest: Digest = new Digest()

  /**
   * Reads the next chunk of a snapshot. Chunks need not end at record boundaries. Throws SwarmError
   * 'data-loss' if the bytes are damaged.
   */
  feed(chunk: Uint8Array): void {
    const bytes = joined(this.#rest, chunk)
    let position = 0
    for (;;) {
      const record = nextRecord(bytes, position)
      if (record === undefined) break
      this.#take(bytes.subarray(record.start, record.end))
      position = record.end
    }
    this.#rest = bytes.slice(position)
  }

  /**
   * Returns the restored store. Call it after feeding in the whole snapshot. Throws SwarmError
   * 'data-loss' if the restored state differs from the saved one.
   */
  finish(): Store {
    const head = this.#head
    if (head === undefined || this.#rest.length > 0)
      throw damaged('it ends in the middle of a record')
    if (this.#count !== head.objectCount)
      throw damaged(`it has ${this.#count} objects instead of ${head.objectCount}`)
    const tables = this.#tables
    const state = { tables, index: head.index, timeMs: head.timeMs, digest: this.#digest }
    const store = new Store(state)
    if (!equalBytes(store.digest(), head.digest)) throw damaged('its digest does not match')
    return store
  }

  #take(record: Uint8Array): void {
    if (this.#head === undefined) {
      this.#head = decodeStoreSnapshotHead(record)
      return
    }
    const change = fromStoreChange(decodeStoreChange(record))
    if (change.kind !== 'create') throw damaged(`it has a record of kind ${change.kind}`)
    this.#count += 1
    this.#load(change)
  }

  #load<K extends TableName>(put: Put<K>): void {
    const table = this.#tables[put.table]
    if (table.get(put.object.id) !== undefined)
      throw damaged(`it has ${put.table}/${put.object.id} twice`)
    table.create(put.object)
    const body = defined(table.wrap(put.object), 'a row has an object')
    this.#digest.add(put.table, put.object.id, body)
  }
}

function countObjects(view: View): number {
  return TABLE_NAMES.reduce((count, name) => count + view[name].size, 0)
}

function* recordsOf(view: View, digest: Uint8Array): Generator<Uint8Array, undefined> {
  const { index, timeMs } = view
  yield encodeStoreSnapshotHead({ index, timeMs, digest, objectCount: countObjects(view) })
  for (const name of TABLE_NAMES)
    for (const { body } of bodiesOf(view, name))
      yield encodeStoreChange({ kind: 'create', object: body })
}

function* bodiesOf<K extends TableName>(
  tables: { readonly [P in TableName]: TableView<Tables[P]> },
  name: K,
): Generator<{ readonly id: string; readonly body: NonNullable<Body> }, undefined> {
  const { wrap } = SCHEMA[name]
  for (const object of tables[name].list()) yield { id: object.id, body: wrap(object) }
}

/**
 * Prefixes each record with its length, and yields the resulting stream in chunks. All chunks
 * except the last one are full.
 */
function* chunksOf(records: Iterable<Uint8Array>): Generator<Uint8Array, undefined> {
  let chunk = new Uint8Array(CHUNK_BYTES_MAX)
  let length = 0
  for (const record of records) {
    for (const part of [lengthOf(record), record]) {
      for (let from = 0; from < part.length;) {
        const piece = part.subarray(from, from + CHUNK_BYTES_MAX - length)
        chunk.set(piece, length)
        from += piece.length
        length += piece.length
        if (length < CHUNK_BYTES_MAX) continue
        yield chunk
        chunk = new Uint8Array(CHUNK_BYTES_MAX)
        length = 0
      }
    }
  }
  if (length > 0) yield chunk.slice(0, length)
}

/** Returns a record's length prefix, encoded as a protobuf varint. */
function lengthOf(record: Uint8Array): Uint8Array {
  assert(record.length <= RECORD_BYTES_MAX, 'an object is within the limits', {
    length: record.length,
  })
  const bytes: number[] = []
  let rest = record.length
  for (; rest >= 128; rest >>>= 7) bytes.push((rest & 127) | 128)
  bytes.push(rest)
  return new Uint8Array(bytes)
}

/**
 * Returns the start and end offsets of the record payload at `position`, or undefined if the record
 * is incomplete.
 */
function nextRecord(
  bytes: Uint8Array,
  position: number,
): { readonly start: number; readonly end: number } | undefined {
  let length = 0
  let start = position
  for (let shift = 0; ; shift += 7) {
    const byte = bytes[start]
    if (byte === undefined) return undefined
    start += 1
    length |= (byte & 127) << shift
    if (length > RECORD_BYTES_MAX || shift > 21) throw damaged(`it has a record of ${length} bytes`)
    if (byte < 128) break
  }
  const end = start + length
  return end > bytes.length ? undefined : { start, end }
}

function joined(first: Uint8Array, second: Uint8Array): Uint8Array {
  if (first.length === 0) return second
  const bytes = new Uint8Array(first.length + second.length)
  bytes.set(first)
  bytes.set(second, first.length)
  return bytes
}

function damaged(reason: string): SwarmError {
  return new SwarmError('data-loss', `snapshot is damaged: ${reason}`)
}
