/**
 * RouteTable holds what a router serves: the routes of all services, and their certificates
 * (docs/contributing/routes.md). The tasks behind the routes are in the ingress network's table.
 * A table is immutable, and an entry that has not changed keeps its identity in the next table.
 */
import type {
  RoutedService,
  RouterCertificate,
  RouterChange,
  RouterSettings,
} from '../../../proto/gen/routes.ts'

export type RouteTable = {
  readonly settings: RouterSettings
  readonly services: ReadonlyMap<string, RoutedService>
  readonly certificates: ReadonlyMap<string, RouterCertificate>
}

/** Returns the table after a manager's change, or undefined if the node routes nothing. */
export function changeRouteTable(
  table: RouteTable | undefined,
  change: RouterChange,
): RouteTable | undefined {
  const before = change.full ? undefined : table
  const settings = change.settings ?? before?.settings
  if (settings === undefined) return undefined
  return {
    settings,
    services: changeEntries(before?.services, change.services, change.removedIds),
    certificates: changeEntries(before?.certificates, change.certificates, change.removedIds),
  }
}

function changeEntries<T extends { readonly id: string }>(
  before: ReadonlyMap<string, T> | undefined,
  changed: readonly T[],
  removedIds: readonly string[],
): ReadonlyMap<string, T> {
  if (before !== undefined && changed.length + removedIds.length === 0) return before
  const entries = new Map(before)
  for (const id of removedIds) entries.delete(id)
  for (const entry of changed) entries.set(entry.id, entry)
  return entries
}
