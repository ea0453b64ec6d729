/**
 * A View is the immutable replicated state as of one log entry. Reconcilers and request handlers
 * read views and return changes (`change.ts`), which `store.ts` applies. Lists are sorted by id, so
 * that managers with the same state make the same decisions.
 */

import type { TableName, Tables } from './schema.ts'

export type { TableName, Tables }

/** One table of the replicated state, as of one log entry. */
export interface TableView<T> {
  readonly size: number
  get(id: string): T | undefined
  /** Returns all objects, sorted by id. */
  list(): Iterable<T>
  /**
   * Returns the objects that have this key in an index of the table, sorted by id. The index must
   * be listed in `schema.ts`.
   */
  by(index: string, key: string): Iterable<T>
}

export type View = {
  /** The log index of the last applied entry. */
  readonly index: number
  /** The cluster time of the last applied entry, in milliseconds. */
  readonly timeMs: number
} & TableViews

export type TableViews = { readonly [K in TableName]: TableView<Tables[K]> }
