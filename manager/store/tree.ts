/**
 * A persistent B+tree, used as a sorted map or a sorted set. Each change produces a new root and
 * leaves the old version intact, so old versions can be kept without copying (see
 * docs/contributing/store.md).
 *
 * Functions that modify the tree take a root and a token (`Edit`), and return the new root. Each
 * tree node remembers the token that it was created with. A change with that token modifies the
 * node in place, and any other change copies the node first. To preserve the current version, use a
 * new token for the next change. The tree does not track its size.
 */
import { assert, defined } from '../../lib/assert.ts'

/**
 * A tree key: the string `text`, and the number `rank`, which encodes its prefix or hash. Keys sort
 * by `rank` first. That is fast, because ranks are stored contiguously, while strings are scattered
 * in memory.
 */
export type Key = { readonly rank: number; readonly text: string }

/**
 * Identifies a writer. A writer can modify its own tree nodes in place, but must copy any other
 * node first.
 */
export type Edit = { readonly name: 'edit' }

/**
 * A B+tree node: a leaf or an inner node. Key i (see `Key`) is stored in `ranks[i]` and `texts[i]`.
 *
 * Invariants:
 * - The keys are in ascending order.
 * - A leaf has one value per key if the tree is a map, and no values if it is a set.
 * - An inner node has one child per key. Child i holds the keys from key i (inclusive) to key i + 1
 *   (exclusive).
 * - An inner node's first key equals its key in its parent. On the tree's left edge, first keys are
 *   unused.
 * - Only a root can be empty, and no node has just one child.
 */
export type Node<V> = {
  /**
   * The copy-on-write token that created this tree node (see `Edit`). Only a change that passes
   * this token can modify `values` and `children` in place.
   */
  readonly edit: Edit
  /**
   * Identifies the writer that owns the key arrays `ranks` and `texts`. Any other writer must copy
   * the arrays before changing them, because tree nodes can share them.
   */
  keysEdit: Edit
  ranks: number[]
  texts: string[]
  readonly values: V[]
  /** The child nodes if this node is a branch. Undefined if it is a leaf. */
  readonly children: Node<V>[] | undefined
}

/** The maximum number of keys in a node. */
const WIDTH = 32
/**
 * The number of keys at or below which a tree node counts as too small. When a removal is about to
 * descend into such a node, it first merges the node with a sibling.
 */
const SMALL = WIDTH / 4
/**
 * How many leading characters of a key are packed into its rank, a number used for fast
 * comparisons. With more characters, the rank could exceed `Number.MAX_SAFE_INTEGER`.
 */
const RANK_CHARACTERS = 10
const CLASSES = 39

/**
 * Returns a key that sorts like `text` but compares faster. Up to ten leading characters are packed
 * into a number, the rank. The texts are compared only if the ranks are equal, which is rare for
 * ids.
 *
 * Only digits and lowercase letters are packed without loss. Packing stops after any other
 * character, because going on could put keys in the wrong order.
 */
export function orderedKey(text: string): Key {
  let rank = 0
  let isExact: boolean = true
  for (let i = 0; i < RANK_CHARACTERS; i++) {
    const value: number = isExact && i < text.length ? classOf(text.charCodeAt(i)) : 0
    rank = rank * CLASSES + value
    isExact &&= value !== 0 && value !== BETWEEN && value !== ABOVE
  }
  return { rank, text }
}

/**
 * For fast comparisons, a key's first characters are packed into one number. To save bits, the
 * ASCII characters `:` through backtick share the code `BETWEEN`, and those after `z` share
 * `ABOVE`.
 */
const BETWEEN = 11
const ABOVE = 38

/**
 * Returns a small code for a character, so that a key's first ten characters fit into one number.
 * The codes preserve the sort order, but only `0-9` and `a-z` have unique codes.
 */
