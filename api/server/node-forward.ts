/**
 * Forwards requests to another node's API. The client names the target node in the `Tsswarm-Node`
 * header, and can thus use any node's images, volumes and containers through any manager. The data
 * travels over a connection opened by the target node, so workers need no open port. The target
 * node enforces the caller's rights (`forwarded-caller.ts`).
 */
import { request as httpRequest, type IncomingMessage, type ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { type ApiCaller, checkAdmin, may } from '../../manager/model/access/access.ts'
import { errorBody, toHttpError } from '../errors.ts'
import { findTransferAuth } from '../logins/request-auth.ts'
import { connectApi, toConnectionError } from '../node-connection.ts'
import { parseQuery } from '../query.ts'
import type { Api } from '../route.ts'
import { findNode } from '../routes/swarm/nodes.ts'
import { CALLER_HEADER, formatForwarded } from './forwarded-caller.ts'
import type { Admission, Guard } from './guard.ts'
import { keepHalfOpen, readBody, refuse, type Upgrade } from './takeover.ts'

const HEADER = 'tsswarm-node'
const AUTH_HEADER = 'x-registry-auth'
const EMPTY_CHUNKED_BODY = '0\r\n\r\n'
const PULL = /^(?:\/v[\d.]+)?\/images\/create\?/
/**
 * The headers to strip before forwarding a request. They are meant for this node, and a worker must
 * never see a caller's credentials.
 */
const OWN_HEADERS = [HEADER, CALLER_HEADER, 'expect', 'authorization', 'cookie']
/** The headers that describe one connection (RFC 9110). Each connection sets its own. */
const HOP_HEADERS = [
  'connection',
  'keep-alive',
  'proxy-authorization',
  'proxy-connection',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
]

type Forwarding = { readonly node: string; readonly request: IncomingMessage }

/**
 * Returns the name of the node to forward the request to, or undefined if this node should handle
 * it.
 */
export function findForwarding({ headers }: Pick<IncomingMessage, 'headers'>): string | undefined {
  const value = String(headers[HEADER] ?? '')
  return value === '' ? undefined : value
}

/**
 * Returns whether the client insists that its request be forwarded to another node. The client does
 * so by naming the node and sending `Expect: tsswarm-node`. A server that cannot forward rejects
 * this unknown `Expect` value (RFC 9110), instead of answering for the wrong node.
 */
export function isForwardingExpected({ headers }: Pick<IncomingMessage, 'headers'>): boolean {
  return headers.expect?.toLowerCase() === HEADER && findForwarding({ headers }) !== undefined
}

export async function forwardRequest(
  api: Api,
  guard: Guard,
  { node, request, response }: Forwarding & { readonly response: ServerResponse },
): Promise<void> {
  // Node.js clears `request.socket` when a pipeline destroys the request.
  const { socket } = request
  try {
    const admission = await guard.admit(request, response, undefined)
    const headers = await withLogin(admission, request, listSent(api, request, admission.caller))
    const connection = await connectNode(admission, node)
    response.once('close', () => connection.destroy())
    // The client may have left while the node was connecting.
    if (socket.destroyed) connection.destroy()
    const answer = await send(request, headers, connection).catch((cause: unknown) => {
      throw toConnectionError(node, cause)
    })
    response.writeHead(answer.statusCode ?? 500, omitHeaders(answer.rawHeaders, HOP_HEADERS))
    response.flushHeaders()
    await pipeline(answer, response)
  } catch (error) {
    if (response.headersSent || socket.destroyed) {
      // Either the client has left, which is no bug, or part of the reply was already sent. An
      // aborted connection then shows the client that the reply is incomplete.
      response.destroy()
      return
    }
    const { status, message } = toHttpError(error, api.log)
    guard.record(request, { status, message })
    response.writeHead(status, { ...api.headers, 'Content-Type': 'application/json' })
    response.end(errorBody({ status, message }, request))
  }
}

/**
 * Forwards an upgrade request to another node, and then pipes the connection's data in both
 * directions.
 */
export async function forwardConnection(
  api: Api,
  guard: Guard,
  upgrade: Forwarding & Upgrade,
): Promise<void> {
  const { node, request, connection } = upgrade
  keepHalfOpen(upgrade)
  let body: Buffer
  let other: Duplex
  let headers: readonly string[]
  try {
    const admission = await guard.admit(request, connection, undefined)
    // Only administrators can have an HTTP upgrade forwarded, because the client's bytes go
    // unchecked to the target node's admin socket. If that node declines the upgrade, it reads the
    // following bytes as new requests with admin rights.
    checkAdmin(admission.caller, 'open a two-way stream through another node')
    headers = listSent(api, request, admission.caller)
    body = await readBody(upgrade)
    other = await connectNode(admission, node)
  } catch (error) {
    guard.record(request, refuse(api, upgrade, error))
    return
  }
  try {
    const { method, url } = request
    const lines = [`${method} ${url} HTTP/1.1`, ...formatHeaders(headers)]
    other.write(`${lines.join('\r\n')}\r\n\r\n`)
    const framed = request.headers['transfer-encoding'] ? EMPTY_CHUNKED_BODY : body
    if (framed.length > 0) other.write(framed)
    await Promise.all([pipeline(connection, other), pipeline(other, connection)])
  } catch (error) {
    api.log.warn({ node, error: String(error) }, 'connection to another node was interrupted')
    connection.destroy()
    other.destroy()
  }
}

async function connectNode({ api }: Admission, name: string): Promise<Duplex> {
  const view = await api.backend.read('stale')
  const { id } = findNode(view, name === 'self' ? api.backend.local().nodeId : name)
  return connectApi(api, id)
}

function send(
  request: IncomingMessage,
  headers: readonly string[],
  connection: Duplex,
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const { method, url: path } = request
    // The body must be framed whatever the method is. Otherwise the target node would read it as
    // another request, which has an administrator's rights.
    const isChunked = Boolean(request.headers['transfer-encoding'])
    const framing = isChunked ? ['Transfer-Encoding', 'chunked'] : []
    const sent = httpRequest({
      method,
      path,
      headers: [...omitHeaders(headers, HOP_HEADERS), ...framing],
      setHost: false,
      createConnection: () => connection,
    })
    sent.on('response', resolve)
    sent.on('error', reject)
    pipeline(request, sent).catch(reject)
  })
}

