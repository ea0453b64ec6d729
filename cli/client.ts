/**
 * The CLI's client for the daemon's HTTP API, over a Unix socket or over TCP with TLS. It finds the
 * daemon's address (`--host`, TSSWARM_HOST, DOCKER_HOST, or the default socket) and turns errors
 * into SwarmErrors with Docker's messages.
 */
import { connect, isIP } from 'node:net'
import type { Duplex } from 'node:stream'
import { parseApiToken } from '../lib/api-token.ts'
import { type Code, SwarmError } from '../lib/errors.ts'
import { type Json, parseJson, textAt } from '../lib/json/json.ts'
import { systemCodeOf } from '../lib/system-error.ts'
import { API_SOCKET } from '../rules/api-socket.ts'
import { exchange, type HttpReply, type HttpRequest, upgrade, uploadTo } from './http.ts'
import { readAllText } from './read-all.ts'
import { readPem } from './text/read-text.ts'
import { usageError } from './usage-error.ts'

const DEFAULT_HOST = `unix://${API_SOCKET}`

const CODES: ReadonlyMap<number, Code> = new Map([
  [400, 'invalid-argument'],
  [401, 'unauthenticated'],
  [403, 'permission-denied'],
  [404, 'not-found'],
  [409, 'already-exists'],
  [501, 'unimplemented'],
  [503, 'unavailable'],
])

const EXPECTATION_FAILED = 417

export type Endpoint = {
  /** The daemon's address, exactly as the user entered it. */
  readonly host: string
  readonly socketPath: string | undefined
  readonly hostname: string
  readonly port: number
  /** Certificates and key in PEM format. Undefined for connections without TLS. */
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string } | undefined
  /** The access token from TSSWARM_TOKEN, and the CA fingerprint that is embedded in the token. */
  readonly token: { readonly text: string; readonly fingerprint: string } | undefined
}

/** The parameters of a request. A list repeats its parameter. */
export type Query = Readonly<Record<string, string | readonly string[] | undefined>>
export type Call = {
  readonly query?: Query
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Json
  readonly signal?: AbortSignal
  /** The HTTP method for a request with a streamed response. The default is GET. */
  readonly method?: 'GET' | 'POST'
  readonly onBegin?: (headers: ReadonlyMap<string, string>) => void
}

/** A two-way connection. Each direction can be closed separately. */
export type Connection = {
  readonly socket: Duplex
  /**
   * The stream of data from the daemon. It ends when the daemon closes its side of the connection.
   */
  readonly received: AsyncIterable<Buffer>
}

/**
 * The consistency level of a read. `linearizable` reads are confirmed by the leader. `stale` reads
 * use the manager's local state, which may be outdated.
 */
export type Consistency = 'linearizable' | 'stale'

/**
 * Parses the consistency level for reads: `linearizable` or `stale`. An empty value means
 * `linearizable`. Throws a usage error for any other value.
 */
export function parseConsistency(text: string | undefined): Consistency {
  if (text === undefined || text === '' || text === 'linearizable') return 'linearizable'
  if (text === 'stale') return 'stale'
  throw usageError(`invalid consistency "${text}", use linearizable or stale`)
}

export class Client {
  readonly #endpoint: Endpoint
  readonly #consistency: Consistency
  /**
   * The name or ID of the node that the daemon forwards requests to. Undefined if the daemon
   * handles them itself.
   */
  readonly node: string | undefined
  readonly #names = new Map<string, string>()

  constructor(
    endpoint: Endpoint,
    consistency: Consistency = 'linearizable',
    node: string | undefined = undefined,
  ) {
    this.#endpoint = endpoint
    this.#consistency = consistency
    this.node = node
  }

