/**
 * Returns the CPU and memory usage of nodes and services: the current figures, and their history
 * of up to 24 hours. The current figures include the requests of routes.
 * `api/routes/containers/usage.ts` returns the usage of single containers.
 */
import { refusal } from '../../../lib/errors.ts'
import type { View } from '../../../manager/store/view.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, json, type Route } from '../../route.ts'
import { RECENT_MS, type RouteFigures } from '../../route-usage.ts'
import type { JsonObject } from '../../shape/shape.ts'
import { HISTORY_MS, type Load, type Subject, toLoad } from '../../usage-history.ts'
import { findNode } from './nodes.ts'
import { findService } from './services.ts'

const SECONDS_DEFAULT = 3_600
const SECONDS_MAX = HISTORY_MS / 1_000

const LOAD_PROPERTIES = {
  Cpu: { type: 'number', description: 'the number of cores in use' },
  Memory: { type: 'integer', description: 'the bytes in use, without caches' },
}
const bytes = { type: 'integer' }
const byId = (properties: JsonObject): JsonObject => ({
  type: 'object',
  additionalProperties: { type: 'object', required: Object.keys(properties), properties },
})
const REQUESTS_PROPERTIES = {
  Service: { type: 'string', description: 'the id of the service' },
  Route: { type: 'string' },
  Version: { enum: ['stable', 'canary'] },
  Requests: { type: 'number', description: 'per second' },
  Errors: { type: 'number', description: 'per second' },
  Latency: { type: 'number', description: 'the mean milliseconds until a response began' },
}
const USAGE_SCHEMA: JsonObject = {
  type: 'object',
  required: ['Nodes', 'Services', 'Routes'],
  properties: {
    Nodes: byId({ ...LOAD_PROPERTIES, MemoryTotal: bytes, DiskFree: bytes, DiskTotal: bytes }),
    Services: byId(LOAD_PROPERTIES),
    Routes: {
      type: 'array',
      description: `the routes and versions that had requests in the last ${RECENT_MS / 1_000} s`,
      items: {
        type: 'object',
        required: Object.keys(REQUESTS_PROPERTIES),
        properties: REQUESTS_PROPERTIES,
      },
    },
  },
}
const values = { type: 'array', items: { type: ['number', 'null'] } }
const HISTORY_SCHEMA: JsonObject = {
  type: 'object',
  required: ['Times', 'Cpu', 'Memory'],
  properties: {
    Times: { type: 'array', items: { type: 'integer' }, description: 'Unix times in seconds' },
    Cpu: { ...values, description: 'the mean number of cores in use, or null if unknown' },
    Memory: { ...values, description: 'the mean number of bytes in use, or null if unknown' },
  },
}

export const clusterUsageRoutes: readonly Route[] = [
  {
    method: 'GET',
    path: '/tsswarm/v1/usage',
    permission: 'service:read',
    answer: showUsage,
    operation: {
      id: 'showUsage',
      summary: 'Returns the current CPU and memory usage, and the requests of routes',
      success: {
        status: 200,
        description: 'the usage by id',
        contentType: 'application/json',
        schema: USAGE_SCHEMA,
      },
    },
  },
  {
    method: 'GET',
    path: '/tsswarm/v1/usage/history',
    permission: 'service:read',
    answer: showHistory,
    operation: {
      id: 'showUsageHistory',
      summary: 'Returns the past CPU and memory usage of one node or one service',
      query: {
        node: { description: 'the name or id of a node', schema: { type: 'string' } },
        service: { description: 'the name or id of a service', schema: { type: 'string' } },
        seconds: {
          description: `how far the history goes back; default: ${SECONDS_DEFAULT}`,
          schema: { type: 'integer', minimum: 1, maximum: SECONDS_MAX },
        },
      },
      success: {
        status: 200,
        description: 'up to 360 points',
        contentType: 'application/json',
        schema: HISTORY_SCHEMA,
      },
      refusals: {
        400: 'a parameter is missing or invalid',
        404: 'the node or service does not exist',
      },
    },
  },
]

async function showUsage(api: Api): Promise<Answer> {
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
    .filter(({ serviceId, recent }) => recent.requestsPerSecond > 0 && view.services.get(serviceId))
  return json({
    Nodes: Object.fromEntries(nodes),
    Services: Object.fromEntries(services),
    Routes: routes.map(requestsToJson),
  })
}

function requestsToJson({ serviceId, route, version, recent }: RouteFigures): JsonObject {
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

async function showHistory(api: Api, { query }: ApiRequest): Promise<Answer> {
  const subject = getSubject(await api.backend.read('stale'), query)
  const { history, nowMs } = api.backend.usage()
  const points = history.read(subject, getSeconds(query) * 1_000, nowMs)
  const wallMs = api.wallMs()
  const loads = points.map(({ load }) => load && loadToJson(load))
  // Points without a measurement are undefined here, and become `null` in the JSON arrays.
  return json({
    Times: points.map(({ ageMs }) => Math.round((wallMs - ageMs) / 1_000)),
    Cpu: loads.map((load) => load?.Cpu),
    Memory: loads.map((load) => load?.Memory),
  })
}

function loadToJson({ cpu, memoryBytes }: Load): { readonly Cpu: number; readonly Memory: number } {
  return { Cpu: Math.round(cpu * 1_000) / 1_000, Memory: Math.round(memoryBytes) }
}

function getSubject(view: View, query: URLSearchParams): Subject {
  const [node, service] = [query.get('node'), query.get('service')]
  if (node && !service) return { kind: 'node', id: findNode(view, node).id }
  if (service && !node) return { kind: 'service', id: findService(view, service).id }
  throw refusal('specify either the node parameter or the service parameter')
}

function getSeconds(query: URLSearchParams): number {
  const text = query.get('seconds') ?? String(SECONDS_DEFAULT)
  const seconds = /^\d{1,6}$/.test(text) ? Number(text) : 0
  if (seconds >= 1 && seconds <= SECONDS_MAX) return seconds
  throw refusal(`invalid seconds "${text}", use a number from 1 to ${SECONDS_MAX}`)
}
