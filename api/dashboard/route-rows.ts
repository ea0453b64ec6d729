/**
 * Computes the dashboard's rows of routes for one client. A row depends on its service with its tasks,
 * on the certificates and settings, and on the time. Only the last three affect all rows.
 */
import { MINUTE_MS } from '../../lib/clock.ts'
import { findRouting, listRoutedServices } from '../../manager/model/routes/routes.ts'
import { listRouteStatuses } from '../../manager/model/routes/status.ts'
import type { View } from '../../manager/store/view.ts'
import type { RouteJson } from '../../rules/api/routes.ts'
import { routeToJson } from '../shape/routes.ts'

/** The time alone changes a row only when a certificate comes close to its end. */
const REFRESH_MS = MINUTE_MS

export class RouteRows {
  readonly #rows = new Map<string, RouteJson>()
  readonly #idsByService = new Map<string, readonly string[]>()
  #versions: string | undefined
  #refreshedMs = 0

  find(id: string): RouteJson | undefined {
    return this.#rows.get(id)
  }

  /** Computes the rows of the `changed` services again, and returns the IDs of all rows that may differ. */
  update(view: View, changed: ReadonlySet<string>, wallMs: number): readonly string[] {
    const versions = sumVersions(view)
    const isWhole =
      versions !== this.#versions || Math.abs(wallMs - this.#refreshedMs) >= REFRESH_MS
    if (isWhole) [this.#versions, this.#refreshedMs] = [versions, wallMs]
    else if (changed.size === 0) return []
    const serviceIds = isWhole ? [...this.#idsByService.keys()] : [...changed]
    const ids = serviceIds.flatMap((id) => this.#idsByService.get(id) ?? [])
    for (const id of ids) this.#rows.delete(id)
    for (const id of serviceIds) this.#idsByService.delete(id)
    const services = isWhole
      ? listRoutedServices(view)
      : serviceIds.flatMap((id) => view.services.get(id) ?? [])
    for (const row of listRouteStatuses(view, wallMs, services).map(routeToJson)) {
      const id = `${row.ServiceID} ${row.Name}`
      this.#rows.set(id, row)
      this.#idsByService.set(row.ServiceID, [...(this.#idsByService.get(row.ServiceID) ?? []), id])
      ids.push(id)
    }
    return ids
  }
}

/** Only an administrator's watch reports changes of certificates and settings, so this text shows them. */
function sumVersions(view: View): string {
  let [count, sum] = [0, 0]
  for (const { meta } of view.certificates.list())
    [count, sum] = [count + 1, sum + (meta?.version ?? 0)]
  return `${findRouting(view)?.meta?.version} ${count} ${sum}`
}
