/**
 * Applies the managers' changes to a network table, which lists a network's tasks and services. The
 * result is a new table.
 */
import type { NetworkChange } from '../../../proto/gen/dispatcher.ts'
import { emptyNetwork } from '../../../proto/gen/objects.ts'
import type { NetworkTable } from './network-table.ts'

/**
 * Returns the network's table after the change. `known` is the table before the change, or
 * undefined if there was none.
 */
export function changeTable(known: NetworkTable | undefined, change: NetworkChange): NetworkTable {
  const before = change.full ? undefined : known
  return {
    network: change.network ?? known?.network ?? emptyNetwork,
    endpoints: changeMap(before?.endpoints, change.endpoints, change.removedIds),
    services: changeMap(before?.services, change.services, change.removedIds),
  }
}

/** Returns the entries after a change. If nothing changes, it returns the same map. */
export function changeMap<T extends { readonly id: string }>(
  known: ReadonlyMap<string, T> | undefined,
  updates: readonly T[],
  removedIds: readonly string[],
): ReadonlyMap<string, T> {
  const removed = removedIds.filter((id) => known?.has(id))
  if (known !== undefined && updates.length + removed.length === 0) return known
  const map = new Map(known)
  for (const id of removed) map.delete(id)
  for (const each of updates) map.set(each.id, each)
  return map
}
