/**
 * The HTTP server for the Docker Engine API. It checks each request's version and body, calls the
 * matching route, adds Docker's headers to the reply, and converts errors to `{"message"}`. Paths
 * are accepted with or without an API version. For unsupported Docker operations, the reply
 * suggests alternatives. This is the only file that uses the HTTP library. `listen.ts` opens the
 * listeners.
 */

import { createServer, type IncomingMessage, type Server } from 'node:http'
import { type Duplex, Readable } from 'node:stream'
import { type FastifyInstance, type FastifyReply, type FastifyRequest, fastify } from 'fastify'
import { AssertionError, defined } from '../../lib/assert.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { ApiCaller } from '../../manager/model/access/access.ts'
import type { Stopwatch } from '../../manager/store/runner.ts'
import { WorkBudget } from '../../manager/store/work-budget.ts'
import type { ApiSigner } from '../access/api-signer.ts'
import type { AuditLog } from '../access/audit-log.ts'
import { type Delegation, delegate } from '../access/delegation.ts'
import { hideInStream } from '../access/hidden-values.ts'
import { JobPasses } from '../access/job-passes.ts'
import {
  API_VERSION_MAX,
  API_VERSION_MIN,
  formatApiVersion,
  parseApiVersion,
} from '../api-version.ts'
import type { Backend } from '../backend.ts'
import { parseBody } from '../body.ts'
import { ExecTable } from '../containers/exec-table.ts'
import { BrowserSessions } from '../dashboard/browser-sessions.ts'
import { errorBody, type HttpError, NO_CACHE, toHttpError } from '../errors.ts'
import { EventLog } from '../events/event-log.ts'
import { LocalEvents } from '../events/local-events.ts'
import { receiveWebhook } from '../git/webhook.ts'
import { newNoRouteError } from '../no-route.ts'
import { SignIns } from '../people/sign-ins.ts'
import { parseQuery } from '../query.ts'
import type { ApiRequest } from '../request.ts'
import type { Answer, Api, Route } from '../route.ts'
import { ROUTES, TAKEOVERS } from '../routes/all-routes.ts'
import { FORMER_ROUTES } from '../routes/former-routes.ts'
import { withNames } from '../swarm/named-ids.ts'
import { SpecHistory } from '../swarm/spec-history.ts'
import { adviseClient, stateVersion } from './client-floor.ts'
import { drain } from './drain.ts'
import { type Admission, Guard } from './guard.ts'
import {
  type ApiListener,
  distrust,
  type Listening,
  listen,
  type Requests,
  serverOptionsOf,
} from './listen.ts'
import {
  findForwarding,
  forwardConnection,
  forwardRequest,
  isForwardingExpected,
} from './node-forward.ts'
import { closeWithConnection } from './pipelined.ts'
import { servePublicHost } from './public-host.ts'
import { readBody } from './read-body.ts'
import { LISTENERS_MAX, serveTunnel } from './relayed.ts'
import { sendStream } from './stream.ts'
import { isTakeover, takeOver } from './takeover.ts'

export type { ApiListener } from './listen.ts'

export type ApiOptions = {
  readonly backend: Backend
  readonly log: Log
  /** Returns the current wall-clock time in milliseconds. Defaults to the system clock. */
  readonly wallMs?: () => number
  /** The oldest API version that clients may use. 140 stands for 1.40. */
  readonly versionMin?: number
  /**
   * If `audit` is omitted, requests are not logged. If `signer` is omitted, API tokens cannot be
   * created.
   */
  readonly audit?: AuditLog
  readonly signer?: ApiSigner
  /** Without a stopwatch, a route may take any processor time. */
  readonly stopwatch?: Stopwatch
}

export type ApiServer = {
  /** Starts accepting requests on this address, in addition to any existing listeners. */
  listen(listener: ApiListener): Promise<void>
  /** Serves a connection with the rights of a following's owner. */
  serveDelegated(connection: Duplex, delegation: Delegation): void
  /** Serves a connection that a router has passed on for the API's host. */
  servePublic(connection: Duplex): void
  /** Stops accepting requests, and gives in-flight requests a short grace period. */
  close(): Promise<void>
  /** Answers a request without a network connection. Only tests use this function. */
  readonly inject: FastifyInstance['inject']
}

