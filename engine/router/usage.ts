/**
 * Turns the counters of HAProxy's workers into the requests and errors of each route and task. Each
 * worker counts from zero, so the counters are compared per worker.
 *
 * A server counts a request when its response begins, or when the last attempt has failed. A retry
 * that succeeds is therefore no error. A backend counts a request when it ends. What the backend has
 * counted and its servers have not, the router has answered itself.
 */
import type { RouteCount } from '../../proto/gen/routes.ts'
import type { PlannedRoute } from './route-plan.ts'

/** Asks for the counters of all backends and servers. */
export const STAT_COMMAND = 'show stat -1 6 -1'
const BACKEND = 'BACKEND'

type Count = Pick<RouteCount, 'requests' | 'errors' | 'latencyMs'>
/** The counts by backend and then by task. The router's own answers have the task ID ''. */
export type Counters = ReadonlyMap<string, ReadonlyMap<string, Count>>

/** Reads the answer to `STAT_COMMAND`. Returns undefined if the worker has not answered. */
export function findCounters(answer: string): Counters | undefined {
  const [head = '', ...lines] = answer.split('\n')
  if (!head.startsWith('# pxname')) return undefined
  const columns = new Map(head.split(',').map((name, at) => [name, at]))
  const counters = new Map<string, Map<string, Count>>()
  for (const line of lines) {
    const fields = line.split(',')
    const [backend = '', server = ''] = fields
    const sum = (...names: readonly string[]): number =>
      names.reduce((total, name) => total + Number(fields[columns.get(name) ?? -1] ?? 0), 0)
    if (fields.length < columns.size || sum('stot') === 0) continue
    const tasks = counters.get(backend) ?? new Map<string, Count>()
    counters.set(backend, tasks)
    const isHttp = fields[columns.get('mode') ?? -1] === 'http'
    const count = { ...(isHttp ? countHttp : countTcp)(server, sum), latencyMs: sum('rtime') }
    if (server === BACKEND) tasks.set('', withoutServers(count, [...tasks.values()]))
    else tasks.set(server, count)
  }
  return counters
}

/**
 * Returns what a worker has counted since `before`, and the counters for the next comparison. Those
 * never fall, although the router's own count is too low while responses are under way.
 */
export function compareCounters(
  before: Counters,
  now: Counters,
  routes: ReadonlyMap<string, PlannedRoute>,
): { readonly counts: readonly RouteCount[]; readonly next: Counters } {
  const counts: RouteCount[] = []
  const next = new Map(before)
  for (const [backend, tasks] of now) {
    const highest = new Map<string, Count>()
    next.set(backend, highest)
    for (const [taskId, { latencyMs, ...count }] of tasks) {
      const last = before.get(backend)?.get(taskId) ?? { requests: 0, errors: 0 }
      const requests = Math.max(0, count.requests - last.requests)
      const errors = Math.min(requests, Math.max(0, count.errors - last.errors))
      highest.set(taskId, {
        requests: last.requests + requests,
        errors: last.errors + errors,
        latencyMs,
      })
      const { serviceId, key } = routes.get(backend) ?? {}
      if (requests > 0 && serviceId !== undefined && key !== undefined)
        counts.push({ serviceId, route: key, taskId, requests, errors, latencyMs })
    }
  }
  return { counts, next }
}

/** Adds up the counts that have the same route and task. */
export function mergeCounts(counts: readonly RouteCount[]): readonly RouteCount[] {
  const merged = new Map<string, RouteCount>()
  for (const count of counts) {
    const key = `${count.serviceId} ${count.route} ${count.taskId}`
    const other = merged.get(key) ?? { requests: 0, errors: 0, latencyMs: 0 }
    const requests = other.requests + count.requests
    const totalMs = other.latencyMs * other.requests + count.latencyMs * count.requests
    const errors = other.errors + count.errors
    merged.set(key, { ...count, requests, errors, latencyMs: Math.round(totalMs / requests) })
  }
  return [...merged.values()]
}

type Sum = (...names: readonly string[]) => number

function countHttp(server: string, sum: Sum): Omit<Count, 'latencyMs'> {
  const answers = sum('hrsp_2xx', 'hrsp_3xx', 'hrsp_4xx', 'hrsp_5xx')
  // A server's 1xx may precede another status. The backend's is a WebSocket.
  if (server === BACKEND) return { requests: answers + sum('hrsp_1xx'), errors: sum('hrsp_5xx') }
  // `eresp` includes the responses that broke off, which have been counted by their status.
  const unanswered = sum('econ') + Math.max(0, sum('eresp') - sum('srv_abrt'))
  return { requests: answers + unanswered, errors: sum('hrsp_5xx') + unanswered }
}

function countTcp(server: string, sum: Sum): Omit<Count, 'latencyMs'> {
  const retries = server === BACKEND ? 0 : sum('wretr', 'wredis')
  return { requests: sum('stot') - retries, errors: sum('econ') }
}

function withoutServers(backend: Count, servers: readonly Count[]): Count {
  return {
    requests: servers.reduce((rest, { requests }) => rest - requests, backend.requests),
    errors: servers.reduce((rest, { errors }) => rest - errors, backend.errors),
    latencyMs: 0,
  }
}