  /** Returns a client that sends its requests to the given node by way of the connected daemon. */
  atNode(node: string): Client {
    return new Client(this.#endpoint, this.#consistency, node)
  }

  /**
   * Registers the name that the user typed for an object, so that later daemon errors show this
   * name instead of the object's ID.
   */
  setDisplayName(id: string, name: string): void {
    this.#names.set(id, name)
  }

  /** Whether the daemon that handles the requests is on this machine, as far as a client can tell. */
  get isLocal(): boolean {
    return this.#endpoint.socketPath !== undefined && this.node === undefined
  }

  get host(): string {
    return this.#endpoint.host
  }

  /**
   * Returns a client for the daemon on another host, with the same port as this client. Returns
   * undefined if this client uses a Unix socket.
   */
  at(hostname: string): Client | undefined {
    const { socketPath, host } = this.#endpoint
    if (socketPath !== undefined) return undefined
    const port = /:\d+\/?$/.exec(host)?.[0] ?? ''
    const named = `tcp://${hostname.includes(':') ? `[${hostname}]` : hostname}${port}`
    return new Client({ ...this.#endpoint, host: named, hostname }, this.#consistency, this.node)
  }

  get(path: string, query: Query = {}, headers: Call['headers'] = {}): Promise<Json> {
    return this.#call('GET', path, { query, headers })
  }

  post(path: string, call: Call): Promise<Json> {
    return this.#call('POST', path, call)
  }

  delete(path: string, query: Query = {}): Promise<Json> {
    return this.#call('DELETE', path, { query })
  }

  /** Sends a request and streams the response body. Throws if the daemon refuses the request. */
  async *stream(path: string, call: Call): AsyncGenerator<Buffer> {
    try {
      const reply = await this.#send(call.method ?? 'GET', path, call)
      if (reply.status !== 200) throw this.#refusalOf(reply.status, await readAllText(reply.body))
      call.onBegin?.(reply.headers)
      yield* reply.body
    } catch (error) {
      throw this.#failureOf(error)
    }
  }

  /** Returns whether the API has an object at this path. Fetches only the headers. */
  async exists(path: string, query: Query): Promise<boolean> {
    const over = new AbortController()
    try {
      const { status } = await this.#send('HEAD', path, { query, signal: over.signal })
      if (status === 200 || status === 404) return status === 200
      throw this.#refusalOf(status, '')
    } catch (error) {
      throw this.#failureOf(error)
    } finally {
      // A HEAD response has no body, even if its headers announce one. Close the connection so that
      // nothing waits for a body.
      over.abort()
    }
  }

  /**
   * Streams `body` to the daemon and returns the response text. The daemon may refuse the request
   * before the whole body is sent. The default method is PUT.
   */
  upload(path: string, call: Call, body: AsyncIterable<Uint8Array | string>): Promise<string> {
    return readAllText(this.uploadForStream(path, call, body))
  }

  /** Streams a request body and yields the response as it arrives. The default method is PUT. */
  async *uploadForStream(
    path: string,
    call: Call,
    body: AsyncIterable<Uint8Array | string>,
  ): AsyncGenerator<Buffer> {
    try {
      const socket = await this.#connect()
      const request = { ...this.#request(call.method ?? 'PUT', path, call), body: undefined }
      const { status, body: said } = await uploadTo(socket, request, body)
      if (status !== 200) throw this.#refusalOf(status, await readAllText(said))
      yield* said
    } catch (error) {
      throw this.#failureOf(error)
    }
  }

  /**
   * Upgrades an HTTP request to a two-way connection and returns it. Throws if the daemon refuses
   * the request.
   */
  async takeOver(path: string, call: Call): Promise<Connection> {
    try {
      const socket = await this.#connect()
      const reply = await upgrade(socket, this.#request('POST', path, call))
      if (reply.status !== 101) throw this.#refusalOf(reply.status, await readAllText(reply.body))
      return { socket, received: reply.body }
    } catch (error) {
      throw this.#failureOf(error)
    }
  }

  async #call(method: string, path: string, call: Call): Promise<Json> {
    let status: number
    let text: string
    try {
      const reply = await this.#send(method, path, call)
      status = reply.status
      text = await readAllText(reply.body)
    } catch (error) {
      throw this.#failureOf(error)
    }
    if (status < 200 || status > 299) throw this.#refusalOf(status, text)
    if (text === '') return undefined
    const json = parseJson(text)
    if (json === undefined)
      throw new SwarmError(
        'internal',
        `${method} ${path}: the response from ${this.host} is not JSON`,
      )
    return json
  }

  async #send(method: string, path: string, call: Call): Promise<HttpReply> {
    const socket = await this.#connect()
    call.signal?.addEventListener('abort', () => socket.destroy(), { once: true })
    return exchange(socket, this.#request(method, path, call))
  }

  #request(method: string, path: string, call: Call): HttpRequest {
    const { hostname, port, socketPath, token } = this.#endpoint
    const isStale = method === 'GET' && this.#consistency === 'stale'
    const query = { ...call.query, ...(isStale ? { consistency: 'stale' } : {}) }
    return {
      method,
      target: `${path}${encodeQuery(query)}`,
      headers: {
        // This header tells the daemon that the client knows every spec field. The daemon then
        // removes any field that an update omits. Without the header, the daemon keeps the fields
        // that Docker clients do not know.
        'User-Agent': 'tsswarm',
        Host: socketPath === undefined ? `${hostname}:${port}` : 'tsswarm',
        ...(token === undefined ? {} : { Authorization: `Bearer ${token.text}` }),
        ...(method === 'POST' ? { 'Content-Type': 'application/json' } : {}),
        // The `Tsswarm-Node` header names the node that should handle the request. An older daemon
        // would ignore that header and run the command on its own node. The client therefore also
        // sends a custom `Expect` value that only newer daemons know. An older daemon rejects the
        // request, as HTTP servers do for any unknown `Expect` value.
        ...(this.node === undefined ? {} : { 'Tsswarm-Node': this.node, Expect: 'tsswarm-node' }),
        ...call.headers,
      },
      body: method === 'POST' ? JSON.stringify(call.body ?? {}) : undefined,
    }
  }

  async #connect(): Promise<Duplex> {
    const { hostname, port, socketPath, tls, token } = this.#endpoint
    if (socketPath !== undefined) return connect({ path: socketPath })
    const server = { host: hostname, port, servername: isIP(hostname) ? '' : hostname }
    if (tls === undefined && token !== undefined)
      return (await import('./pinned-tls.ts')).connectPinned(server, token.fingerprint)
    if (tls === undefined) return connect({ host: hostname, port })
    // `node:tls` is loaded lazily, because it takes longer to load than all other modules.
    const { connect: connectTls } = await import('node:tls')
    return connectTls({ ...server, ...tls })
  }

  #refusalOf(status: number, text: string): SwarmError {
    if (status === EXPECTATION_FAILED)
      return new SwarmError(
        'unimplemented',
        `the daemon at ${this.host} runs an older version and cannot use other nodes: upgrade it, or specify the node with --host`,
      )
    const said = textAt(parseJson(text), 'message') || text.trim() || `HTTP status ${status}`
    const hint = said.includes('TLS connections only') ? ': set TSSWARM_TOKEN or --tlscert' : ''
    let message = rewriteDockerCommands(said) + hint
    for (const [id, name] of this.#names) message = message.replaceAll(id, name)
    return new SwarmError(
      CODES.get(status) ?? 'unknown',
      `Error response from daemon: ${message}`,
      { facts: { status } },
    )
  }

  #failureOf(cause: unknown): unknown {
    if (cause instanceof SwarmError || !(cause instanceof Error)) return cause
    const code = systemCodeOf(cause)
    if (code === 'EACCES' || code === 'EPERM')
      return new SwarmError(
        'permission-denied',
        `permission denied at ${this.host}: use sudo, or become a member of the group tsswarm`,
        { cause },
      )
    if (code === 'ENOENT' || code === 'ECONNREFUSED')
      return new SwarmError(
        'unavailable',
        `cannot connect to the tsswarm daemon at ${this.host}. Is it running? Start it with ` +
          `'systemctl start tsswarm' or 'tsswarm daemon'`,
        { cause },
      )
    if (code.endsWith('ALERT_HANDSHAKE_FAILURE') && this.#endpoint.token !== undefined)
      return new SwarmError(
        'unavailable',
        `the daemon at ${this.host} has no certificate for clients with tokens: use a manager that is unlocked and has a leader`,
        { cause },
      )
    const hint =
      code === 'EPIPE' ? ' (the daemon closes the connection if a request is too large)' : ''
    const message = `connection to ${this.host} failed: ${cause.message}${hint}`
    return new SwarmError('unavailable', message, { cause })
  }
}

/**
 * The maximum number of attempts to update an object. An attempt fails with a version conflict if a
 * user or the cluster itself has changed the object since it was read.
 */
const UPDATE_ATTEMPTS_MAX = 5

/**
 * Calls `update`, which does a read-modify-write of an object, and retries on a version conflict.
 */
export async function retryOnConflict<T>(update: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await update()
    } catch (error) {
      const isLate = error instanceof SwarmError && error.message.includes('update out of sequence')
      if (!isLate || attempt === UPDATE_ATTEMPTS_MAX) throw error
    }
  }
}

