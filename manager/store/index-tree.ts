/**
 * A secondary index of the store, which maps each key to the ids of the objects with that key. An
 * eager index is updated on every change. A lazy index (`LazyIndex`) buffers changes in a list and
 * applies them on the next read. Lazy updates are faster for indexes that change often and are
 * rarely read, such as tasks by node (see docs/contributing/store.md).
 *
 * The store keeps old versions of an index for its readers, so a change must never affect an old
 * version (see `tree.ts`). So each new version of a lazy index starts its own list of changes, and
 * links to the previous version.
 */
import { assert, defined } from '../../lib/assert.ts'
import {
  type Edit,
  findValue,
  hashedKey,
  insertKey,
  insertValue,
  type Key,
  type Node,
  newEdit,
  newTree,
  orderedKey,
  removeValue,
  replaceValue,
} from './tree.ts'

/**
 * The ids of the objects that share a key. Most keys have a single id, which is stored as a plain
 * string instead of a tree.
 */
export type Ids = string | Node<never>

export type IndexTree = Node<Ids>

/** One index change, which adds an id to a key or removes the id from that key. */
export type Link = { readonly key: string; readonly id: Key; readonly isLinked: boolean }

/** Adds and removes object ids in an index. All `links` must be for the same index key. */
export function withLinks(tree: IndexTree, links: readonly Link[], edit: Edit): IndexTree {
  const [first] = links
  if (first === undefined) return tree
  const key = hashedKey(first.key)
  const before = findValue(tree, key)
  let after = before
  for (const { id, isLinked } of links)
    after = isLinked ? withId(after, id, edit) : withoutId(after, id, edit)
  if (after === before) return tree
  if (before === undefined && after !== undefined) return insertValue(tree, key, after, edit)
  return after === undefined ? removeValue(tree, key, edit) : replaceValue(tree, key, after, edit)
}

/** A lazy index, which buffers changes and applies them to its tree only when it is read. */
export type LazyIndex = {
  /**
   * Identifies the writer that created this version of the index (see `Edit`). Only that writer can
   * modify the version in place, and only until the version is first read.
   */
  readonly edit: Edit
  readonly links: Link[]
  /** The total number of buffered changes that the next read of the index must apply. */
  count: number
  /**
   * The index as it was before the changes in `links`. Undefined once a read has applied those
   * changes.
   */
  before: LazyIndex | undefined
  /**
   * The tree that holds the up-to-date index. To make changes cheap, the tree is not built until
   * the index is read. Undefined until then.
   */
  tree: IndexTree | undefined
}

/**
 * Some indexes buffer their changes until the next read. If this many changes accumulate, they are
 * applied without waiting for a read. Applying them takes about 5 ms.
 */
const LINKS_MAX = 4_096

export function newLazyIndex(): LazyIndex {
  return { edit: newEdit(), links: [], count: 0, before: undefined, tree: newTree() }
}

/**
 * Returns the index with one more change queued. The queued changes are applied on the next read
 * (`treeOf`), or when the queue is full.
 */
export function withLazyLink(index: LazyIndex, link: Link, edit: Edit): LazyIndex {
  if (index.count >= LINKS_MAX) treeOf(index)
  if (index.edit !== edit || index.tree !== undefined) {
    const count = index.tree === undefined ? index.count + 1 : 1
    return { edit, links: [link], count, before: index, tree: undefined }
  }
  index.links.push(link)
  index.count += 1
  return index
}

/**
 * Applies the changes that a `LazyIndex` has queued since its last read, and returns the resulting
 * tree. The tree is cached.
 */
export function treeOf(index: LazyIndex): IndexTree {
  if (index.tree !== undefined) return index.tree
  const late: LazyIndex[] = []
  let known = index
  for (
    ;
    known.tree === undefined;
    known = defined(known.before, 'the first index entry has a tree')
  )
    late.push(known)
  const byKey = new Map<string, Link[]>()
  for (const { links } of late.toReversed()) {
    for (const link of links) {
      byKey.getOrInsert(link.key, []).push(link)
    }
  }
  const edit = newEdit()
  let tree = known.tree
  for (const links of byKey.values()) tree = withLinks(tree, links, edit)
  index.tree = tree
  index.before = undefined
  return tree
}

function withId(ids: Ids | undefined, id: Key, edit: Edit): Ids {
  if (ids === undefined) return id.text
  const others = typeof ids === 'string' ? insertKey(newTree(), orderedKey(ids), edit) : ids
  return insertKey(others, id, edit)
}

/** Removes an id from a key's set of ids. Returns undefined if the set becomes empty. */
function withoutId(ids: Ids | undefined, id: Key, edit: Edit): Ids | undefined {
  assert(ids !== undefined, 'an indexed key is there', { id: id.text })
  if (typeof ids === 'string') {
    assert(ids === id.text, 'an id is found by its key', { ids, id: id.text })
    return undefined
  }
  const rest = removeValue(ids, id, edit)
  return rest.children === undefined && rest.texts.length === 1 ? rest.texts[0] : rest
}
