/**
 * A TableSet holds one table per kind of object, such as services and tasks. The store keeps its
 * state in a TableSet. Read-only copies of that state and the leader's uncommitted state
 * (`working-view.ts`) also use one. This file creates and copies such sets.
 */
import { mapTables, SCHEMA } from './schema.ts'
import { Table } from './table.ts'
import type { TableName, TableViews, View } from './view.ts'

export type TableSet = { readonly [K in TableName]: Table<K> }

export function newTableSet(): TableSet {
  return mapTables((name) => new Table(SCHEMA[name]))
}

/** Returns independent copies of all tables, in constant time. */
export function forkTableSet(tables: TableSet): TableSet {
  return mapTables((name) => tables[name].fork())
}

/** Returns a read-only copy of the tables, labeled with the given log index and cluster time. */
export function viewOf(tables: TableSet, index: number, timeMs: number): View {
  return Object.freeze({ index, timeMs, ...mapTables<TableViews>((name) => tables[name].freeze()) })
}

/**
 * Returns the tables behind a view (the cluster state as of one log entry). The caller must not
 * modify them.
 */
export function tablesOf(view: View): TableSet {
  return mapTables((name) => tableOf(view, name))
}

function tableOf<K extends TableName>(view: TableViews, name: K): Table<K> {
  const table: unknown = view[name]
  if (table instanceof Table) return table
  // Here the view belongs to a restricted API client and hides some objects. The caller needs a
  // real Table, so copy the visible ones.
  const copy = new Table<K>(SCHEMA[name])
  for (const object of view[name].list()) copy.create(object)
  return copy
}
