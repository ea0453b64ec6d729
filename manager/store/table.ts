/**
 * Table is one table of the store, with indexes that it keeps up to date. It is an error to create
 * an object twice, change a missing object, or violate a unique index. `fork()` returns an
 * independent copy in constant time, and the store's views are built from these copies. Iterators
 * are not affected by later changes.
 */
import { assert, defined } from '../../lib/assert.ts'
import type { StoreChange } from '../../proto/gen/store.ts'
import {
  type Ids,
  type IndexTree,
  type LazyIndex,
  type Link,
  newLazyIndex,
  treeOf,
  withLazyLink,
  withLinks,
} from './index-tree.ts'
import type { Index, TableSchema } from './schema.ts'
import {
  type Edit,
  findValue,
  hashedKey,
  insertValue,
  type Node,
  newEdit,
  newTree,
  orderedKey,
  ownPosition,
  removeValue,
  walkTexts,
  walkValues,
} from './tree.ts'
import type { TableName, Tables, TableView } from './view.ts'

type Keys = ReturnType<Index<never>['key']>

/** V8 creates an instance much faster than an object literal with a symbol as its key. */
class Walk<T> implements Iterable<T> {
  readonly #begin: () => Iterator<T>

  constructor(begin: () => Iterator<T>) {
    this.#begin = begin
  }

  [Symbol.iterator](): Iterator<T> {
    return this.#begin()
  }
}

export class Table<K extends TableName> implements TableView<Tables[K]> {
  readonly schema: TableSchema<K>
  #size = 0
  #rows: Node<Tables[K]>
  /**
   * A lookup cache of every object read or written since `enableCache` was called, keyed by id. It
   * makes lookups about ten times faster. Undefined until `enableCache` turns it on.
   */
  #recent: Map<string, Tables[K]> | undefined
  /**
   * One tree per index of the schema, in the same order. Each tree maps keys to object ids. If an
   * index is updated lazily, its tree stays empty and `#lazy` has its data.
   */
  readonly #trees: IndexTree[]
  /**
   * The table's lazy indexes. A lazy index defers its updates until the next lookup. The array is
   * parallel to `schema.indexes`, with undefined for each other index.
   */
  readonly #lazy: (LazyIndex | undefined)[]
  /**
   * The positions of the unique indexes in the schema's list of indexes. Most tables have no unique
   * index.
   */
  readonly #uniques: readonly number[]
  /**
   * Marks the tree nodes that this table owns and can modify in place (see `tree.ts`). The table
   * takes a new marker whenever it shares its data with a clone or an iterator. Later writes then
   * copy the shared nodes.
   */
  #edit: Edit = newEdit()

  /** The last result of `freeze`, until the table changes. */
  #frozen: Table<K> | undefined

  /** Only `fork` passes `original`. */
  constructor(schema: TableSchema<K>, original?: Table<K>) {
    this.schema = schema
    if (original === undefined) {
      this.#rows = newTree()
      this.#trees = schema.indexes.map(() => newTree())
      this.#lazy = schema.indexes.map(({ isLate }) => (isLate ? newLazyIndex() : undefined))
      this.#uniques = schema.indexes.flatMap((index, i) => (index.unique ? [i] : []))
    } else {
      this.#size = original.#size
      this.#rows = original.#rows
      this.#trees = original.#trees.slice()
      this.#lazy = original.#lazy.slice()
      this.#uniques = original.#uniques
    }
  }

  get size(): number {
    return this.#size
  }

  /** Two tables with the same stamp have the same objects. Each change gives a new one. */
  get stamp(): object {
    this.#share()
    return this.#rows
  }

