/**
 * RouteBook holds what every router serves: the routes, the certificates that they use, and the
 * settings (docs/contributing/routes.md). All of a manager's sessions share it. A session remembers
 * the table that it sent last, and asks for the difference. The routes come from the table of claims,
 * and the certificates follow from them.
 */

import { isEqual } from '../../lib/equal.ts'
import {
  emptyRouterChange,
  type HostCertificate,
  type RoutedService,
  type RouterCertificate,
  type RouterChange,
  type RouterSettings,
  writeRoutedService,
  writeRouterCertificate,
  writeRouterSettings,
} from '../../proto/gen/routes.ts'
import { HTTP_PORT, HTTPS_PORT } from '../../rules/routes/route.ts'
import { isRouted } from '../../rules/routes/service-routes.ts'
import { CLAIMS } from '../model/claims/table.ts'
import { findApiService } from '../model/routes/api-host.ts'
import { getCanaryPercent } from '../model/routes/canary.ts'
import { listServedHosts, newCertificateFinder } from '../model/routes/certificates.ts'
import { findFloating } from '../model/routes/floating.ts'
import { toServedRoute } from '../model/routes/logins.ts'
import {
  findRouting,
  getRoutingSpec,
  isRouter,
  listRoutedServices,
} from '../model/routes/routes.ts'
import { getCopies } from '../model/stack-settings/copy-marks.ts'
import { isUnderWay } from '../model/update-status.ts'
import { type Change, changedId } from '../store/change.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { hashEntry, newEntrySum, TableVersions } from './table-digests.ts'

/** An immutable table. An entry that has not changed keeps its identity in the next one. */
export type RouterTable = {
  readonly settings: RouterSettings
  readonly services: ReadonlyMap<string, RoutedService>
  readonly certificates: ReadonlyMap<string, RouterCertificate>
}

/** Stands for the table of a node that has none. */
const NOTHING = {}

export class RouteBook {
  /** Undefined while the swarm has no routes. */
  #table: RouterTable | undefined
  /** The same table for the routers that are drained. */
  #leaving: RouterTable | undefined
  /** The differences to `#table`. Most sessions ask for the same one. */
  #differences = new WeakMap<object, RouterChange>()
  readonly #versions = new TableVersions(newTableDigest())

  constructor(view: View) {
    this.reset(view)
  }

