/**
 * The class `Working` is the view of the store in which the leader prepares changes. It shows the
 * store's objects as they will be once the leader's pending changes have been applied. Request
 * handlers and reconcilers read and write this view, so they need not wait for earlier changes to
 * commit. `writer.ts` proposes the changes to Raft and replies to clients.
 *
 * An object with a pending change has `meta.version` 0. It gets its real version when the store
 * applies the change (docs/contributing/store.md). If the manager loses leadership, the view is
 * closed and the pending changes are discarded.
 */
import { assert } from '../../lib/assert.ts'
import { type Change, changedId, type Put } from './change.ts'
import { PendingTable } from './pending.ts'
import { mapTables, TABLE_NAMES } from './schema.ts'
import type { TableSet } from './table-set.ts'
import type { TableName, TableViews, View } from './view.ts'
import type { StoreEvent } from './watch.ts'

type PendingSet = { readonly [K in TableName]: PendingTable<K> }

/** The log index and cluster time of the last applied entry. */
export type Head = { readonly index: number; readonly timeMs: number }

export class Working {
  /**
   * A view of the store's objects that includes the leader's uncommitted changes. These changes do
   * not advance the view's log index and cluster time, which come from the last applied log entry.
   */
  readonly view: View
  readonly #head: { index: number; timeMs: number }
  readonly #pending: PendingSet
  readonly #onDrop: () => void
  /**
   * The changes that are not part of a proposed log entry yet, oldest first. They can still be
   * reverted.
   */
  #open: { readonly table: TableName; readonly id: string }[] = []
  /** The number of changes that `takeChanges` has collected since this object was created. */
  #takenCount = 0
  #isDropped = false

  /**
   * Creates the view in which the leader prepares changes. `base` holds the applied state, and the
   * store updates it with each log entry. Only the store calls this constructor.
   */
  constructor(base: TableSet, head: Head, onDrop: () => void) {
    const pending = mapTables<PendingSet>((name) => new PendingTable(base[name]))
    const view = {
      index: head.index,
      timeMs: head.timeMs,
      ...mapTables<TableViews>((name) => pending[name].table),
    }
    this.view = view
    this.#head = view
    this.#pending = pending
    this.#onDrop = onDrop
  }

  /**
   * Applies changes to this view. Creating an object twice, changing a missing object or reusing a
   * unique name fails an assertion. Changes before the failing one stay applied.
   */
  apply(changes: readonly Change[]): void {
    this.#assertUsable()
    for (const change of changes) {
      if (change.kind === 'remove') this.#pending[change.table].remove(change.id)
      else put(this.#pending, change)
      this.#open.push({ table: change.table, id: changedId(change) })
    }
  }

  /** The number of objects with changes that have not been proposed to the Raft group yet. */
  get openCount(): number {
    let count = 0
    for (const name of TABLE_NAMES) count += this.#pending[name].openCount
    return count
  }

  /**
   * Returns a savepoint to pass to `rollback` later. It is valid until the next call to
   * `takeChanges`.
   */
  savepoint(): number {
    this.#assertUsable()
    return this.#takenCount + this.#open.length
  }

  rollback(to: number): void {
    this.#assertUsable()
    const length = to - this.#takenCount
    assert(length >= 0 && length <= this.#open.length, 'only what is not taken is rolled back', {
      to,
      taken: this.#takenCount,
      open: this.#open.length,
    })
    for (const { table, id } of this.#open.splice(length).reverse()) this.#pending[table].undo(id)
  }

  /**
   * Returns all changes since the last call, so that they can be proposed. Multiple changes to one
   * object are merged. The changes stay visible in `this.view`.
   */
  takeChanges(): readonly Change[] {
    this.#assertUsable()
    const open = this.#open
    this.#open = []
    this.#takenCount += open.length
    const changes: Change[] = []
    for (const { table, id } of open) changes.push(...this.#pending[table].take(id))
    return changes
  }

  /**
   * Records that the store has applied the proposed changes to these objects. Only the store calls
   * this method.
   */
  commit(head: Head, changed: readonly Pick<StoreEvent, 'table' | 'id'>[]): void {
    this.#head.index = head.index
    this.#head.timeMs = head.timeMs
    for (const name of TABLE_NAMES) {
      const ids = changed.filter(({ table }) => table === name).map(({ id }) => id)
      if (ids.length > 0) this.#pending[name].commit(ids)
    }
  }

  /**
   * Closes this view and discards its pending changes. Only then can the store create another
   * working view.
   */
  drop(): void {
    this.#assertUsable()
    this.#isDropped = true
    this.#onDrop()
  }

  #assertUsable(): void {
    assert(!this.#isDropped, 'a dropped working view is not used')
  }
}

function put<K extends TableName>(pending: PendingSet, change: Put<K>): void {
  pending[change.table].put(change)
}