  get(id: string): Tables[K] | undefined {
    const recent = this.#recent?.get(id)
    if (recent !== undefined) return recent
    const object = findValue(this.#rows, orderedKey(id))
    if (object !== undefined) this.#recent?.set(id, object)
    return object
  }

  list(): Iterable<Tables[K]> {
    this.#share()
    const rows = this.#rows
    return new Walk(() => walkValues(rows))
  }

  by(index: string, key: string): Iterable<Tables[K]> {
    const position = this.schema.indexes.findIndex((each) => each.name === index)
    assert(position >= 0, 'an index is in the schema', { table: this.schema.name, index })
    const ids = findValue(this.#tree(position), hashedKey(key))
    if (ids === undefined) return []
    this.#share()
    const rows = this.#rows
    return new Walk(() => this.#walk(rows, ids))
  }

  /** Converts an object to the form that it has in log entries and snapshots. */
  wrap(object: Tables[K] | undefined): StoreChange['object'] {
    return object === undefined ? undefined : this.schema.wrap(object)
  }

  /** Returns an independent copy of the table. Changing either one does not affect the other. */
  fork(): Table<K> {
    this.#share()
    return new Table(this.schema, this)
  }

  /** Returns a copy that nobody may change. A log entry leaves most tables and their copies alone. */
  freeze(): Table<K> {
    this.#frozen ??= this.fork()
    return this.#frozen
  }

  /**
   * Turns on caching of the objects that are read or written. This helps tables with frequent
   * lookups by id.
   */
  enableCache(): void {
    this.#recent = new Map()
  }

  /**
   * Makes this table equal to `other`. The two tables must hold the same set of objects, and differ
   * only in the contents of the objects listed in `ids`.
   */
  adopt(other: Table<K>, ids: readonly string[]): void {
    this.#frozen = undefined
    other.#share()
    this.#share()
    this.#size = other.#size
    this.#rows = other.#rows
    this.#adoptIndexes(other)
    for (const id of ids) {
      const object = other.get(id)
      if (object !== undefined) this.#recent?.set(id, object)
    }
  }

  /** Adds an object with a new id. If an assertion fails, the table does not change. */
  create(object: Tables[K]): void {
    this.#frozen = undefined
    this.#assertUnique(object)
    const id = orderedKey(object.id)
    this.#rows = insertValue(this.#rows, id, object, this.#edit)
    this.#recent?.set(object.id, object)
    this.#size += 1
    this.schema.indexes.forEach((index, i) => {
      this.#relink(i, id, undefined, index.key(object))
    })
  }

  update(object: Tables[K]): Tables[K] {
    return this.replace(object.id, () => object).before
  }

  /**
   * Replaces an existing object with what the callback `make` returns for it. This needs one
   * lookup, while `get` followed by `update` needs two.
   */
  replace(
    id: string,
    make: (before: Tables[K]) => Tables[K],
  ): { readonly before: Tables[K]; readonly after: Tables[K] } {
    this.#frozen = undefined
    const key = orderedKey(id)
    const at = ownPosition(this.#rows, key, this.#edit)
    const before = defined(at.leaf.values[at.position], 'a row has an object')
    const after = make(before)
    this.#assertUnique(after)
    at.leaf.values[at.position] = after
    this.#rows = at.root
    this.#recent?.set(id, after)
    const { indexes } = this.schema
    for (let i = 0; i < indexes.length; i++) {
      const index = defined(indexes[i], 'a list has no gaps')
      if (index.isSame?.(before, after)) continue
      this.#relink(i, key, index.key(before), index.key(after))
    }
    return { before, after }
  }

  remove(id: string): Tables[K] {
    this.#frozen = undefined
    const key = orderedKey(id)
    const before = this.#getExisting(id)
    this.#rows = removeValue(this.#rows, key, this.#edit)
    this.#recent?.delete(id)
    this.#size -= 1
    this.schema.indexes.forEach((index, i) => {
      this.#relink(i, key, index.key(before), undefined)
    })
    return before
  }

  #share(): void {
    this.#edit = newEdit()
  }

  #tree(position: number): IndexTree {
    const late = this.#lazy[position]
    if (late !== undefined) return treeOf(late)
    return defined(this.#trees[position], 'every index of the schema has a tree')
  }

  #adoptIndexes(other: Table<K>): void {
    for (let i = 0; i < this.#trees.length; i++) {
      this.#lazy[i] = other.#lazy[i]
      this.#trees[i] = defined(other.#trees[i], 'every index of the schema has a tree')
    }
  }

  #assertUnique(object: Tables[K]): void {
    for (const i of this.#uniques) {
      const index = defined(this.schema.indexes[i], 'a unique index is in the schema')
      const key = index.key(object)
      const owner = typeof key === 'string' ? findValue(this.#tree(i), hashedKey(key)) : undefined
      assert(owner === undefined || owner === object.id, 'a unique key is given once', {
        table: this.schema.name,
        index: index.name,
        key,
        id: object.id,
        owner,
      })
    }
  }

  #getExisting(id: string): Tables[K] {
    const object = this.get(id)
    assert(object !== undefined, 'a changed object is there', { table: this.schema.name, id })
    return object
  }

  /**
   * Yields the objects with the given ids. The parameter `rows` is a frozen copy of the table's
   * contents, so later changes to the table do not affect the iteration.
   */
  *#walk(rows: Node<Tables[K]>, ids: Ids): Generator<Tables[K], undefined> {
    for (const id of typeof ids === 'string' ? [ids] : walkTexts(ids)) {
      const object = rows === this.#rows ? this.get(id) : findValue(rows, orderedKey(id))
      yield defined(object, 'an index lists only existing objects')
    }
  }

  #relink(position: number, id: Link['id'], was: Keys, is: Keys): void {
    if (was === is) return
    this.#linkOthers(position, id, was, is, false)
    this.#linkOthers(position, id, is, was, true)
  }

  #linkOthers(position: number, id: Link['id'], keys: Keys, kept: Keys, isLinked: boolean): void {
    if (typeof keys === 'string') this.#link(position, { key: keys, id, isLinked })
    else if (keys !== undefined)
      for (const key of keys)
        if (typeof kept !== 'object' || !kept.has(key)) this.#link(position, { key, id, isLinked })
  }

  #link(position: number, link: Link): void {
    const late = this.#lazy[position]
    if (late !== undefined) this.#lazy[position] = withLazyLink(late, link, this.#edit)
    else this.#trees[position] = withLinks(this.#tree(position), [link], this.#edit)
  }
}
