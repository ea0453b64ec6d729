/**
 * Handles `Upgrade: tcp` requests, which turn the connection into a two-way stream. Docker clients
 * use these streams to talk to a process in a container. Browsers use WebSockets instead. These
 * requests bypass the HTTP library, so this file checks the permissions, API version and body
 * itself. A rejected request gets an ordinary reply, and its connection is closed.
 */
import { type IncomingMessage, STATUS_CODES } from 'node:http'
import { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { API_VERSION_MAX, parseApiVersion } from '../api-version.ts'
import { parseBody } from '../body.ts'
import { errorBody, type HttpError, toHttpError } from '../errors.ts'
import type { Api, Takeover, TakeoverRoute } from '../route.ts'
import { destroyLater } from './destroy-later.ts'
import type { Guard } from './guard.ts'

const BODY_BYTES_MAX = 65_536
const BODY_TIMEOUT_MS = 10_000
/**
 * The TCP keepalive time in milliseconds. Keepalive detects clients that have disappeared without
 * closing the connection.
 */
const KEEP_ALIVE_MS = 15_000

export type Upgrade = {
  readonly request: IncomingMessage
  readonly connection: Duplex
  /** The first bytes of the two-way stream, if they arrived together with the request. */
  readonly head: Buffer
}

/**
 * Returns whether to upgrade the request's connection to a two-way stream. Some clients add an
 * `Upgrade` header for other protocols, such as `TLS/1.2` or `h2c`, to ordinary requests. Those
 * headers are ignored.
 */
export function isTakeover(
  routes: readonly TakeoverRoute[],
  { method, url = '', headers }: Pick<IncomingMessage, 'method' | 'url' | 'headers'>,
): boolean {
  const protocols = (headers.upgrade ?? '').split(',').map((name) => name.trim().toLowerCase())
  const { path } = splitUrl(url)
  const route = routes.find((each) => isMatch(each.path, path))
  if (route === undefined || method !== getMethod(route)) return false
  return protocols.includes(route.isWebSocket ? 'websocket' : (route.protocol ?? 'tcp'))
}

export function getMethod({ isWebSocket }: TakeoverRoute): 'GET' | 'POST' {
  return isWebSocket ? 'GET' : 'POST'
}

/** Validates an `Upgrade: tcp` request and turns its connection into a two-way stream. */
export async function takeOver(
  api: Api,
  guard: Guard,
  routes: readonly TakeoverRoute[],
  upgrade: Upgrade,
): Promise<void> {
  const { request, connection } = upgrade
  keepHalfOpen(upgrade)
  let takeover: Takeover
  try {
    takeover = await find(guard, routes, upgrade)
  } catch (error) {
    guard.record(request, refuse(api, upgrade, error))
    return
  }
  guard.record(request, { status: 101, message: '' })
  try {
    if (request.socket instanceof Socket) request.socket.setKeepAlive(true, KEEP_ALIVE_MS)
    if (request.method === 'GET') {
      // Load the WebSocket library lazily, because most daemons never need it.
      await (await import('./websocket.ts')).runOverWebSocket(takeover, upgrade)
      return
    }
    connection.write(
      `HTTP/1.1 101 UPGRADED\r\nContent-Type: ${takeover.contentType}\r\nConnection: Upgrade\r\nUpgrade: ${takeover.protocol ?? 'tcp'}\r\n\r\n`,
    )
    await takeover.run(connection)
    connection.end()
  } catch (error) {
    // Abort the connection instead of closing it cleanly, so that the client notices the failure.
    connection.destroy()
    api.log.warn({ error: String(error) }, 'connection to a client was interrupted')
  }
}

/**
 * Keeps the connection open after the client has finished sending, because the client still reads the
 * output. If the server had this setting, connections with a failed TLS handshake would never close.
 * The connection wraps the socket if the request's body has arrived late.
 */
export function keepHalfOpen({ request, connection }: Upgrade): void {
  connection.on('error', () => connection.destroy())
  connection.allowHalfOpen = request.socket.allowHalfOpen = true
}

async function find(
  guard: Guard,
  routes: readonly TakeoverRoute[],
  upgrade: Upgrade,
): Promise<Takeover> {
  const { request, connection } = upgrade
  const { method = '', url = '', headers } = request
  const { version, path, query } = splitUrl(url)
  for (const route of routes) {
    if (!isMatch(route.path, path)) continue
    const guarded = { ...route, method: getMethod(route) }
    const { api, caller, run } = await guard.admit(request, connection, guarded)
    const params = readParams(route.path, path)
    const body = await readBody(upgrade)
    const ask = {
      caller,
      params,
      headers,
      query: new URLSearchParams(query),
      body: parseBody(body, headers['content-type'] ?? ''),
      version: version === undefined ? API_VERSION_MAX : parseApiVersion(version, api.versionMin),
    }
    const prepared = await guard.prepare(request, api, ask)
    if (route.isWebSocket) checkHandshake(headers)
    return run(() => route.take(api, prepared), false)
  }
  throw new SwarmError('unimplemented', `${method} ${path}: this connection cannot be upgraded`)
}

/**
 * Refuses an invalid WebSocket handshake. The WebSocket library would refuse it only after the
 * route has run and the audit log has recorded a success.
 */
function checkHandshake(headers: IncomingMessage['headers']): void {
  const hasKey = /^[+/0-9A-Za-z]{22}==$/.test(headers['sec-websocket-key'] ?? '')
  if (!hasKey || !['8', '13'].includes(headers['sec-websocket-version'] ?? ''))
    throw refusal(
      'a WebSocket needs the headers "Sec-WebSocket-Key" and "Sec-WebSocket-Version: 13"',
    )
}

function splitUrl(url: string): {
  readonly version: string | undefined
  readonly path: string
  readonly query: string
} {
  const [whole = '', query = ''] = url.split(/\?(.*)/s)
  const [, version, path = ''] = /^(?:\/v(\d+\.\d+))?(\/.*)$/.exec(whole) ?? []
  return { version, path, query }
}

function isMatch(pattern: string, path: string): boolean {
  const [wanted, given] = [pattern.split('/'), path.split('/')]
  return (
    wanted.length === given.length &&
    wanted.every((part, at) => part.startsWith(':') || part === given[at])
  )
}

function readParams(pattern: string, path: string): Readonly<Record<string, string>> {
  const given = path.split('/')
  const params: Record<string, string> = {}
  for (const [at, part] of pattern.split('/').entries())
    if (part.startsWith(':')) params[part.slice(1)] = decode(given[at] ?? '')
  return params
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part)
  } catch (cause) {
    throw new SwarmError('invalid-argument', `the path cannot be decoded: "${part}"`, { cause })
  }
}

