/**
 * Packs changes into log entries. An entry holds at most 2,000 changes and 1 MiB. All changes to
 * one slot (a task's position in its service) must become visible atomically, so they are never
 * split across entries.
 */
import { SwarmError } from '../../lib/errors.ts'
import {
  decodeStoreEntry,
  emptyStoreEntry,
  encodeStoreChange,
  encodeStoreEntry,
  type StoreEntry,
} from '../../proto/gen/store.ts'
import { type Change, changedId, toStoreChange } from './change.ts'
import { slotKey } from './schema.ts'
import type { View } from './view.ts'

export const ENTRY_BYTES_MAX = 1_048_576
export const ENTRY_CHANGES_MAX = 2_000

/**
 * The maximum size of all changes in a log entry. It leaves 64 bytes for the entry's other fields.
 */
export const CHANGES_BYTES_MAX: number = ENTRY_BYTES_MAX - 64
/** The maximum framing overhead per change in an entry, in bytes. */
const CHANGE_FRAME_BYTES = 5

/** The times in an entry, in milliseconds: the cluster time, and the leader's wall-clock time. */
export type Stamp = { readonly timeMs: number; readonly wallMs: number }

/**
 * Creates a log entry. The caller must ensure that the changes are within the limits for one entry.
 */
export function newEntry(changes: readonly Change[], stamp: Stamp): StoreEntry {
  return {
    ...emptyStoreEntry,
    timeMs: stamp.timeMs,
    wallMs: stamp.wallMs,
    changes: changes.map(toStoreChange),
  }
}

/**
 * Creates and encodes a log entry. The caller must ensure that the changes are within the limits
 * for one entry.
 */
export function encodeEntry(changes: readonly Change[], stamp: Stamp): Uint8Array {
  return encodeStoreEntry(newEntry(changes, stamp))
}

/**
 * Decodes a log entry. Throws SwarmError 'invalid-argument' if the bytes are corrupt, or
 * 'unimplemented' if a newer version of tsswarm wrote them.
 */
export function decodeEntry(bytes: Uint8Array): StoreEntry {
  return decodeStoreEntry(bytes)
}

/**
 * Splits changes into groups that must each be applied atomically. A group covers one object, or
 * all tasks in one replica slot of a service. The groups are ordered by their first change, but the
 * cluster comes last, because its version says that a migration is complete. Removed tasks are
 * looked up in `before`, the previous state.
 */
export function groupChanges(
  changes: readonly Change[],
  before: View,
): readonly (readonly Change[])[] {
  const groups = new Map<string, Change[]>()
  for (const change of changes) {
    const key = groupKey(change, before)
    groups.getOrInsert(key, []).push(change)
  }
  const rankOf = ([first]: readonly Change[]): number => Number(first?.table === 'clusters')
  return [...groups.values()].sort((a, b) => rankOf(a) - rankOf(b))
}

/**
 * Packs groups of changes into as few log entries as possible. The order of the groups does not
 * change. Throws SwarmError 'resource-exhausted' if a single group is too large for an entry.
 */
export function splitChanges(
  groups: readonly (readonly Change[])[],
): readonly (readonly Change[])[] {
  const entries: Change[][] = []
  let entry: Change[] = []
  let entryBytes = 0
  for (const group of groups) {
    const bytes = sizeOf(group)
    if (group.length > ENTRY_CHANGES_MAX || bytes > CHANGES_BYTES_MAX)
      throw newTooLargeError(group, bytes)
    if (entry.length + group.length > ENTRY_CHANGES_MAX || entryBytes + bytes > CHANGES_BYTES_MAX) {
      entries.push(entry)
      entry = []
      entryBytes = 0
    }
    entry.push(...group)
    entryBytes += bytes
  }
  if (entry.length > 0) entries.push(entry)
  return entries
}

function groupKey(change: Change, before: View): string {
  const id = changedId(change)
  if (change.table !== 'tasks') return `${change.table}/${id}`
  const task = change.kind === 'remove' ? before.tasks.get(id) : change.object
  return `slot/${(task === undefined ? undefined : slotKey(task)) ?? id}`
}

/** Returns the number of bytes that the changes take in a log entry. */
export function sizeOf(changes: readonly Change[]): number {
  let bytes = 0
  for (const change of changes)
    bytes += encodeStoreChange(toStoreChange(change)).length + CHANGE_FRAME_BYTES
  return bytes
}

function newTooLargeError(group: readonly Change[], bytes: number): SwarmError {
  const first = group[0]
  const what = first === undefined ? '' : ` from ${first.table}/${changedId(first)} on`
  return new SwarmError(
    'resource-exhausted',
    `${group.length} changes of ${bytes} bytes${what} do not fit in one log entry: change fewer objects at once`,
    { facts: { changes: group.length, bytes } },
  )
}
