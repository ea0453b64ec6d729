/**
 * Sends the managers' probes to the tasks of routes. A probe is a GET with the path and the headers
 * that the router would give a visitor's request. `engine/router/probes.ts` has HAProxy's part.
 */
import { once } from 'node:events'
import { request } from 'node:http'
import { connect as connectHttp2 } from 'node:http2'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { connect as connectTls } from 'node:tls'
import { formatProbeLine, PROBE_SOCKET } from '../../../engine/router/probes.ts'
import type { RoutePlan } from '../../../engine/router/route-plan.ts'
import type { ServerPlan } from '../../../engine/router/servers.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import type { RouteProbe } from '../../../proto/gen/verification.ts'
import { ANY_HOST, HTTP_PORT, HTTPS_PORT } from '../../../rules/routes/route.ts'

const ANSWER_MS = 10_000
/** A page is read to its end, so that the task logs no broken connection. A stream is not. */
const BODY_MS = 1_000
/** This status only says that the task does not know GET. */
const NOT_IMPLEMENTED = 501
/** A route may set these headers, but HTTP/2 forbids them. A probe does not need them. */
const CONNECTION_HEADERS = ['keep-alive', 'proxy-connection', 'http2-settings']

type Headers = Readonly<Record<string, string>>

export type Served = {
  readonly plan: RoutePlan
  readonly servers: ServerPlan
  /** A canary has a judge of its own, so it gets no probes. */
  readonly canaryIds: ReadonlySet<string>
}

/** Returns no result for a route without a task, or if HAProxy cannot be reached. */
export async function probeRoutes(
  directory: string,
  { plan, servers, canaryIds }: Served,
  probes: readonly RouteProbe[],
): Promise<readonly RouteProbe[]> {
  const routes = new Map(plan.routes.map((each) => [each.key, each]))
  const send = async (probe: RouteProbe): Promise<readonly RouteProbe[]> => {
    const planned = routes.get(probe.route)
    const tasks = (servers.backends.get(planned?.name ?? '')?.servers ?? []).filter(
      ({ taskId }) => !canaryIds.has(taskId),
    )
    const task = tasks[Math.floor(Math.random() * tasks.length)]
    if (planned?.serviceId !== probe.serviceId || task === undefined) return []
    const socket = connect(join(directory, PROBE_SOCKET))
    try {
      await once(socket, 'connect')
    } catch {
      return []
    }
    const answer = await ask(socket, task.address, planned.route, probe.path)
    const isGood = typeof answer === 'number' && (answer < 500 || answer === NOT_IMPLEMENTED)
    const symptom = typeof answer === 'number' ? `got the status ${answer}` : answer
    return [
      { ...probe, error: isGood ? '' : `GET ${probe.path} ${symptom}`, isMissing: answer === 404 },
    ]
  }
  return (await Promise.all(probes.map(send))).flat()
}

/** Returns the status, or says why there is none. */
function ask(
  socket: Socket,
  address: string,
  route: Route,
  asked: string,
): Promise<number | string> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => end(`got no answer in ${ANSWER_MS / 1_000} s`), ANSWER_MS)
    const end = (result: number | string): void => {
      clearTimeout(timer)
      setTimeout(() => socket.destroy(), BODY_MS).unref()
      resolve(result)
    }
    const fail = (): void => end('got no answer')
    const answer = (status = 0): void => end(status)
    socket.on('error', fail).on('close', fail)
    socket.write(formatProbeLine(address), () => {
      get(socket, route, asked, { answer, fail }).catch(fail)
    })
  })
}

async function get(
  socket: Socket,
  route: Route,
  asked: string,
  { answer, fail }: { readonly answer: (status?: number) => void; readonly fail: () => void },
): Promise<void> {
  const prefix = route.stripPrefixes.find((each) => asked.startsWith(each))
  const path = prefix === undefined ? asked : asked.slice(prefix.length).replace(/^\/?/, '/')
  const { host = '', ...headers } = listHeaders(route, prefix)
  const getOverHttp2 = (connection: Socket): void => {
    const session = connectHttp2('http://task', { createConnection: () => connection })
    const place = {
      ':path': path,
      ':authority': host,
      ':scheme': connection === socket ? 'http' : 'https',
    }
    const stream = session.on('error', fail).request({ ...place, ...headers })
    stream.on('response', (head) => answer(head[':status'])).on('error', fail)
    stream.on('close', () => session.close()).resume()
  }
  const getOverHttp1 = (connection: Socket): void => {
    const options = { path, headers: { host, ...headers }, createConnection: () => connection }
    request(options, (response) => answer(response.on('error', fail).resume().statusCode))
      .on('error', fail)
      .end()
  }
  if (route.scheme === 'h2c') getOverHttp2(socket)
  else if (route.scheme !== 'https') getOverHttp1(socket)
  else {
    // The router does not verify a task's certificate either.
    const options = { socket, rejectUnauthorized: false, ALPNProtocols: ['h2', 'http/1.1'] }
    const secure = connectTls({ ...options, servername: getHost(route) }).on('error', fail)
    await once(secure, 'secureConnect')
    if (secure.alpnProtocol === 'h2') getOverHttp2(secure)
    else getOverHttp1(secure)
  }
}

function listHeaders(route: Route, prefix: string | undefined): Headers {
  const isPlain = route.plainHttp === 'only'
  const all = {
    host: getHost(route),
    'user-agent': 'tsswarm-probe',
    accept: '*/*',
    // This address is reserved for documentation, so no task trusts it as it may trust localhost.
    'x-forwarded-for': '192.0.2.1',
    'x-forwarded-proto': isPlain ? 'http' : 'https',
    'x-forwarded-host': getHost(route),
    'x-forwarded-port': String(isPlain ? HTTP_PORT : HTTPS_PORT),
    'x-forwarded-prefix': prefix ?? '',
    ...Object.fromEntries(route.requestHeaders),
  }
  return Object.fromEntries(
    Object.entries(all).filter(
      ([name, value]) => value !== '' && !CONNECTION_HEADERS.includes(name),
    ),
  )
}

function getHost({ host }: Route): string {
  return host === ANY_HOST ? 'localhost' : host.replace('*', 'tsswarm-probe')
}