/** Reads the request's body. Any bytes after it stay in the connection, as input for the process. */
export async function readBody({ request, connection, head }: Upgrade): Promise<Buffer> {
  const { headers } = request
  // The client library dockerode sends an empty chunked body when it opens a build session (`h2c`).
  const isChunked = headers['transfer-encoding'] !== undefined
  const unsized = refusal('a request to upgrade the connection must not have a chunked body')
  if (isChunked && headers.upgrade !== 'h2c') throw unsized
  if (Number(headers['content-length'] ?? 0) > BODY_BYTES_MAX)
    throw refusal(`the body must have at most ${BODY_BYTES_MAX} bytes`)
  const chunks: Buffer[] = []
  const timer = setTimeout(() => connection.destroy(), BODY_TIMEOUT_MS)
  try {
    for await (const chunk of request.iterator({ destroyOnReturn: false })) {
      if (isChunked) throw unsized
      chunks.push(chunk)
    }
  } catch (error) {
    throw error === unsized ? error : refusal('the body is shorter than its Content-Length')
  } finally {
    clearTimeout(timer)
  }
  if (head.length > 0) connection.unshift(head)
  return Buffer.concat(chunks)
}

/** Answers with an error and closes the connection. Returns the status and message of the reply. */
export function refuse(api: Api, { request, connection }: Upgrade, error: unknown): HttpError {
  const { status, message } = toHttpError(error, api.log)
  if (connection.destroyed) return { status, message }
  const body = errorBody({ status, message }, request)
  // The client may never close its half of the connection.
  destroyLater(connection, BODY_TIMEOUT_MS)
  connection.end(
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nContent-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${request.method === 'HEAD' ? '' : body}`,
  )
  return { status, message }
}
