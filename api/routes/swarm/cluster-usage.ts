/**
 * Returns the CPU and memory usage of nodes and services: the current figures, and their history
 * of up to 30 days. The current figures include the requests of routes.
 * `api/routes/containers/usage.ts` returns the usage of single containers.
 */
import { refusal } from '../../../lib/errors.ts'
import type { View } from '../../../manager/store/view.ts'
import type { UsageMark } from '../../../proto/gen/usage-history.ts'
import type { RouteUsage } from '../../../rules/api/cluster.ts'
import type { Input } from '../../../rules/api/operations.ts'
import type { Route } from '../../route.ts'
import type { RouteFigures } from '../../route-usage.ts'
import { serve } from '../../serve.ts'
import { type Load, toLoad, type UsageHistory } from '../../usage-history.ts'
import { limitMarks, type Subject } from '../../usage-marks.ts'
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
    const view = await api.backend.read('stale')
    const subject = getSubject(view, query)
    const { history, untilFilled } = api.backend.usage()
    await untilFilled()
    const wallMs = api.wallMs()
    const points = history.read(subject, seconds * 1_000, wallMs)
    const requests = history.read({ kind: 'requests', id: subject.id }, seconds * 1_000, wallMs)
    const hasRequests = requests.some(({ means }) => means !== undefined)
    const marks = listMarks(view, history, subject).filter(
      (mark) => mark.wallMs >= wallMs - seconds * 1_000 && mark.wallMs <= wallMs,
    )
    // Points without a measurement are undefined here, and become `null` in the JSON arrays.
    return {
      Times: points.map((point) => point.wallMs / 1_000),
      Cpu: points.map(({ means }) => means && round(means[0])),
      Memory: points.map(({ means }) => means && Math.round(means[1])),
      Requests: hasRequests ? requests.map(({ means }) => means && round(means[0])) : undefined,
      Errors: hasRequests ? requests.map(({ means }) => means && round(means[1])) : undefined,
      Marks: limitMarks(marks, wallMs).map((mark) => ({
        Time: Math.floor(mark.wallMs / 1_000),
        Kind: mark.kind,
        Text: `${mark.prefix}${describeMark(view, mark)}`,
      })),
    }
  }),
]

/** A node also gets the marks of the services that have tasks on it, if the caller may read them. */
function listMarks(
  view: View,
  history: UsageHistory,
  subject: Subject,
): readonly (UsageMark & { readonly prefix: string })[] {
  const tasks = subject.kind === 'node' ? [...view.tasks.by('node', subject.id)] : []
  const ofServices = [...new Set(tasks.map(({ serviceId }) => serviceId))].flatMap((id) => {
    const name = view.services.get(id)?.spec?.annotations?.name
    const marks = name === undefined ? [] : history.listMarks({ kind: 'service', id })
    return marks
      .filter(({ kind }) => kind !== 'outage')
      .map((mark) => ({ ...mark, prefix: `${name}: ` }))
  })
  return [...history.listMarks(subject).map((mark) => ({ ...mark, prefix: '' })), ...ofServices]
}

/** Names only the nodes and volumes that are in the caller's view. */
function describeMark(view: View, { kind, text, nodeId, volumeId }: UsageMark): string {
  if (kind === 'deployment') return text
  const hostname = view.nodes.get(nodeId)?.description?.hostname
  if (kind === 'outage') return `${hostname ? `node ${hostname}` : 'a node'} went down`
  const name = view.volumes.get(volumeId)?.name
  return `${name ? `volume ${name}` : 'a volume'} failed over to ${hostname || 'another node'}`
}

function round(amount: number): number {
  return Math.round(amount * 1_000) / 1_000
}

function requestsToJson({ serviceId, route, version, recent }: RouteFigures): RouteUsage {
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
  return { Cpu: round(cpu), Memory: Math.round(memoryBytes) }
}

function getSubject(view: View, { node, service }: Input<'GET /usage/history'>): Subject {
  if (node && !service) return { kind: 'node', id: findNode(view, node).id }
  if (service && !node) return { kind: 'service', id: findService(view, service).id }
  throw refusal('specify either the node parameter or the service parameter')
}