function classOf(code: number): number {
  if (code < 0x30) return 0
  if (code <= 0x39) return code - 0x2f
  if (code < 0x61) return BETWEEN
  return code <= 0x7a ? code - 0x61 + BETWEEN + 1 : ABOVE
}

/**
 * Returns a tree key that is ordered by the hash of `text`. Use it if the order does not matter.
 * Comparisons stay fast even if many texts share a prefix.
 */
export function hashedKey(text: string): Key {
  let hash = 0x811c9dc5
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193)
  return { rank: hash >>> 0, text }
}

export function newEdit(): Edit {
  return { name: 'edit' }
}

export function newTree<V>(): Node<V> {
  const edit = newEdit()
  return { edit, keysEdit: edit, ranks: [], texts: [], values: [], children: undefined }
}

export function findValue<V>(root: Node<V>, key: Key): V | undefined {
  let node = root
  while (node.children !== undefined) node = childAt(node.children, childPosition(node, key))
  const position = lowerBound(node, key)
  return node.texts[position] === key.text ? node.values[position] : undefined
}

/** Adds a key with a value to a map. The map must not contain the key yet. */
export function insertValue<V>(root: Node<V>, key: Key, value: V, edit: Edit): Node<V> {
  const top = ownedWithRoom(root, key, edit)
  const leaf = leafWithRoom(top, key)
  insertAt(leaf.values, insertText(leaf, key), value)
  return top
}

/** Adds a key to a set. The set must not contain the key yet. */
export function insertKey(root: Node<never>, key: Key, edit: Edit): Node<never> {
  const top = ownedWithRoom(root, key, edit)
  insertText(leafWithRoom(top, key), key)
  return top
}

/** Replaces the value of a key. The key must already be in the tree. */
export function replaceValue<V>(root: Node<V>, key: Key, value: V, edit: Edit): Node<V> {
  const at = ownPosition(root, key, edit)
  at.leaf.values[at.position] = value
  return at.root
}

/**
 * A cursor that points to one value in the tree. The caller can read or overwrite the value as
 * `leaf.values[position]`.
 */
export type LeafPosition<V> = {
  readonly root: Node<V>
  readonly leaf: { readonly values: V[] }
  readonly position: number
}

/**
 * Returns the position of an existing key, so that its value can be replaced in place. Nodes on the
 * path to the key are copied first if older versions of the tree share them.
 */
export function ownPosition<V>(from: Node<V>, key: Key, edit: Edit): LeafPosition<V> {
  const root = owned(from, edit)
  let leaf = root
  while (leaf.children !== undefined)
    leaf = ownedChild(leaf, leaf.children, childPosition(leaf, key))
  const position = lowerBound(leaf, key)
  assert(leaf.texts[position] === key.text, 'a replaced key is there', { key: key.text })
  return { root, leaf, position }
}

/** Removes a key from the tree. The key must be in it. */
export function removeValue<V>(root: Node<V>, key: Key, edit: Edit): Node<V> {
  const top = owned(root, edit)
  let node = top
  while (node.children !== undefined) {
    let position = childPosition(node, key)
    if (childAt(node.children, position).texts.length <= SMALL) {
      joinChild(node, position)
      position = childPosition(node, key)
    }
    node = ownedChild(node, node.children, position)
  }
  const position = lowerBound(node, key)
  assert(node.texts[position] === key.text, 'a removed key is there', { key: key.text })
  ownKeys(node)
  removeAt(node.ranks, position)
  removeAt(node.texts, position)
  if (node.values.length > 0) removeAt(node.values, position)
  return top.children?.length === 1 ? childAt(top.children, 0) : top
}

/** Returns the values in ascending order of their keys. */
export function* walkValues<V>(root: Node<V>): Generator<V, undefined> {
  for (const leaf of walkLeaves(root)) yield* leaf.values
}

/** Yields all keys as strings, in the tree's sort order. */
export function* walkTexts(root: Node<unknown>): Generator<string, undefined> {
  for (const leaf of walkLeaves(root)) yield* leaf.texts
}