const VERSION_PATH = '/v:apiVersion(^\\d+\\.\\d+$)'
const PARAM_LENGTH_MAX = 500
/** Parsing a body of this size counts toward the caller's budget of processor time. */
const LARGE_BODY_BYTES = 65_536
/**
 * The timeout for a reply, in milliseconds. If there is no leader, a write fails after 20 s with a
 * "no leader" error. This timeout is longer, so the client gets that error instead of a generic
 * timeout.
 */
const ANSWER_MAX_MS = 22_000

const NO_AUDIT: AuditLog = { append: () => undefined, read: () => Readable.from([]) }
const NO_SIGNER: ApiSigner = { createCa: refuseSigning, issue: refuseSigning }

async function refuseSigning(): Promise<never> {
  throw new SwarmError('unimplemented', 'this server cannot create certificates')
}

export function newApi({
  backend,
  log,
  wallMs = Date.now,
  versionMin = API_VERSION_MIN,
  audit = NO_AUDIT,
  signer = NO_SIGNER,
  stopwatch,
}: ApiOptions): ApiServer {
  const events = new EventLog(backend)
  const localEvents = new LocalEvents(backend.standalone)
  const specs = new SpecHistory(backend)
  const headers = commonHeaders(backend)
  let tokenPort: { readonly host: string; readonly port: number } | undefined
  const api: Api = {
    backend,
    log,
    events,
    localEvents,
    specs,
    execs: new ExecTable(wallMs),
    sessions: new BrowserSessions(wallMs),
    passes: new JobPasses(backend, wallMs),
    signIns: new SignIns(backend, wallMs),
    receiveWebhook: (stack, webhook) => receiveWebhook(backend, stack, webhook),
    serveUntrusted: (connection) => serveTunnel(relayed, connection),
    load: (load) => load(),
    act: async (work) => work(),
    wallMs,
    headers,
    versionMin,
    audit,
    signer,
    findTokenAddress: () => tokenPort && formatTokenAddress(tokenPort, backend.local().addr),
    refreshCertificates: async () => {
      await Promise.all(servers.map((server) => server.refresh?.()))
    },
  }
  const guard = new Guard(api, stopwatch && new WorkBudget(stopwatch))
  const app = newApp(api, guard)
  const servers: Listening[] = []
  /**
   * The open upgraded connections, such as those of `docker exec`. The HTTP server does not track
   * them, so `close` ends them separately.
   */
  const connections = new Set<Duplex>()
  /** Ends only this connection if its handler fails, even while it reports another error. */
  const contain = (work: Promise<void>, connection: { destroy(): void }): void => {
    work.catch((error: unknown) => {
      log.error({ error }, 'request failed because of a bug')
      connection.destroy()
    })
  }
  const requests: Requests = {
    onRequest: (request, response) => {
      const { socket } = request
      closeWithConnection(request, response)
      response.once('finish', () => {
        if (response.statusCode < 400) guard.guests.extend(socket)
      })
      const node = findForwarding(request)
      if (node === undefined) app.routing(request, response)
      else contain(forwardRequest(api, guard, { node, request, response }), response)
    },
    isUpgrade: (request) => isTakeover(TAKEOVERS, request),
  }
  const handleSpecialRequests = (server: Server): void => {
    server.on('checkExpectation', (request, response) => {
      if (isForwardingExpected(request)) server.emit('request', request, response)
      else response.writeHead(417).end()
    })
    server.on('upgrade', (request, connection, head) => {
      connections.add(connection)
      connection.once('close', () => connections.delete(connection))
      const node = findForwarding(request)
      const upgrade = { request, connection, head }
      if (node === undefined) contain(takeOver(api, guard, TAKEOVERS, upgrade), connection)
      else contain(forwardConnection(api, guard, { ...upgrade, node }), connection)
    })
  }
  const relayed = createServer({ shouldUpgradeCallback: requests.isUpgrade }, requests.onRequest)
  handleSpecialRequests(relayed)
  relayed.on('connection', (connection) => guard.guests.add(connection))
  // As on the local socket, the upload of a build may take any time.
  const delegated = createServer({ requestTimeout: 0 }, requests.onRequest)
  const routed = createServer(serverOptionsOf(requests), requests.onRequest)
  handleSpecialRequests(routed)
  return {
    listen: async (listener) => {
      await app.ready()
      const listening = await listen(listener, requests)
      handleSpecialRequests(listening.server)
      servers.push(listening)
      if (listener.kind !== 'tokens') return
      tokenPort ??= listener
      listening.server.on('secureConnection', (socket) =>
        guard.guests.add(socket.setMaxListeners(LISTENERS_MAX)),
      )
    },
    serveDelegated: (connection, delegation) => {
      delegate(connection, delegation)
      distrust(connection)
      delegated.emit('connection', connection)
    },
    servePublic: (connection) => {
      const serving = servePublicHost(backend, guard.guests, connection, (socket) => {
        connections.add(socket)
        socket.once('close', () => connections.delete(socket))
        guard.guests.add(socket.setMaxListeners(LISTENERS_MAX))
        routed.emit('connection', socket)
      })
      contain(serving, connection)
    },
    close: async () => {
      events.close()
      localEvents.close()
      specs.close()
      for (const connection of connections) connection.destroy()
      await Promise.all(servers.splice(0).map((server) => server.close()))
      await app.close()
      guard.close()
    },
    inject: app.inject.bind(app),
  }
}