export type HostFlags = {
  readonly host: string | undefined
  readonly tlscacert: string | undefined
  readonly tlscert: string | undefined
  readonly tlskey: string | undefined
}

/**
 * Returns the daemon's address from the flags, the environment or the default. Throws a usage error
 * for an invalid value.
 */
export function findEndpoint(
  flags: HostFlags,
  env: Readonly<Record<string, string | undefined>>,
): Endpoint {
  const host = [flags.host, env['TSSWARM_HOST'], env['DOCKER_HOST']].find(Boolean) ?? DEFAULT_HOST
  const socketPath = /^unix:\/\/(\/.+)$/.exec(host)?.[1]
  const token = readToken(env['TSSWARM_TOKEN']?.trim() ?? '')
  if (socketPath !== undefined)
    return { host, socketPath, hostname: '', port: 0, tls: undefined, token }
  const match = /^(?:tcp|https):\/\/(\[[^\]]+\]|[^:/]+):(\d+)\/?$/.exec(host)
  const [, hostname, port] = match ?? []
  if (hostname === undefined || port === undefined)
    throw usageError(`--host "${host}" is neither unix:///PATH nor tcp://HOST:PORT`)
  const tls = readTls(flags, env)
  return {
    host,
    socketPath,
    hostname: hostname.replace(/^\[|\]$/g, ''),
    port: Number(port),
    tls,
    token,
  }
}

