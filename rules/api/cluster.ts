/** Declares the operations on the cluster as a whole, such as its usage and its overview. */
import type { Json } from '../../lib/json/json.ts'
import type { Operations } from './operation.ts'
import type * as Rows from './overview.ts'
import type { RouteJson } from './routes.ts'
import {
  about,
  between,
  choice,
  decimal,
  docker,
  flag,
  type Infer,
  integer,
  list,
  mapOf,
  object,
  some,
  text,
  texts,
  unchecked,
} from './schema.ts'

const LOAD = {
  Cpu: about(decimal, 'the number of cores in use'),
  Memory: about(integer, 'the bytes in use, without caches'),
}
const means = list(unchecked<number | null | undefined>({ type: ['number', 'null'] }))

const UsageMark = object({
  Time: about(integer, 'in Unix seconds'),
  Kind: choice('deployment', 'failover', 'outage'),
  Text: text,
})

export type RouteUsage = Infer<typeof RouteUsage>
const RouteUsage = object({
  Service: about(text, 'the id of the service'),
  Route: text,
  Version: choice('stable', 'canary'),
  Requests: about(decimal, 'per second'),
  Errors: about(decimal, 'per second'),
  Latency: about(decimal, 'the mean milliseconds until a response began'),
})

export type ResourcesJson = Infer<typeof ResourcesJson>
const ResourcesJson = object(
  { NanoCPUs: integer, MemoryBytes: integer },
  { GenericResources: list(docker('GenericResource')) },
)

export type ReservationsJson = Infer<typeof ReservationsJson>
const ReservationsJson = object({
  ID: about(text, 'of the node'),
  Name: text,
  Total: ResourcesJson,
  Reserved: ResourcesJson,
  Services: list(
    object({
      ID: text,
      Name: text,
      Tasks: integer,
      Reserved: ResourcesJson,
      Ports: about(texts, 'in mode host, such as tcp/8080'),
    }),
  ),
})

const rows = <T>() =>
  unchecked<Rows.RowChanges<T>>({
    type: 'object',
    description: 'by ID; null for a row that is gone',
  })

export type OverviewLine = Infer<typeof OverviewLine>
const OverviewLine = object({
  IsComplete: about(flag, 'whether the line replaces all earlier ones'),
  Time: about(integer, 'the clock of the manager, in milliseconds'),
  Manager: about(text, 'the ID of the node that answers'),
  Nodes: rows<Rows.NodeRow>(),
  Services: rows<Rows.ServiceRow>(),
  Tasks: rows<Rows.TaskRow>(),
  Networks: rows<Rows.NetworkRow>(),
  Secrets: rows<Rows.FileRow>(),
  Configs: rows<Rows.FileRow>(),
  Volumes: rows<Rows.VolumeRow>(),
  Routes: rows<RouteJson>(),
  Problems: rows<Rows.ProblemRow>(),
  Backups: rows<Rows.BackupRow>(),
})

export const CLUSTER = {
  'GET /overview': {
    id: 'showOverview',
    permission: 'authenticated',
    summary:
      'The objects that the caller may read, for the dashboard. The rows may change between releases.',
    query: some({
      follow: about(flag, 'also send changes'),
      history: about(text, 'a service whose tasks are sent with details, even if they have ended'),
    }),
    lines: OverviewLine,
    refusals: { 503: 'the node is not a manager' },
  },
  'GET /usage': {
    id: 'showUsage',
    permission: 'service:read',
    summary: 'The current CPU and memory usage by id, and the recent requests of routes',
    reply: object({
      Nodes: mapOf(
        object({ ...LOAD, MemoryTotal: integer, DiskFree: integer, DiskTotal: integer }),
      ),
      Services: mapOf(object(LOAD)),
      Routes: list(RouteUsage),
    }),
  },
  'GET /usage/history': {
    id: 'showUsageHistory',
    permission: 'service:read',
    summary: 'Up to 360 means of the past usage of one node or one service. Null means unknown.',
    query: some({
      node: about(text, 'the name or id of a node'),
      service: about(text, 'the name or id of a service'),
      seconds: about(between(1, 2_592_000), 'how far back, up to 30 days; default: an hour'),
    }),
    reply: object(
      {
        Times: about(list(integer), 'the start of each interval, in Unix seconds'),
        Cpu: means,
        Memory: means,
        Marks: about(list(UsageMark), 'oldest first'),
      },
      {
        Requests: about(means, 'per second, on all routes of a service; absent without figures'),
        Errors: about(means, 'the same, for the requests with a status from 500 or no answer'),
      },
    ),
    refusals: { 400: 'a parameter is missing or invalid', 404: 'there is no such node or service' },
  },
  'GET /reservations': {
    id: 'listReservations',
    permission: 'node:read',
    summary: 'What is reserved on each node, by service',
    reply: list(ReservationsJson),
  },
  'GET /metrics': {
    id: 'showMetrics',
    permission: 'cluster:read',
    summary: 'Prometheus metrics for this node',
    content: 'text/plain',
  },
  'POST /reconnect': {
    id: 'reconnect',
    permission: 'admin',
    summary: 'Makes this node look for its managers at new addresses, and lists those that answer',
    body: some({ RemoteAddrs: texts }),
    reply: list(object({ NodeID: text, Addr: text })),
    refusals: {
      400: 'RemoteAddrs is empty or invalid',
      404: 'no manager of this swarm answered',
      503: 'this node is locked or not part of a swarm',
    },
  },
  'POST /networks/rotate-keys': {
    id: 'rotateNetworkKeys',
    permission: 'cluster:update',
    summary: 'Gives all encrypted networks new keys, without losing packets',
    refusals: {
      400: 'nodes are still switching to the last keys',
      404: 'there is no encrypted network',
      503: 'this node is not a manager, or the managers have no leader',
    },
  },
  'GET /openapi.json': {
    id: 'showOpenApi',
    permission: 'authenticated',
    summary: 'The OpenAPI 3.1 document of these operations',
    reply: unchecked<Json>({ type: 'object' }),
  },
} as const satisfies Operations