/**
 * Returns the URL at which clients with an API token can connect. If the port is bound to a
 * wildcard address such as 0.0.0.0, the URL contains the node's advertised address instead.
 */
function formatTokenAddress(
  { host, port }: { readonly host: string; readonly port: number },
  nodeAddr: string,
): string {
  const name = ['', '0.0.0.0', '::'].includes(host) ? nodeAddr : host
  return `tcp://${name.includes(':') ? `[${name}]` : name}:${port}`
}

function refuseSchema(): never {
  throw new AssertionError('routes check their own input, and have no schemas')
}

function newApp(api: Api, guard: Guard): FastifyInstance {
  const app = fastify({
    // Without these, fastify would load its compilers for schemas at each start.
    schemaController: {
      compilersFactory: { buildValidator: refuseSchema, buildSerializer: refuseSchema },
    },
    exposeHeadRoutes: false,
    routerOptions: { maxParamLength: PARAM_LENGTH_MAX },
    frameworkErrors: (error, _request, reply) => void sendError(api, reply, error),
  })
  app.removeAllContentTypeParsers()
  const admissions = new WeakMap<FastifyRequest, Admission>()
  app.addContentTypeParser('*', async (request: FastifyRequest, body: IncomingMessage) => {
    const { 'content-length': length = 0, 'content-type': type = '' } = request.headers
    const admission = defined(admissions.get(request), 'the admission')
    const bytes = await readBody(body, Number(length), admission)
    if (bytes.length < LARGE_BODY_BYTES) return parseBody(bytes, type)
    return admission.run(async () => parseBody(bytes, type), true)
  })
  const admit = async (request: FastifyRequest, reply: FastifyReply, route?: Route) => {
    reply.headers(api.headers).headers(stateVersion(request))
    admissions.set(request, await guard.admit(request.raw, reply.raw, route, paramsOf(request)))
  }
  app.addHook('onRequest', async (request, reply) => {
    if (!request.is404) return
    await admit(request, reply)
    // Reject unknown paths before reading the body. Otherwise an upload to an unknown path could
    // fail with a misleading error about its type or size.
    throw newNoRouteError(request.url)
  })
  app.setErrorHandler(async (error, request, reply) => {
    const refused = toHttpError(adviseClient(error, request), api.log)
    const { status, message } = refused
    guard.record(request.raw, { status, message })
    await drain(request.raw)
    const { backend } = admissions.get(request)?.api ?? {}
    const named = backend === undefined ? message : await withNames(backend, message)
    return sendMessage(api, reply, { ...refused, message: named })
  })
  app.setNotFoundHandler((request, reply) => sendError(api, reply, newNoRouteError(request.url)))
  const addRoutes = (target: FastifyInstance, routes: readonly Route[]): void => {
    for (const route of routes)
      for (const prefix of ['', VERSION_PATH])
        target.route({
          method: route.method,
          url: prefix + route.path,
          onRequest: (request, reply) => admit(request, reply, route),
          handler: (request, reply) =>
            serve(defined(admissions.get(request), 'the admission'), route, {
              guard,
              request,
              reply,
            }),
        })
  }
  addRoutes(app, [...ROUTES.filter((route) => !route.isStreamed), ...FORMER_ROUTES])
  app.register(async (streamed) => {
    streamed.removeAllContentTypeParsers()
    streamed.addContentTypeParser('*', async (_request: FastifyRequest, body: unknown) => body)
    addRoutes(
      streamed,
      ROUTES.filter((route) => route.isStreamed),
    )
  })
  return app
}