function readToken(text: string): Endpoint['token'] {
  if (text === '') return undefined
  const { fingerprint } = parseApiToken(text) ?? {}
  if (fingerprint !== undefined) return { text, fingerprint }
  throw usageError('TSSWARM_TOKEN is not a complete token: "tsswarm token create" prints one')
}

/**
 * Reads the TLS certificates and key from the files named by the flags, or from ca.pem, cert.pem
 * and key.pem in TSSWARM_CERT_PATH or DOCKER_CERT_PATH.
 */
function readTls(
  flags: HostFlags,
  env: Readonly<Record<string, string | undefined>>,
): Endpoint['tls'] {
  const folder = env['TSSWARM_CERT_PATH'] ?? env['DOCKER_CERT_PATH']
  const ca = flags.tlscacert ?? (folder && `${folder}/ca.pem`)
  const cert = flags.tlscert ?? (folder && `${folder}/cert.pem`)
  const key = flags.tlskey ?? (folder && `${folder}/key.pem`)
  if (!ca && !cert && !key) return undefined
  if (!ca || !cert || !key)
    throw usageError('--tlscacert, --tlscert and --tlskey must be used together')
  const read = (path: string): string => readPem(path, `TLS file ${path}`)
  return { ca: read(ca), cert: read(cert), key: read(key) }
}

/** Returns filters in Docker's format, or undefined if there are none. */
export function encodeFilters(
  filters: Readonly<Record<string, readonly string[]>>,
): string | undefined {
  const given = Object.entries(filters).filter(([, values]) => values.length > 0)
  return given.length === 0 ? undefined : JSON.stringify(Object.fromEntries(given))
}

function encodeQuery(query: Query): string {
  const given = Object.entries(query).flatMap(([key, value]) =>
    [value ?? []].flat().map((each) => `${encodeURIComponent(key)}=${encodeURIComponent(each)}`),
  )
  return given.length === 0 ? '' : `?${given.join('&')}`
}

/**
 * Matches the start of a quoted `docker …` command in a daemon message. The pattern covers only
 * subcommands that tsswarm also has, such as `docker service`.
 */
const SHARED_COMMANDS =
  /(["'`])docker (?=(?:swarm|node|service|network|secret|config|volume|info|events|login)\b)/g

/**
 * Replaces `docker` commands in a daemon message with their `tsswarm` equivalents. The daemon's
 * messages mention `docker` because it also serves Docker clients.
 */
export function rewriteDockerCommands(message: string): string {
  return message.replaceAll(SHARED_COMMANDS, '$1tsswarm ')
}
