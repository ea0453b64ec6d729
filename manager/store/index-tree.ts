/**
 * An index tree maps each key of an index to the ids of the objects with this key. An eager index
 * is updated on each change. A lazy index (`LateIndex`) only records the changes in a list, and
 * applies them when it is read. This is faster for indexes that change often and are read rarely,
 * such as the index of tasks by node (see docs/store.md).
 *
 * Both kinds are persistent like the trees in `tree.ts`: later changes do not affect a copy. So a
 * lazy index appends to its list of changes in place only if no copy can share this list.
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
 * The ids of the objects that have the same key. Most keys have only one id, which is then stored
 * without a tree.
 */
export type Ids = string | Node<never>

export type IndexTree = Node<Ids>

/** A change of an index: an id is added to a key or removed from it. */
export type Link = { readonly key: string; readonly id: Key; readonly isLinked: boolean }

/** Applies several changes to an index. All of them must concern the same key. */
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

/** An index that records its latest changes and adds them to its tree only when it is read. */
export type LateIndex = {
  /**
   * The copy-on-write token with which this version of the index was created. Changes with the same
   * token are appended to `links` in place, until the index is read. Any other change creates a new
   * version.
   */
  readonly edit: Edit
  readonly links: Link[]
  /**
   * The number of recorded changes that have not been applied to a tree yet. It covers `links` of
   * this version and of the older versions in the `before` chain.
   */
  count: number
  /**
   * The previous version of the index, to which the changes in `links` apply. Undefined if `tree`
   * already contains all changes.
   */
  before: LateIndex | undefined
  /** The tree with all changes. Undefined if nobody has read the index since the last change. */
  tree: IndexTree | undefined
}

/**
 * After this number of recorded changes, the tree is updated even if nobody reads the index. This
 * takes about 5 ms.
 */
const LINKS_MAX = 4_096

export function newLateIndex(): LateIndex {
  return { edit: newEdit(), links: [], count: 0, before: undefined, tree: newTree() }
}

/** Records a change of the index without updating its tree. */
export function withLateLink(index: LateIndex, link: Link, edit: Edit): LateIndex {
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
 * Applies all recorded changes to the index's tree and returns the tree. The result is cached for
 * the next reader.
 */
export function treeOf(index: LateIndex): IndexTree {
  if (index.tree !== undefined) return index.tree
  const late: LateIndex[] = []
  let known = index
  for (; known.tree === undefined; known = defined(known.before, 'the first one has a tree'))
    late.push(known)
  const byKey = new Map<string, Link[]>()
  for (const { links } of late.toReversed()) {
    for (const link of links) {
      const others = byKey.get(link.key)
      if (others === undefined) byKey.set(link.key, [link])
      else others.push(link)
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

/** Removes an id from the ids of a key. Returns undefined if no ids remain. */
function withoutId(ids: Ids | undefined, id: Key, edit: Edit): Ids | undefined {
  assert(ids !== undefined, 'an indexed key is there', { id: id.text })
  if (typeof ids === 'string') {
    assert(ids === id.text, 'an id is found by its key', { ids, id: id.text })
    return undefined
  }
  const rest = removeValue(ids, id, edit)
  return rest.children === undefined && rest.texts.length === 1 ? rest.texts[0] : rest
}