function commonHeaders(backend: Backend): Readonly<Record<string, string>> {
  const { version, platform } = backend.local()
  return {
    Server: `Docker/${version} (${platform.os})`,
    'Api-Version': formatApiVersion(API_VERSION_MAX),
    Ostype: platform.os,
    'Docker-Experimental': 'false',
  }
}

async function serve(
  admission: Admission,
  route: Route,
  {
    guard,
    request,
    reply,
  }: { readonly guard: Guard; readonly request: FastifyRequest; readonly reply: FastifyReply },
): Promise<FastifyReply> {
  const { api, caller, hold, run } = admission
  const ask = await guard.prepare(request.raw, api, newApiRequest(request, caller, api.versionMin))
  const answering = run(async () => show(api, await route.answer(api, ask)), !route.isStreamed)
  const isPatient = typeof route.isPatient === 'function' ? route.isPatient(ask) : route.isPatient
  const answer = isPatient ? await answering : await withTimeout(answering)
  // A client that does not read keeps the reply in memory. The reply to a write is always sent,
  // because the write has taken effect.
  if (answer.kind === 'text' && route.method === 'GET') hold(answer.text.length)
  const status = answer.kind === 'text' ? answer.status : 200
  guard.record(request.raw, { status, message: '' }, answer.caller)
  return send(admission, reply, answer)
}

/** Returns the answer without the values that its caller may not see. */
async function show({ backend }: Api, answer: Answer): Promise<Answer> {
  const { hideValues } = backend
  if (hideValues === undefined || !answer.contentType.includes('json')) return answer
  return answer.kind === 'text'
    ? { ...answer, text: await hideValues(answer.text) }
    : { ...answer, open: (signal) => hideInStream(answer.open(signal), hideValues) }
}

function paramsOf({ params }: FastifyRequest): ApiRequest['params'] {
  return Object.fromEntries(
    Object.entries(params ?? {}).map(([name, value]) => [name, String(value)]),
  )
}

function newApiRequest(request: FastifyRequest, caller: ApiCaller, versionMin: number): ApiRequest {
  const params = paramsOf(request)
  const query = parseQuery(request.url)
  return {
    caller,
    params,
    query,
    headers: request.headers,
    body: request.body ?? undefined,
    version:
      params['apiVersion'] === undefined
        ? API_VERSION_MAX
        : parseApiVersion(params['apiVersion'], versionMin),
  }
}

/**
 * Sends a route's reply. Passes JSON to Fastify as bytes, so that Fastify adds no charset to the
 * Content-Type. If the header has a charset, the Docker CLI prints the JSON without line breaks.
 */
function send({ api, take }: Admission, reply: FastifyReply, answer: Answer): FastifyReply {
  switch (answer.kind) {
    case 'text':
      return reply
        .code(answer.status)
        .headers(answer.headers ?? {})
        .type(answer.contentType)
        .send(Buffer.from(answer.text))
    case 'stream': {
      const headers = {
        ...api.headers,
        ...answer.headers,
        'Content-Type': answer.contentType,
      }
      reply.hijack()
      sendStream(reply.raw, headers, answer.open, take).catch((error: unknown) =>
        api.log.warn({ error: String(error) }, 'stream to a client was interrupted'),
      )
      return reply
    }
    default:
      return answer satisfies never
  }
}

function sendError(api: Api, reply: FastifyReply, error: unknown): FastifyReply {
  return sendMessage(api, reply, toHttpError(error, api.log))
}

function sendMessage(api: Api, reply: FastifyReply, error: HttpError): FastifyReply {
  return reply
    .code(error.status)
    .headers({ ...api.headers, ...NO_CACHE })
    .type('application/json')
    .send(Buffer.from(errorBody(error, reply.request)))
}

/**
 * Waits for the route's reply, and fails with an error after a timeout. The request may still take
 * effect after the timeout.
 */
async function withTimeout(answering: Promise<Answer>): Promise<Answer> {
  const late = Promise.withResolvers<never>()
  const message = `the managers did not answer within ${ANSWER_MAX_MS / 1_000} s, outcome unknown: make sure more than half of the managers are online`
  const timer = setTimeout(() => late.reject(new SwarmError('unavailable', message)), ANSWER_MAX_MS)
  try {
    return await Promise.race([answering, late.promise])
  } finally {
    clearTimeout(timer)
  }
}
