/**
 * A three-way merge for the plain data that `proto/gen` creates. It combines the changes made to
 * two copies of the same object. Objects are merged member by member. Lists are merged item by item
 * if their items have a key, and are otherwise treated as a single value. It is a conflict if the
 * two sides changed the same value in different ways.
 */
import { isEqual } from './equal.ts'

/**
 * Decides how to merge the list in the field named `member`. To merge item by item, return a
 * function that gives each item's key. To treat the whole list as a single value, return undefined.
 */
export type KeyOf = (member: string) => ((item: unknown) => string) | undefined

export type Merged<T> = { readonly value: T } | { readonly conflict: string }

type Sides<T = unknown, Base = T> = { readonly base: Base; readonly mine: T; readonly theirs: T }

class Conflict extends Error {}

/**
 * Returns `base` with the changes of both `mine` and `theirs`. On a conflict, it returns the path
 * of the conflicting value instead.
 */
export function merge<T>(sides: Sides<T>, keyOf: KeyOf): Merged<T> {
  try {
    // The cast is safe, because each value in the result comes from the same path in `base`, `mine`
    // or `theirs`.
    return { value: mergeValue(sides, '', keyOf) as T }
  } catch (error) {
    if (error instanceof Conflict) return { conflict: error.message }
    throw error
  }
}

function mergeValue({ base, mine, theirs }: Sides, path: string, keyOf: KeyOf): unknown {
  if (isEqual(mine, theirs) || isEqual(base, mine)) return theirs
  if (isEqual(base, theirs)) return mine
  if (mine instanceof Map && theirs instanceof Map)
    return mergeMaps({ base: base instanceof Map ? base : new Map(), mine, theirs }, path, keyOf)
  const key = keyOf(path.slice(path.lastIndexOf('.') + 1))
  if (key !== undefined && Array.isArray(mine) && Array.isArray(theirs)) {
    const byKey = (items: unknown): ReadonlyMap<string, unknown> =>
      new Map(Array.isArray(items) ? items.map((item) => [key(item), item]) : [])
    const sides = { base: byKey(base), mine: byKey(mine), theirs: byKey(theirs) }
    return [...mergeMaps(sides, path, keyOf).values()]
  }
  if (isRecord(mine) && isRecord(theirs) && mine['kind'] === theirs['kind'])
    return mergeRecords({ base: isRecord(base) ? base : undefined, mine, theirs }, path, keyOf)
  throw new Conflict(path)
}

/**
 * Performs a three-way merge of maps, entry by entry. In the result, the keys of `theirs` come
 * first, in their original order, followed by the remaining keys of `mine`.
 */
function mergeMaps(
  sides: Sides<ReadonlyMap<string, unknown>>,
  path: string,
  keyOf: KeyOf,
): ReadonlyMap<string, unknown> {
  const merged = new Map<string, unknown>()
  for (const name of [...sides.theirs.keys(), ...sides.mine.keys()]) {
    if (merged.has(name)) continue
    const [base, mine, theirs] = [sides.base, sides.mine, sides.theirs].map((each) =>
      each.get(name),
    )
    const value = mergeValue({ base, mine, theirs }, `${path}.${name.replaceAll('.', ' ')}`, keyOf)
    if (value !== undefined) merged.set(name, value)
  }
  return merged
}

type PlainObject = Readonly<Record<string, unknown>>

/**
 * Merges two versions of an object member by member. `base` is their common ancestor, or undefined
 * if both sides created the object independently. Without a `base`, a member that exists on only
 * one side is kept and is not a conflict.
 */
function mergeRecords(
  { base, mine, theirs }: Sides<PlainObject, PlainObject | undefined>,
  path: string,
  keyOf: KeyOf,
): PlainObject {
  const merged: Record<string, unknown> = {}
  for (const name of new Set([...Object.keys(theirs), ...Object.keys(mine)])) {
    const [left, right] = [mine[name], theirs[name]]
    const former = base === undefined ? [left, right].find(isEmpty) : base[name]
    const sides = { base: former, mine: left, theirs: right }
    merged[name] = mergeValue(sides, path === '' ? name : `${path}.${name}`, keyOf)
  }
  return merged
}

function isEmpty(value: unknown): boolean {
  if (value instanceof Map) return value.size === 0
  return Array.isArray(value) ? value.length === 0 : !value
}

function isRecord(value: unknown): value is PlainObject {
  return (
    typeof value === 'object' &&
    value !== null &&
    !Array.isArray(value) &&
    !(value instanceof Map) &&
    !(value instanceof Uint8Array)
  )
}