function listSent(api: Api, request: IncomingMessage, caller: ApiCaller): readonly string[] {
  const { rawHeaders, socket } = request
  const from = `${socket.remoteAddress ?? 'socket'} via ${api.backend.local().hostname}`
  // A WebSocket carries the secret of its session as a subprotocol.
  const secrets = caller.isSession === true ? ['sec-websocket-protocol'] : []
  const kept = omitHeaders(rawHeaders, [...OWN_HEADERS, ...secrets])
  return [CALLER_HEADER, formatForwarded({ caller, from }), ...kept]
}

/** Adds the swarm's login to the headers of a pull, because a worker knows no logins. */
async function withLogin(
  { api, caller }: Admission,
  request: IncomingMessage,
  headers: readonly string[],
): Promise<readonly string[]> {
  const isPull = request.method === 'POST' && PULL.test(request.url ?? '')
  if (!isPull || !may(caller, 'image:create')) return headers
  const query = parseQuery(request.url)
  // With two images, the target node could send the login for one to the registry of the other.
  const [image, other] = query.getAll('fromImage')
  if (!image || other !== undefined) return headers
  const registryAuth = String(request.headers[AUTH_HEADER] ?? '')
  const stack = query.get('stack') ?? ''
  const auth = await findTransferAuth(api.backend, { image, stack, registryAuth })
  return auth === registryAuth
    ? headers
    : [...omitHeaders(headers, [AUTH_HEADER]), AUTH_HEADER, auth]
}

function formatHeaders(headers: readonly string[]): readonly string[] {
  return headers.flatMap((name, at) => (at % 2 === 0 ? [`${name}: ${headers[at + 1]}`] : []))
}

/** In `headers`, names and values alternate. */
function omitHeaders(headers: readonly string[], names: readonly string[]): string[] {
  return headers.filter((_, at) => !names.includes((headers[at - (at % 2)] ?? '').toLowerCase()))
}
