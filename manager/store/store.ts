/**
 * Store holds the replicated state on one manager. It applies log entries in order, notifies
 * subscribers of changes, and returns immutable views of the state. On the leader, it can also open
 * one writable working view for preparing changes.
 *
 * Changes are validated before they are proposed, so an entry that conflicts with the current state
 * is a bug. The node then stops rather than diverge from the other managers. The store also
 * computes digests of its state, which managers compare to detect divergence. `manager.ts` decides
 * how to handle a mismatch.
 */
import { assert } from '../../lib/assert.ts'
import { equalBytes } from '../../lib/crypto.ts'
import { emptyMeta, type Meta, type Task } from '../../proto/gen/objects.ts'
import { type DigestCheck, emptyDigestCheck, type StoreEntry } from '../../proto/gen/store.ts'
import { type Change, fromStoreChange, type Put, type Remove, type Step } from './change.ts'
import { type Body, Digest, type DigestRequest, type FindBody } from './digest.ts'
import { forkTableSet, newTableSet, type TableSet, viewOf } from './table-set.ts'
import { applyTaskStep } from './task-step.ts'
import type { TableName, View } from './view.ts'
import { type StoreEvent, WatchFeed } from './watch.ts'
import { Working } from './working-view.ts'

/**
 * All managers compute a digest of their state each time the log index reaches or passes a multiple
 * of this number.
 */
export const DIGEST_INTERVAL = 1_024
/**
 * How many recent digests (state hashes) the store keeps. The leader's digest for a log index
 * arrives in a later entry. The store must keep its own digest until then to compare the two.
 */
const DIGESTS_MAX = 8
/**
 * How many objects to hash after each log entry while a digest is being computed. This takes about
 * 2 ms.
 */
export const HASHES_PER_ENTRY = 256

/** The initial state of a store, for example from a snapshot. */
export type StoreState = {
  readonly tables: TableSet
  readonly index: number
  readonly timeMs: number
  readonly digest: Digest
}

/**
 * The result of comparing two digests (hashes) of the store: the leader's, which a log entry
 * carries, and this manager's. The value `none` means that the entry carries no digest. The value
 * `unknown` means that this manager has no digest for the same log index.
 */
export type CheckResult = 'none' | 'equal' | 'different' | 'unknown'

/**
 * The result of applying a log entry. `events` lists the changed objects. `check` is the result of
 * comparing the local state hash with the leader's, if the entry has one.
 */
export type Applied = { readonly events: readonly StoreEvent[]; readonly check: CheckResult }

export class Store {
  readonly feed: WatchFeed = new WatchFeed()
  #tables: TableSet
  /** The index of the last applied log entry, or 0 if there is none. */
  #index: number
  #timeMs: number
  #digest: Digest
  /** The most recent digests (hashes) of this manager's state, oldest first. */
  #digests: readonly DigestCheck[] = []
  /** The state digest (hash) currently being computed, and the log index it covers. */
  #pendingDigest: { readonly index: number; readonly cut: DigestRequest } | undefined
  /**
   * The cached read-only copy of the current state that `view()` returns. Undefined if `view()` has
   * not been called since the last log entry.
   */
  #view: View | undefined
  #working: Working | undefined
  /**
   * The most recently created `meta` value (version and timestamps). To save memory, consecutive
   * changed objects with the same version and timestamps share this one value.
   */
  #meta: Meta = emptyMeta
  readonly #find: FindBody = (table, id) => bodyIn(this.#tables, table, id)

  constructor(state: StoreState = newStoreState()) {
    this.#tables = state.tables
    this.#index = state.index
    this.#timeMs = state.timeMs
    this.#digest = state.digest
  }