function* walkLeaves<V>(root: Node<V>): Generator<Node<V>, undefined> {
  const path: { readonly nodes: readonly Node<V>[]; next: number }[] = [{ nodes: [root], next: 0 }]
  for (let top = path.at(-1); top !== undefined; top = path.at(-1)) {
    const node = top.nodes[top.next]
    top.next += 1
    if (node === undefined) path.pop()
    else if (node.children !== undefined) path.push({ nodes: node.children, next: 0 })
    else yield node
  }
}

/**
 * Returns a writable root with room for another key, copying the root if necessary. A full root is
 * split, and a new root is created above the two halves.
 */
function ownedWithRoom<V>(root: Node<V>, key: Key, edit: Edit): Node<V> {
  const top = owned(root, edit)
  if (top.texts.length < WIDTH) return top
  const above: Node<V> = {
    edit,
    keysEdit: edit,
    ranks: [key.rank],
    texts: [key.text],
    values: [],
    children: [top],
  }
  splitChild(above, 0, key)
  return above
}

/**
 * Returns the leaf where `key` should be inserted. On the way down, each full tree node is split. A
 * tree node is also copied if an older version of the tree shares it.
 */
function leafWithRoom<V>(top: Node<V>, key: Key): Node<V> {
  let node = top
  while (node.children !== undefined) {
    let position = childPosition(node, key)
    if (childAt(node.children, position).texts.length === WIDTH) {
      splitChild(node, position, key)
      position = childPosition(node, key)
    }
    node = ownedChild(node, node.children, position)
  }
  return node
}

function insertText<V>(leaf: Node<V>, key: Key): number {
  const position = lowerBound(leaf, key)
  assert(leaf.texts[position] !== key.text, 'an inserted key is new', { key: key.text })
  insertOwnKey(leaf, position, key)
  return position
}

/** Returns the position of the node's first key that is greater than or equal to `key`. */
function lowerBound<V>(node: Node<V>, key: Key): number {
  let low = 0
  let high = node.ranks.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (isBelow(node, middle, key)) low = middle + 1
    else high = middle
  }
  return low
}

function childPosition<V>(node: Node<V>, key: Key): number {
  let low = 1
  let high = node.ranks.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (isAbove(node, middle, key)) high = middle
    else low = middle + 1
  }
  return low - 1
}

function isBelow<V>(node: Node<V>, position: number, key: Key): boolean {
  const rank = node.ranks[position] ?? 0
  return rank < key.rank || (rank === key.rank && (node.texts[position] ?? '') < key.text)
}

function isAbove<V>(node: Node<V>, position: number, key: Key): boolean {
  const rank = node.ranks[position] ?? 0
  return rank > key.rank || (rank === key.rank && (node.texts[position] ?? '') > key.text)
}

function childAt<V>(children: readonly Node<V>[], position: number): Node<V> {
  return defined(children[position], 'a branch has a child for each key')
}

/**
 * Returns a tree node that can be modified without affecting older versions of the tree. Copies
 * `node` unless the current series of changes (`edit`) created it. The keys stay shared, so call
 * `ownKeys` before changing them.
 */
function owned<V>(node: Node<V>, edit: Edit): Node<V> {
  if (node.edit === edit) return node
  const { keysEdit, ranks, texts, children } = node
  // If this tree node stores values, copy them. Otherwise `values` always stays empty, so the
  // copied node can share that array.
  const values = node.values.length === texts.length ? node.values.slice() : node.values
  return { edit, keysEdit, ranks, texts, values, children: children?.slice() }
}

/**
 * Inserts a key into a tree node, in place. The caller must ensure that no older version of the
 * tree uses this node.
 */
