/**
 * A Change creates, updates or removes one object. Reconcilers and request handlers return changes,
 * and the leader writes them into log entries. When the store applies a change, it sets the
 * object's `meta` (version and timestamps).
 *
 * This file also converts changes to and from their log format, and rejects client updates that are
 * based on an outdated object.
 */

import { SwarmError } from '../../lib/errors.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import type { StoreChange } from '../../proto/gen/store.ts'
import { SCHEMA, TABLE_NAMES } from './schema.ts'
import { findTaskStep } from './task-step.ts'
import type { TableName, Tables } from './view.ts'
import type { StoreEvent } from './watch.ts'

export type Change = Put | Remove

/** A change that creates or updates an object. `K` restricts which tables the object can be in. */
export type Put<K extends TableName = TableName> = {
  [P in K]: {
    readonly kind: 'create' | 'update'
    readonly table: P
    readonly object: Tables[P]
    /**
     * The object before the change, for updates only. If it is set, the log entry can store just
     * the difference.
     */
    readonly before?: Tables[P]
  }
}[K]

export type Remove<K extends TableName = TableName> = {
  [P in K]: { readonly kind: 'remove'; readonly table: P; readonly id: string }
}[K]

/**
 * The compact form of a task update in a log entry. It contains only the new values
 * (`task-step.ts`).
 */
export type Step = { readonly kind: 'step'; readonly table: 'tasks'; readonly object: Task }

export function changedId(change: Change | Step): string {
  return change.kind === 'remove' ? change.id : change.object.id
}

/**
 * Throws if the object has changed since the client read it at `version`. An object's version is
 * the index of the log entry that last changed it.
 *
 * On the leader, an object has version 0 while it has uncommitted changes. No client can have seen
 * those changes, so this function always throws for such an object.
 */
export function requireVersion(object: Tables[TableName], version: number): void {
  const current = object.meta?.version ?? 0
  if (version !== 0 && version === current) return
  throw new SwarmError('aborted', 'update out of sequence', {
    facts: { id: object.id, version, current },
  })
}

/**
 * Converts a change to its form in a log entry. In this form, objects have no `meta`, and a removed
 * object consists only of its id.
 */
export function toStoreChange(change: Change): StoreChange {
  const step = stepOf(change)
  if (step !== undefined) return { kind: 'step', object: { kind: 'task', task: step } }
  const object = change.kind === 'remove' ? wrapId(change) : wrapObject(change)
  return { kind: change.kind, object }
}

/**
 * Converts a change back from its form in a log entry. Throws SwarmError 'unimplemented' if this
 * version of tsswarm does not know the kind of object.
 */
export function fromStoreChange(stored: StoreChange): Change | Step {
  const row = unwrap(stored)
  switch (stored.kind) {
    case 'remove':
      return { kind: 'remove', table: row.table, id: row.object.id }
    case 'step':
      if (row.table === 'tasks') return { kind: 'step', ...row }
      throw new SwarmError(
        'unimplemented',
        `a step of ${row.table} in a log entry: upgrade this manager first`,
      )
    default:
      return { kind: stored.kind, ...row }
  }
}

/**
 * Converts a `StoreEvent`, which reports a write that has happened, into the `Change` that would
 * perform the same write.
 */
export function changeOf<K extends TableName>(event: StoreEvent<K>): Put<K> | Remove<K> {
  const { kind, table } = event
  return kind === 'remove' ? { kind, table, id: event.id } : { kind, table, object: event.after }
}

function stepOf(change: Change): Task | undefined {
  if (change.kind !== 'update' || change.table !== 'tasks') return undefined
  return change.before && findTaskStep(change.before, change.object)
}

function wrapObject<K extends TableName>(put: Put<K>): StoreChange['object'] {
  return SCHEMA[put.table].wrap({ ...put.object, meta: undefined })
}

function wrapId<K extends TableName>(remove: Remove<K>): StoreChange['object'] {
  const { wrap, empty } = SCHEMA[remove.table]
  return wrap({ ...empty, id: remove.id })
}

export type Row = {
  [K in TableName]: { readonly table: K; readonly object: Tables[K] }
}[TableName]

const TABLES_BY_KIND = new Map(
  TABLE_NAMES.map((table) => [wrapId({ kind: 'remove', table, id: '' })?.kind, table]),
)

function unwrap({ object: body }: StoreChange): Row {
  const table = TABLES_BY_KIND.get(body?.kind)
  if (body && table) return { table, object: Reflect.get(body, body.kind) }
  throw new SwarmError(
    'unimplemented',
    'unknown kind of object in a log entry: upgrade this manager first',
  )
}

/** Returns the last spec of each changed service by its ID. A removed service has none. */
export function listNewSpecs(
  changes: readonly Change[],
): ReadonlyMap<string, ServiceSpec | undefined> {
  const specs = new Map<string, ServiceSpec | undefined>()
  for (const change of changes)
    if (change.table === 'services')
      specs.set(changedId(change), change.kind === 'remove' ? undefined : change.object.spec)
  return specs
}

/** A handler may change an object several times, but a control loop only once. */
export function mergeChanges(changes: readonly Change[]): readonly Change[] {
  const merged = new Map<string, Change>()
  for (const change of changes) {
    const key = `${change.table} ${changedId(change)}`
    const isNew = merged.get(key)?.kind === 'create'
    if (isNew && change.kind === 'remove') merged.delete(key)
    else merged.set(key, isNew && change.kind !== 'remove' ? { ...change, kind: 'create' } : change)
  }
  return [...merged.values()]
}