  /**
   * Applies a log entry. Its index must be higher than the previous entry's, and its cluster time
   * must not be lower. The store takes ownership of the entry's objects and modifies their `meta`,
   * so the caller must not reuse them. If the entry contains anything that this version does not
   * support, applies nothing and throws SwarmError 'unimplemented'.
   */
  apply(index: number, entry: StoreEntry): Applied {
    assert(index > this.#index, 'entries are applied in order', { index, last: this.#index })
    assert(entry.timeMs >= this.#timeMs, 'cluster time never goes back', {
      index,
      timeMs: entry.timeMs,
      lastMs: this.#timeMs,
    })
    const changes = entry.changes.map(fromStoreChange)
    const isDigestDue = index - (index % DIGEST_INTERVAL) > this.#index
    this.#index = index
    this.#timeMs = entry.timeMs
    this.#view = undefined
    const events = changes.map((change) => this.#take(change, entry.wallMs))
    for (const { table, id } of events) this.#digest.noteChange(table, id)
    this.#working?.commit({ index, timeMs: entry.timeMs }, events)
    if (isDigestDue) this.#beginDigest()
    this.hashSome(HASHES_PER_ENTRY)
    this.feed.publish({ index, timeMs: entry.timeMs, wallMs: entry.wallMs, events })
    return { events, check: this.#checkDigest(entry.digest) }
  }

  /**
   * Returns a view of the state as of the last applied log entry. Views are immutable and very
   * cheap to create.
   */
  view(): View {
    this.#view ??= viewOf(this.#tables, this.#index, this.#timeMs)
    return this.#view
  }

  /**
   * Opens a working view, in which the leader prepares changes. Only one working view can be open
   * at a time.
   */
  working(): Working {
    assert(this.#working === undefined, 'a store has one working view at a time')
    const head = { index: this.#index, timeMs: this.#timeMs }
    this.#working = new Working(this.#tables, head, () => {
      this.#working = undefined
    })
    return this.#working
  }

  digest(): Uint8Array {
    const digest = this.#digest.bytes(this.#find)
    this.#keepDigest()
    return digest
  }

  /**
   * Requests a digest (hash) of the state as it is now. Later calls to `hashSome` compute the
   * digest incrementally. Changes made in the meantime do not affect the result.
   */
  requestDigest(): DigestRequest {
    const tables = forkTableSet(this.#tables)
    return this.#digest.request((table, id) => bodyIn(tables, table, id))
  }

  /**
   * Continues the work that `requestDigest` started, by hashing up to `count` more objects of the
   * store.
   */
  hashSome(count: number): void {
    this.#digest.settle(count)
    this.#keepDigest()
  }

  /**
   * Returns the newest digest (hash) of this manager's state. If this manager leads, it sends the
   * digest in a log entry for the others to compare.
   */
  lastDigest(): DigestCheck | undefined {
    return this.#digests.at(-1)
  }

  /**
   * Returns the state digest at the given log index, or undefined if none was computed there or it
   * has been discarded.
   */
  findDigest(index: number): Uint8Array | undefined {
    // If the state's hash at this log index is still being computed, finish it now. The check
    // against another manager's hash is not retried later.
    if (this.#pendingDigest?.index === index) this.hashSome(Number.POSITIVE_INFINITY)
    return this.#digests.find((check) => check.index === index)?.digest
  }

  /**
   * Replaces the state with that of `other`, a store restored from a snapshot. `other` must not be
   * used afterwards. Earlier results of `view()` keep showing the old state. Never call this on a
   * leader, because its uncommitted changes are based on the old state.
   */
  replaceBy(other: Store): void {
    assert(this.#working === undefined, 'a leader installs no snapshot')
    assert(other.#index >= this.#index, 'a snapshot does not lead back', {
      index: other.#index,
      last: this.#index,
    })
    this.#tables = other.#tables
    this.#index = other.#index
    this.#timeMs = other.#timeMs
    this.#digest = other.#digest
    this.#digests = []
    this.#pendingDigest = undefined
    this.#view = undefined
    this.feed.reset(this.#index)
  }

  #take(change: Change | Step, wallMs: number): StoreEvent {
    if (change.kind === 'remove') return this.#remove(change)
    return change.kind === 'step' ? this.#step(change.object, wallMs) : this.#put(change, wallMs)
  }

  #put<K extends TableName>(change: Put<K>, wallMs: number): StoreEvent<K> {
    const table = this.#tables[change.table]
    const id = change.object.id
    if (change.kind === 'create') {
      const after = withMeta(change.object, this.#newMeta(wallMs, wallMs))
      table.create(after)
      return { kind: 'create', table: change.table, id, before: undefined, after }
    }
    const { before, after } = table.replace(id, (there) =>
      withMeta(change.object, this.#metaAfter(there, wallMs)),
    )
    return { kind: 'update', table: change.table, id, before, after }
  }

  #step(step: Task, wallMs: number): StoreEvent<'tasks'> {
    const { before, after } = this.#tables.tasks.replace(step.id, (there) =>
      withMeta(applyTaskStep(there, step), this.#metaAfter(there, wallMs)),
    )
    // Put the stored task's id into the event, rather than the id from the log entry. The two are
    // equal but separate strings, and this lets the garbage collector free the duplicate.
    return { kind: 'update', table: 'tasks', id: before.id, before, after }
  }

  #remove<K extends TableName>({ table, id }: Remove<K>): StoreEvent<K> {
    const before = this.#tables[table].remove(id)
    return { kind: 'remove', table, id, before, after: undefined }
  }

  #metaAfter({ meta }: { readonly meta: Meta | undefined }, wallMs: number): Meta {
    return this.#newMeta(meta?.createdMs ?? wallMs, wallMs)
  }

  /**
   * Returns the `meta` (version, creation time and update time) for an object changed by the
   * current log entry. To save memory, reuses the previous `meta` if it is equal.
   */
  #newMeta(createdMs: number, updatedMs: number): Meta {
    const last = this.#meta
    if (last.version === this.#index && last.createdMs === createdMs) return last
    this.#meta = { ...emptyMeta, version: this.#index, createdMs, updatedMs }
    return this.#meta
  }

  /**
   * Starts computing a digest of the current state. Does nothing if the previous digest is still
   * being computed. That can take a while after many changes, because every changed object must be
   * hashed again.
   */
  #beginDigest(): void {
    this.#pendingDigest ??= { index: this.#index, cut: this.requestDigest() }
  }

  #keepDigest(): void {
    const digest = this.#pendingDigest?.cut.digest
    if (this.#pendingDigest === undefined || digest === undefined) return
    const check = { ...emptyDigestCheck, index: this.#pendingDigest.index, digest }
    this.#digests = [...this.#digests, check].slice(-DIGESTS_MAX)
    this.#pendingDigest = undefined
  }

  #checkDigest(check: DigestCheck | undefined): CheckResult {
    if (check === undefined) return 'none'
    const own = this.findDigest(check.index)
    if (own === undefined) return 'unknown'
    return equalBytes(own, check.digest) ? 'equal' : 'different'
  }
}

/**
 * Sets an object's `meta` in place, which is safe because the object is new and not yet shared.
 * Copying the object instead would make applying log entries about a third slower.
 */
function withMeta<T extends { readonly meta: Meta | undefined }>(object: T, meta: Meta): T {
  const own: { meta: Meta | undefined } = object
  own.meta = meta
  return object
}

function bodyIn<K extends TableName>(tables: TableSet, table: K, id: string): Body {
  return tables[table].wrap(tables[table].get(id))
}

function newStoreState(): StoreState {
  return { tables: newTableSet(), index: 0, timeMs: 0, digest: new Digest() }
}