  reset(view: View): void {
    // If no service or certificate is to blame for a fault, the routers keep the last table.
    isolate('routings', findRouting(view)?.id ?? '', () => {
      const table = buildTable(view, this.#table)
      if (table === this.#table) return
      this.#differences = new WeakMap()
      this.#table = table
      this.#leaving = table && { ...table, settings: { ...table.settings, isLeaving: true } }
      if (table !== undefined) this.#versions.add(table)
    })
  }

  /** Returns whether the changes may alter what some node routes. */
  apply(view: View, changes: readonly Change[]): boolean {
    const floating = this.#table?.settings.floating
    const hasOtherRouters =
      floating !== undefined &&
      changes.some(({ table }) => table === 'nodes') &&
      !isEqual(floating, findFloating(view))
    const isAffected = hasOtherRouters || changes.some((change) => mayChangeLogins(view, change))
    if (!isAffected && !changes.some((change) => this.#isAffectedBy(change))) return false
    const before = this.#table
    this.reset(view)
    return this.#table !== before || changes.some(({ table }) => table === 'routings')
  }

  /** Returns what this node should route, or undefined for nothing. */
  find(view: View, nodeId: string): RouterTable | undefined {
    const node = this.#table && view.nodes.get(nodeId)
    if (node === undefined || !isRouter(getRoutingSpec(view), node)) return undefined
    return node.spec?.availability === 'drain' ? this.#leaving : this.#table
  }

  get hasRoutes(): boolean {
    return this.#table !== undefined
  }

  /** Returns the recent table that has this digest. */
  findVersion(digest: string | undefined): RouterTable | undefined {
    return this.#versions.find(digest)
  }

  /** Returns the message for a node that has `sent`. `wanted` must be the result of `find`. */
  diff(sent: RouterTable | undefined, wanted: RouterTable | undefined): RouterChange {
    if (wanted === undefined) return { ...emptyRouterChange, full: true }
    const digest = this.#versions.digestOf(wanted)
    if (wanted !== this.#table) return diffTables(sent, wanted, digest)
    return this.#differences.getOrInsertComputed(sent ?? NOTHING, () =>
      diffTables(sent, wanted, digest),
    )
  }

  #isAffectedBy(change: Change): boolean {
    if (change.table !== 'services')
      return change.table === 'routings' || change.table === 'certificates'
    return (
      this.#table?.services.has(changedId(change)) === true ||
      (change.kind !== 'remove' && isRouted(change.object.spec?.annotations?.labels))
    )
  }
}

/** A service gets or loses a login with the expiry of its stack, and with the copies that it reaches. */
function mayChangeLogins(view: View, change: Change): boolean {
  if (change.table === 'volumes')
    return change.kind === 'remove' || change.object.previewCopy !== undefined
  if (change.table === 'services') return !getCopies(view).isEmpty
  return change.table === 'stackSettings'
}

function buildTable(view: View, before: RouterTable | undefined): RouterTable | undefined {
  const spec = getRoutingSpec(view)
  const routed = [...listRoutedServices(view)]
    .flatMap(
      (service) =>
        isolate('services', service.id, () => ({
          id: service.id,
          name: service.spec?.annotations?.name ?? '',
          routes: CLAIMS.routes(view, [service])
            .map(({ route }) => toServedRoute(view, service, route))
            .filter(({ host }) => host !== spec.apiHost),
          canaryPercent: getCanaryPercent(service),
          isUpdating: isUnderWay(service.updateStatus) && service.canary === undefined,
        })) ?? [],
    )
    .filter(({ routes }) => routes.length > 0)
  const api = findApiService(view)
  if (routed.length === 0 && api === undefined) return undefined
  const { httpPort, httpsPort, trustedProxies, proxyProtocol, accessLog } = spec
  const settings = {
    httpPort: httpPort || HTTP_PORT,
    httpsPort: httpsPort || HTTPS_PORT,
    trustedProxies,
    proxyProtocol,
    accessLog,
    clientHeader: spec.clientHeader,
    maxHeaderBytes: spec.maxHeaderBytes,
    isLeaving: false,
    floating: findFloating(view),
    thumbprint: findRouting(view)?.account?.thumbprint ?? '',
  }
  const services = keepEqual(before?.services, api ? [...routed, api] : routed)
  const certificates = keepEqual(before?.certificates, listCertificates(view, routed))
  const isSame = services === before?.services && certificates === before.certificates
  return isSame && isEqual(settings, before.settings)
    ? before
    : { settings, services, certificates }
}

/** Returns the issued certificates that routes use. No other key leaves the managers. */
function listCertificates(
  view: View,
  routed: readonly RoutedService[],
): readonly RouterCertificate[] {
  const routes = routed.flatMap((each) => each.routes)
  const usable = [...view.certificates.list()].flatMap(
    (each) => isolate('certificates', each.id, () => toUsable(each)) ?? [],
  )
  // The managers end TLS for the API themselves.
  const { apiHost } = getRoutingSpec(view)
  const hosts = [...listServedHosts(view, routes, usable)].filter((host) => host !== apiHost)
  const used = Map.groupBy(hosts, newCertificateFinder(view, usable))
  const isOnDemand = routes.some(({ approvalPath }) => approvalPath !== '')
  return [...used].flatMap(([certificate, hosts]) => {
    if (certificate?.issued === undefined) return []
    const { chainPem, keyPem, renewMs } = certificate.issued
    return { id: certificate.id, hosts, chainPem, keyPem, renewMs: isOnDemand ? renewMs : 0 }
  })
}

/** Reads all parts of the certificate that the table needs, so that a fault in them shows here. */
function toUsable(certificate: HostCertificate): HostCertificate {
  const { issued } = certificate
  return { ...certificate, issued: issued && { ...issued, hosts: [...issued.hosts] } }
}

function keepEqual<T extends { readonly id: string }>(
  before: ReadonlyMap<string, T> | undefined,
  entries: readonly T[],
): ReadonlyMap<string, T> {
  const kept = entries.map((entry) => {
    const known = before?.get(entry.id)
    return known !== undefined && isEqual(known, entry) ? known : entry
  })
  const isSame = before?.size === kept.length && kept.every((each) => before.get(each.id) === each)
  return isSame ? before : new Map(kept.map((entry) => [entry.id, entry]))
}

function newTableDigest(): (table: RouterTable) => string {
  const sumServices = newEntrySum(writeRoutedService)
  const sumCertificates = newEntrySum(writeRouterCertificate)
  return ({ settings, services, certificates }) =>
    [
      hashEntry(settings, writeRouterSettings),
      sumServices(services.values()),
      sumCertificates(certificates.values()),
    ].join(' ')
}

function diffTables(
  sent: RouterTable | undefined,
  { settings, services, certificates }: RouterTable,
  digest: string,
): RouterChange {
  return {
    digest,
    full: sent === undefined,
    settings,
    services: [...services.values()].filter((each) => sent?.services.get(each.id) !== each),
    certificates: [...certificates.values()].filter(
      (each) => sent?.certificates.get(each.id) !== each,
    ),
    removedIds: [...(sent?.services.keys() ?? []), ...(sent?.certificates.keys() ?? [])].filter(
      (id) => !services.has(id) && !certificates.has(id),
    ),
  }
}
