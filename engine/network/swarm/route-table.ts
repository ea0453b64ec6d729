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
import { changeMap } from './table-changes.ts'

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
    services: changeMap(before?.services, change.services, change.removedIds),
    certificates: changeMap(before?.certificates, change.certificates, change.removedIds),
  }
}
