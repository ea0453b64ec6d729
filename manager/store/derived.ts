/**
 * Keeps a value that is derived from some tables until one of them changes. A view cannot serve as
 * the key, because the leader's view is one object that changes (`working-view.ts`).
 */
import { Table } from './table.ts'
import type { TableName, View } from './view.ts'

type Entry<T> = { readonly stamps: readonly object[]; readonly value: T }

/** `build` must read no other tables than these, and its result must not keep the view. */
export function newDerived<T>(
  tables: readonly [TableName, ...TableName[]],
  build: (view: View) => T,
): (view: View) => T {
  const entries = new WeakMap<object, Entry<T>>()
  return (view) => {
    const stamps = tables.map((name) => stampOf(view[name]))
    const key = stampOf(view[tables[0]])
    const known = entries.get(key)
    if (known?.stamps.every((stamp, at) => stamp === stamps[at])) return known.value
    const value = build(view)
    entries.set(key, { stamps, value })
    return value
  }
}

/** The filtered table of a caller with limited rights never changes. */
function stampOf(table: object): object {
  return table instanceof Table ? table.stamp : table
}