function insertOwnKey<V>(node: Node<V>, position: number, { rank, text }: Key): void {
  if (node.keysEdit === node.edit) {
    insertAt(node.ranks, position, rank)
    insertAt(node.texts, position, text)
    return
  }
  // An older version of the tree still uses the arrays `ranks` and `texts`, so copy them.
  // `toSpliced` copies and inserts with one allocation, and leaves no unused capacity.
  node.keysEdit = node.edit
  node.ranks = node.ranks.toSpliced(position, 0, rank)
  node.texts = node.texts.toSpliced(position, 0, text)
}

/**
 * Makes a tree node's keys safe to modify, by copying them if an older version of the tree shares
 * them. The caller must ensure that the node itself is not shared.
 */
function ownKeys<V>(node: Node<V>): void {
  if (node.keysEdit === node.edit) return
  node.keysEdit = node.edit
  node.ranks = node.ranks.slice()
  node.texts = node.texts.slice()
}

/**
 * Returns the child at this position, safe to modify in place. If an older version of the tree
 * shares the child, it is first replaced with a copy. `parent` must already be unshared.
 */
function ownedChild<V>(parent: Node<V>, children: Node<V>[], position: number): Node<V> {
  const child = owned(childAt(children, position), parent.edit)
  children[position] = child
  return child
}

/**
 * Splits a full child in two, so that `key` can be added. The parent is changed in place, so it
 * must not be shared with an older version of the tree.
 */
function splitChild<V>(parent: Node<V>, position: number, key: Key): void {
  const children = childrenOf(parent)
  const child = childAt(children, position)
  // If the new key sorts after all existing keys, split the full tree node near its end. Keys from
  // a snapshot arrive in ascending order, so the left part never gets another key. A split in the
  // middle would leave that part half empty.
  const ascends = position === children.length - 1 && isBelow(child, WIDTH - 1, key)
  splitAt(parent, position, ascends ? WIDTH - 2 : WIDTH / 2)
}

function splitAt<V>(parent: Node<V>, position: number, half: number): void {
  const children = childrenOf(parent)
  const left = ownedChild(parent, children, position)
  ownKeys(parent)
  ownKeys(left)
  const right: Node<V> = {
    edit: parent.edit,
    keysEdit: parent.edit,
    ranks: left.ranks.splice(half),
    texts: left.texts.splice(half),
    values: left.values.splice(half),
    children: left.children?.splice(half),
  }
  insertAt(parent.ranks, position + 1, defined(right.ranks[0], 'both halves have keys'))
  insertAt(parent.texts, position + 1, defined(right.texts[0], 'both halves have keys'))
  insertAt(children, position + 1, right)
}

/**
 * Merges a child with its sibling. If their keys do not fit in one node, divides the keys evenly
 * between the two instead.
 */
function joinChild<V>(parent: Node<V>, position: number): void {
  const children = childrenOf(parent)
  const at = position === 0 ? 0 : position - 1
  const left = ownedChild(parent, children, at)
  const right = childAt(children, at + 1)
  ownKeys(parent)
  ownKeys(left)
  left.ranks.push(...right.ranks)
  left.texts.push(...right.texts)
  left.values.push(...right.values)
  left.children?.push(...childrenOf(right))
  parent.ranks.splice(at + 1, 1)
  parent.texts.splice(at + 1, 1)
  children.splice(at + 1, 1)
  if (left.texts.length > WIDTH) splitAt(parent, at, left.texts.length >>> 1)
}

function childrenOf<V>(branch: Node<V>): Node<V>[] {
  return defined(branch.children, 'a branch has children')
}

/** Inserts a value into an array. Unlike splice(), it does not allocate a result array. */
function insertAt<T>(list: T[], position: number, value: T): void {
  list.push(value)
  for (let i = list.length - 1; i > position; i--) {
    const before = list[i - 1]
    if (before !== undefined) list[i] = before
  }
  list[position] = value
}

/** Removes a value from an array. Unlike splice(), it does not allocate a result array. */
function removeAt<T>(list: T[], position: number): void {
  for (let i = position + 1; i < list.length; i++) {
    const after = list[i]
    if (after !== undefined) list[i - 1] = after
  }
  list.pop()
}
