/**
 * Turns the counters of HAProxy's workers into the requests and errors of each route and task. Each
 * worker counts from zero, so the counters are compared per worker.
 *
 * A server counts a response when it begins, and a connection when its last attempt has failed. It
 * also counts each broken connection, even if a retry then succeeds. A backend counts each request
 * once, when it ends. Only the backend therefore shows how many broken connections cost a request.
 * The router itself has answered any other request that the backend counts and no server does.
 */
import type { RouteCount } from '../../proto/gen/routes.ts'
import type { PlannedRoute } from './route-plan.ts'

/** The name of a backend's own row. */
export const BACKEND = 'BACKEND'

type Count = {
  readonly requests: number
  readonly errors: number
  /** A server's broken connections, or a backend's requests that ended without a status. */
  readonly broken: number
  readonly latencyMs: number
}
type TaskCount = Omit<RouteCount, 'serviceId' | 'route'>
/** The counts of a backend's servers by task ID, and its own as `BACKEND`. */
export type Rows = ReadonlyMap<string, Count>
/** By the name of the backend. */
export type Counters = ReadonlyMap<string, Rows>

const ZERO: Count = { requests: 0, errors: 0, broken: 0, latencyMs: 0 }

/** Reads the rows of backends and their servers. Returns undefined if the worker has not answered. */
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
    const isHttp = fields[columns.get('mode') ?? -1] === 'http'
    const count = { ...(isHttp ? countHttp : countTcp)(server, sum), latencyMs: sum('rtime') }
    counters.set(backend, (counters.get(backend) ?? new Map<string, Count>()).set(server, count))
  }
  return counters
}

/** Returns what a worker has counted since `before`, and the counters for the next comparison. */
export function compareCounters(
  before: Counters,
  now: Counters,
  routes: ReadonlyMap<string, PlannedRoute>,
): { readonly counts: readonly RouteCount[]; readonly next: Counters } {
  const counts: RouteCount[] = []
  if (now.size === 0) return { counts, next: before }
  const next = new Map(before)
  for (const [backend, rows] of now) {
    // An answer that was cut off may lack the backend's row, which comes last.
    if (!rows.has(BACKEND)) continue
    const compared = compareRows(before.get(backend) ?? new Map(), rows)
    next.set(backend, compared.next)
    const { serviceId, key } = routes.get(backend) ?? {}
    if (serviceId === undefined || key === undefined) continue
    for (const count of compared.counts)
      if (count.requests > 0) counts.push({ serviceId, route: key, ...count })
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

function compareRows(
  before: Rows,
  now: Rows,
): { readonly counts: readonly TaskCount[]; readonly next: Rows } {
  const grown = (name: string): Count => subtract(now.get(name) ?? ZERO, before.get(name) ?? ZERO)
  const tasks = [...now.keys()]
    .filter((name) => name !== BACKEND)
    .map((taskId) => ({ taskId, ...grown(taskId) }))
  const rest = tasks.reduce<Count>(subtract, grown(BACKEND))
  let broken = tasks.reduce((sum, task) => sum + Math.max(0, task.broken), 0)
  const lost = Math.min(broken, Math.max(0, rest.errors) + grown(BACKEND).broken)
  let left = lost
  const counts = tasks.map(({ taskId, requests, errors, latencyMs, ...task }) => {
    const share = task.broken > 0 ? Math.round((left * task.broken) / broken) : 0
    left -= share
    broken -= Math.max(0, task.broken)
    return { taskId, requests: requests + share, errors: errors + share, latencyMs }
  })
  const explained = Math.min(lost, Math.max(0, rest.errors))
  const own = subtract(rest, { ...ZERO, requests: explained, errors: explained })
  const requests = Math.max(0, own.requests)
  const errors = Math.min(requests, Math.max(0, own.errors))
  // While responses are under way, HAProxy's total for a backend can be lower than the sum of its
  // servers. The difference is carried over to the next reading.
  const unsettled = { ...ZERO, requests: own.requests - requests, errors: own.errors - errors }
  return {
    counts: [...counts, { taskId: '', requests, errors, latencyMs: 0 }],
    next: new Map(now).set(BACKEND, subtract(now.get(BACKEND) ?? ZERO, unsettled)),
  }
}

function subtract(from: Count, { requests, errors, broken }: Count): Count {
  return {
    requests: from.requests - requests,
    errors: from.errors - errors,
    broken: from.broken - broken,
    latencyMs: from.latencyMs,
  }
}

type Sum = (...names: readonly string[]) => number

function countHttp(server: string, sum: Sum): Omit<Count, 'latencyMs'> {
  const answers = sum('hrsp_2xx', 'hrsp_3xx', 'hrsp_4xx', 'hrsp_5xx')
  // A server's 1xx may precede another status. The backend's is a WebSocket.
  if (server === BACKEND)
    return {
      requests: answers + sum('hrsp_1xx'),
      errors: sum('hrsp_5xx'),
      broken: sum('hrsp_other'),
    }
  // `srv_abrt` counts the responses that broke off after their status.
  const broken = sum('eresp') - sum('srv_abrt')
  return { requests: answers + sum('econ'), errors: sum('hrsp_5xx', 'econ'), broken }
}

function countTcp(server: string, sum: Sum): Omit<Count, 'latencyMs'> {
  const retries = server === BACKEND ? 0 : sum('wretr', 'wredis')
  return { requests: sum('stot') - retries, errors: sum('econ'), broken: 0 }
}
