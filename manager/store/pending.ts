/**
 * PendingTable shows the objects of one type as they will be once the leader's pending changes are
 * applied. The leader prepares further changes on top of this state (`working-view.ts`).
 *
 * A pending change is *open* until the leader proposes it to Raft. It is then *proposed* until the
 * store applies it. An open change can be reverted, because each object's previous states are kept.
 */
import { assert, defined } from '../../lib/assert.ts'
import { emptyMeta, type Meta } from '../../proto/gen/objects.ts'
import type { Put, Remove } from './change.ts'
import type { Table } from './table.ts'
import type { TableName, Tables } from './view.ts'

/**
 * One version in an object's chain of pending changes. `object` is undefined if the change removed
 * the object. `older` is the previous version.
 */
type Version<K extends TableName> = {
  readonly object: Tables[K] | undefined
  older: Version<K> | undefined
}

export class PendingTable<K extends TableName> {
  /** The objects as they will be once the leader's uncommitted changes are applied. */
  readonly table: Table<K>
  /** The objects as of the last applied log entry, without uncommitted changes. */
  readonly #base: Table<K>
  /**
   * The changes that have been proposed to Raft but not applied yet, by object id. Each value is
   * the object's newest state, and links to the previous state through `older`.
   */
  readonly #proposed: Map<string, Version<K>> = new Map()
  /**
   * The changes that have not been proposed to Raft yet, by object id. Each value is the object's
   * newest state, and links to the previous state so that the change can be reverted.
   */
  readonly #open: Map<string, Version<K>> = new Map()

  constructor(base: Table<K>) {
    this.#base = base
    this.table = base.fork()
    this.table.enableCache()
  }

  /** The number of objects with changes that have not been proposed yet. */
  get openCount(): number {
    return this.#open.size
  }

  /**
   * Creates or updates an object. Until the change is committed, the object's `meta.version` is 0.
   */
  put(put: Put<K>): void {
    const object = asPending(put.object)
    if (put.kind === 'create') this.table.create(object)
    else this.table.update(object)
    push(this.#open, object.id, object)
  }

  remove(id: string): void {
    this.table.remove(id)
    push(this.#open, id, undefined)
  }

  /** Reverts the last change to an object. The change must not have been proposed yet. */
  undo(id: string): void {
    const { older } = defined(this.#open.get(id), 'an open change has its version')
    if (older === undefined) this.#open.delete(id)
    else this.#open.set(id, older)
    this.#settle(id)
  }

  /**
   * Returns an object's changes that have not been proposed to Raft yet, merged into one change,
   * and marks them as proposed. Returns an empty list if the changes cancel out.
   */
  take(id: string): readonly (Put<K> | Remove<K>)[] {
    const last = this.#open.get(id)
    if (last === undefined) return []
    this.#open.delete(id)
    const change = changeBetween(this.table.schema.name, this.#findProposed(id), last.object)
    if (change === undefined) return []
    push(this.#proposed, id, last.object)
    return [change]
  }

  /**
   * Removes the oldest proposed change of each given object from the pending changes. Call this
   * method after the store has applied those changes.
   */
  commit(ids: readonly string[]): void {
    for (const id of ids) this.#shift(id)
    // With no changes pending, `this.table` must equal the store's committed state. Copying that
    // state is faster than updating each object.
    if (this.#proposed.size === 0 && this.#open.size === 0) this.table.adopt(this.#base, ids)
    else for (const id of ids) this.#settle(id)
  }

  #shift(id: string): void {
    let version = this.#proposed.get(id)
    assert(version !== undefined, 'what is applied beside a working view was proposed by it', {
      table: this.table.schema.name,
      id,
    })
    if (version.older === undefined) this.#proposed.delete(id)
    while (version.older?.older !== undefined) version = version.older
    version.older = undefined
  }

  /**
   * Sets an object in `this.table` to its newest uncommitted state, or to its committed state if
   * there is none.
   */
  #settle(id: string): void {
    const open = this.#open.get(id)
    const before = this.table.get(id)
    const after = open === undefined ? this.#findProposed(id) : open.object
    if (before === after) return
    if (after === undefined) this.table.remove(id)
    else if (before === undefined) this.table.create(after)
    else this.table.update(after)
  }

  /**
   * Returns the object as it will be once the store has applied everything proposed to Raft so far.
   * Changes that the leader is still preparing are left out.
   */
  #findProposed(id: string): Tables[K] | undefined {
    const proposed = this.#proposed.get(id)
    return proposed === undefined ? this.#base.get(id) : proposed.object
  }
}

function changeBetween<K extends TableName>(
  table: K,
  before: Tables[K] | undefined,
  after: Tables[K] | undefined,
): Put<K> | Remove<K> | undefined {
  if (after === undefined) return before && { kind: 'remove', table, id: before.id }
  return before === undefined
    ? { kind: 'create', table, object: after }
    : { kind: 'update', table, object: after, before }
}

function push<K extends TableName>(
  newest: Map<string, Version<K>>,
  id: string,
  object: Tables[K] | undefined,
): void {
  newest.set(id, { object, older: newest.get(id) })
}

/**
 * Returns the object with version 0, which marks it as pending. The real version is the index of
 * the log entry that changes the object, and is not known until the store applies that entry.
 */
function asPending<T extends { readonly meta: Meta | undefined }>(object: T): T {
  const { meta } = object
  return meta?.version === 0 ? object : { ...object, meta: { ...(meta ?? emptyMeta), version: 0 } }
}
