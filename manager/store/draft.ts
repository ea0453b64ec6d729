/**
 * Draft is a private, writable copy of the store's state for request handlers that make several
 * changes. Each change is applied to the copy, so later changes can build on it. The store itself
 * changes only if the handler returns the changes.
 */
import type { Change, Put } from './change.ts'
import { forkTableSet, type TableSet, tablesOf, viewOf } from './table-set.ts'
import type { TableName, View } from './view.ts'

export class Draft {
  readonly #tables: TableSet
  readonly #index: number
  readonly #timeMs: number
  readonly #changes: Change[] = []

  constructor(view: View) {
    this.#tables = forkTableSet(tablesOf(view))
    this.#index = view.index
    this.#timeMs = view.timeMs
  }

  /** A read-only view of the draft as it is now. Later changes do not affect the view. */
  get view(): View {
    return viewOf(this.#tables, this.#index, this.#timeMs)
  }

  /** All changes, in order. An object that was changed several times appears once per change. */
  get changes(): readonly Change[] {
    return this.#changes
  }

  apply(changes: readonly Change[]): void {
    for (const change of changes) {
      if (change.kind === 'remove') this.#tables[change.table].remove(change.id)
      else put(this.#tables, change)
      this.#changes.push(change)
    }
  }
}

/** Returns the state as it would be after the changes. */
export function viewAfter(view: View, changes: readonly Change[]): View {
  const draft = new Draft(view)
  draft.apply(changes)
  return draft.view
}

function put<K extends TableName>(tables: TableSet, { kind, table, object }: Put<K>): void {
  if (kind === 'create') tables[table].create(object)
  else tables[table].update(object)
}
