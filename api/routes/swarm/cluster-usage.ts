/**
 * Returns the CPU and memory usage of nodes and services: the current figures, and their history
 * of up to 24 hours. The current figures include the requests of routes.
 * `api/routes/containers/usage.ts` returns the usage of single containers.
 */
import { refusal } from '../../../lib/errors.ts'
import type { View } from '../../../manager/store/view.ts'
import type { RouteUsage } from '../../../rules/api/cluster.ts'
import type { Input } from '../../../rules/api/operations.ts'
import type { Route } from '../../route.ts'
import type { RouteFigures } from '../../route-usage.ts'
import { serve } from '../../serve.ts'
import { type Load, type Subject, toLoad } from '../../usage-history.ts'
import { findNode } from './nodes.ts'
import { findService } from './services.ts'

const SECONDS_DEFAULT = 3_600

export const clusterUsageRoutes: readonly Route[] = [
  serve('GET /usage', async (api) => {
    // The usage figures come from this manager's memory, not from the Raft log. The cluster state is
    // only used to look up objects, so a stale copy is enough. This manager can therefore answer even
    // without a leader.
    const view = await api.backend.read('stale')
    const { history, nowMs } = api.backend.usage()
    const visible = [...history.listNodes(nowMs)].filter(([id]) => view.nodes.get(id) !== undefined)
    const nodes = visible.map(([id, usage]) => [
      id,
      {
        ...loadToJson(toLoad(usage)),
        MemoryTotal: usage.memoryTotalBytes,
        DiskFree: usage.diskFreeBytes,
        DiskTotal: usage.diskTotalBytes,
      },
    ])
    const services = [...history.listServices(view, nowMs)].map(([id, load]) => [
      id,
      loadToJson(load),
    ])
    const routes = api.backend
      .routeUsage()
      .filter(
        ({ serviceId, recent }) => recent.requestsPerSecond > 0 && view.services.get(serviceId),
      )
    return {
      Nodes: Object.fromEntries(nodes),
      Services: Object.fromEntries(services),
      Routes: routes.map(requestsToJson),
    }
  }),
  serve('GET /usage/history', async (api, _ask, { seconds = SECONDS_DEFAULT, ...query }) => {
    const subject = getSubject(await api.backend.read('stale'), query)
    const { history, nowMs } = api.backend.usage()
    const points = history.read(subject, seconds * 1_000, nowMs)
    const wallMs = api.wallMs()
    const loads = points.map(({ load }) => load && loadToJson(load))
    // Points without a measurement are undefined here, and become `null` in the JSON arrays.
    return {
      Times: points.map(({ ageMs }) => Math.round((wallMs - ageMs) / 1_000)),
      Cpu: loads.map((load) => load?.Cpu),
      Memory: loads.map((load) => load?.Memory),
    }
  }),
]

function requestsToJson({ serviceId, route, version, recent }: RouteFigures): RouteUsage {
  const round = (amount: number): number => Math.round(amount * 1_000) / 1_000
  return {
    Service: serviceId,
    Route: route,
    Version: version,
    Requests: round(recent.requestsPerSecond),
    Errors: round(recent.errorsPerSecond),
    Latency: round(recent.latencyMs ?? 0),
  }
}

function loadToJson({ cpu, memoryBytes }: Load): { readonly Cpu: number; readonly Memory: number } {
  return { Cpu: Math.round(cpu * 1_000) / 1_000, Memory: Math.round(memoryBytes) }
}

function getSubject(view: View, { node, service }: Input<'GET /usage/history'>): Subject {
  if (node && !service) return { kind: 'node', id: findNode(view, node).id }
  if (service && !node) return { kind: 'service', id: findService(view, service).id }
  throw refusal('specify either the node parameter or the service parameter')
}
