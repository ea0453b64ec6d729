/**
 * The CLI's client for the daemon's HTTP API. It sends requests, and turns refusals into
 * SwarmErrors with Docker's messages. `client-connector.ts` opens its connections.
 */
import { addAbortListener } from 'node:events'
import { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { Reason } from '../lib/docker/refusals.ts'
import { type Code, isCode, SwarmError } from '../lib/errors.ts'
import { type Json, type JsonObject, parseJson } from '../lib/json/json.ts'
import type { Input, Key, Reply, ReplyLine } from '../rules/api/operations.ts'
import { toLossHeaders } from '../rules/data/accepted-losses.ts'
import type { Connector } from './client-connector.ts'
import type { Endpoint } from './client-endpoint.ts'
import { CLIENT_VERSION, checkDaemon } from './daemon-floor.ts'
import { DaemonRefusal, parseRefusal } from './daemon-refusal.ts'
import { exchange, type HttpReply, type HttpRequest, upgrade, uploadTo } from './http.ts'
import { readAllText } from './read-all.ts'
import { formatSshAddress, type SshAddress } from './ssh/address.ts'
import { usageError } from './usage-error.ts'

const CODES: ReadonlyMap<number, Code> = new Map([
  [400, 'invalid-argument'],
  [401, 'unauthenticated'],
  [403, 'permission-denied'],
  [404, 'not-found'],
  [409, 'already-exists'],
  [501, 'unimplemented'],
  [503, 'unavailable'],
])

const PASS_MS = 60_000
const SIGN_IN_CHECK_MS = 3_000
const URL_LENGTH_MAX = 16 * 1_024

const READS = ['GET', 'HEAD']
/** The connectors whose daemon has answered, and is not too old. */
const CHECKED = new WeakSet<Connector>()

/** Jobs and people get their passes here, so these requests need none. */
const PASS_PATHS = ['/tsswarm/v1/passes', '/tsswarm/v1/sign-in/renew']

/** The requests that change the membership of whichever node receives them. */
const MEMBERSHIP_PATHS = [
  '/swarm/init',
  '/swarm/join',
  '/swarm/leave',
  '/tsswarm/v1/backup/restore',
]

/** The parameters of a request. A list repeats its parameter. */
export type Query = Readonly<Record<string, string | readonly string[] | undefined>>
export type Call = {
  readonly query?: Query
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Json
  readonly signal?: AbortSignal
  /** The HTTP method for a request with a streamed response. The default is GET. */
  readonly method?: string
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
  readonly #connector: Connector
  readonly #consistency: Consistency
  /**
   * The name or ID of the node that the daemon forwards requests to. Undefined if the daemon
   * handles them itself.
   */
  readonly node: string | undefined
  /** The volumes whose loss each request accepts. */
  readonly acceptedLosses: readonly string[]
  readonly #names = new Map<string, string>()

  constructor(
    connector: Connector,
    consistency: Consistency = 'linearizable',
    node: string | undefined = undefined,
    acceptedLosses: readonly string[] = [],
  ) {
    this.acceptedLosses = acceptedLosses
    this.#connector = connector
    this.#consistency = consistency
    this.node = node
  }

  /** Returns a client that sends its requests to the given node by way of the connected daemon. */
  atNode(node: string): Client {
    return new Client(this.#connector, this.#consistency, node, this.acceptedLosses)
  }

  /** Returns a client whose requests also accept the loss of these volumes. */
  accepting(volumes: readonly string[]): Client {
    const losses = [...new Set([...this.acceptedLosses, ...volumes])]
    return new Client(this.#connector, this.#consistency, this.node, losses)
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
    const { endpoints } = this.#connector.target
    return endpoints.every(({ kind }) => kind === 'unix') && this.node === undefined
  }

  /** Whether the requests carry the pass of a person. */
  get isSignedIn(): boolean {
    return this.#connector.target.signIn !== undefined
  }

  get host(): string {
    return this.#connector.endpoint.host
  }

  /**
   * Returns a client for the daemon on another host, with the same port as this client. Returns
   * undefined unless this client has a single TCP address. A context names the other managers
   * itself, and their addresses in the swarm say nothing about how SSH reaches them.
   */
  at(hostname: string): Client | undefined {
    const { endpoint, target } = this.#connector
    if (endpoint.kind !== 'tcp' || target.endpoints.length > 1) return undefined
    // The routers behind the API's host choose a manager themselves.
    if (endpoint.isHttps && (endpoint.port === 443 || target.identity || target.signIn))
      return undefined
    const host = `tcp://${hostname.includes(':') ? `[${hostname}]` : hostname}:${endpoint.port}`
    const connector = this.#connector.to({ ...endpoint, host, hostname })
    return new Client(connector, this.#consistency, this.node, this.acceptedLosses)
  }

  /** Returns a client for the daemon at an SSH address. The caller must close it. */
  overSsh(address: SshAddress): Client {
    const connector = this.#connector.to({ kind: 'ssh', host: formatSshAddress(address), address })
    return new Client(connector, this.#consistency, undefined, this.acceptedLosses)
  }

  /** Ends the SSH logins of this client, and of the clients that `atNode` has returned. */
  close(): Promise<void> {
    return this.#connector.close()
  }

  /** Returns a connection to the daemon on which nothing has been sent. */
  async dial(): Promise<Duplex> {
    return (await this.#connector.connect(undefined)).socket
  }

  /** Calls an operation of `/tsswarm/v1`. The other methods are for Docker's API, and for files. */
  ask<K extends Key>(key: K, input: NoInfer<Input<K>>, call?: Call): Promise<Reply<K>>
  ask(key: Key, input: Input<Key>, call: Call = {}): Promise<unknown> {
    const { method, path, query, body } = toRequest(key, input)
    return this.#call(method, path, { ...call, query: { ...query, ...call.query }, body })
  }

  /** Calls an operation whose reply is a stream. */
  askForBytes<K extends Key>(
    key: K,
    input: NoInfer<Input<K>>,
    call: Call = {},
  ): AsyncGenerator<Buffer> {
    const { path, ...request } = toRequest(key, input)
    return this.stream(path, { ...call, ...request })
  }

  async *askForLines<K extends Key>(
    key: K,
    input: NoInfer<Input<K>>,
    call: Call = {},
  ): AsyncGenerator<ReplyLine<K>> {
    const { readLines } = await import('./frames.ts')
    for await (const { data } of readLines(this.askForBytes(key, input, call)))
      yield JSON.parse(data.toString())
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
      if (!(error instanceof SwarmError) && !call.signal?.aborted) await this.#checkSignIn()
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
      const { socket, request } = await this.#open(call.method ?? 'PUT', path, call)
      const { status, body: said } = await uploadTo(socket, { ...request, body: undefined }, body)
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
      const { socket, request } = await this.#open('POST', path, call)
      closeOnAbort(socket, call.signal)
      if (socket instanceof Socket) socket.setNoDelay()
      const reply = await upgrade(socket, request)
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
    const { socket, request } = await this.#open(method, path, call)
    closeOnAbort(socket, call.signal)
    const reply = await exchange(socket, request)
    if (path === '/version') return reply
    try {
      checkDaemon(this.host, reply)
    } catch (error) {
      socket.destroy()
      throw error
    }
    CHECKED.add(this.#connector)
    return reply
  }

  async #open(
    method: string,
    path: string,
    call: Call,
  ): Promise<{ readonly socket: Duplex; readonly request: HttpRequest }> {
    // The daemon would close the connection before the client has read its refusal.
    if (path.length + encodeQuery(call.query ?? {}).length > URL_LENGTH_MAX)
      throw new SwarmError(
        'invalid-argument',
        'a name or filter is too long: a request may have 16 KiB of them',
      )
    // A daemon that is too old could misread a change, so its reply to that would come too late.
    if (!READS.includes(method) && !PASS_PATHS.includes(path) && !CHECKED.has(this.#connector))
      await readAllText(
        (await this.#send('GET', '/_ping', { ...(call.signal && { signal: call.signal }) })).body,
      )
    const bearer = PASS_PATHS.includes(path) ? undefined : await this.#findBearer()
    const { socket, endpoint } = await this.#connector.connect(call.signal)
    if (endpoint !== this.#connector.target.endpoints[0] && MEMBERSHIP_PATHS.includes(path)) {
      socket.destroy()
      throw new SwarmError(
        'failed-precondition',
        `this command would change ${endpoint.host} instead of the context's first manager: name the node with --host`,
      )
    }
    return { socket, request: this.#request(endpoint, bearer, { ...call, method, path }) }
  }

  /** Throws if the sign-in has ended. A manager then closes its streams, and cannot say why. */
  async #checkSignIn(): Promise<void> {
    if (!this.isSignedIn) return
    const signal = AbortSignal.timeout(SIGN_IN_CHECK_MS)
    await new Client(this.#connector).ask('GET /whoami', {}, { signal }).catch((error: unknown) => {
      if (isCode(error, 'unauthenticated')) throw error
    })
  }

  #findBearer(): Promise<string | undefined> {
    const ask = <K extends Key>(key: K, input: Input<K>): Promise<Reply<K>> =>
      new Client(this.#connector).ask(key, input, { signal: AbortSignal.timeout(PASS_MS) })
    return this.#connector.findBearer(
      (body) => ask('POST /passes', { body }),
      (Renewal) => ask('POST /sign-in/renew', { body: { Renewal } }),
    )
  }

  #request(
    endpoint: Endpoint,
    bearer: string | undefined,
    { method, path, ...call }: Call & { readonly method: string; readonly path: string },
  ): HttpRequest {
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
        'Tsswarm-Version': String(CLIENT_VERSION),
        Host: endpoint.kind === 'tcp' ? `${endpoint.hostname}:${endpoint.port}` : 'tsswarm',
        ...(bearer === undefined ? {} : { Authorization: `Bearer ${bearer}` }),
        ...(method === 'POST' ? { 'Content-Type': 'application/json' } : {}),
        ...(this.node === undefined ? {} : { 'Tsswarm-Node': this.node }),
        ...(READS.includes(method) ? {} : toLossHeaders(this.acceptedLosses)),
        ...call.headers,
      },
      body: method === 'POST' ? JSON.stringify(call.body ?? {}) : undefined,
    }
  }

  #refusalOf(status: number, text: string): SwarmError {
    const refusal = parseRefusal(text)
    const hint = refusal.reason === 'tls-only' ? ': set TSSWARM_TOKEN or --tlscert' : ''
    return new DaemonRefusal(CODES.get(status) ?? 'unknown', status, {
      ...refusal,
      message: this.#reword(refusal.message || `HTTP status ${status}`) + hint,
      fault: refusal.fault && this.#reword(refusal.fault),
    })
  }

  #reword(said: string): string {
    let message = rewriteDockerCommands(said)
    for (const [id, name] of this.#names) message = message.replaceAll(id, name)
    return message
  }

  #failureOf(cause: unknown): unknown {
    if (!(cause instanceof SwarmError)) this.#connector.doubt()
    return this.#connector.explain(cause, this.#connector.endpoint)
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
      const isLate = isRefusedFor(error, 'stale-version')
      if (!isLate || attempt === UPDATE_ATTEMPTS_MAX) throw error
    }
  }
}

/** Puts an operation's input into the path, the query and the body of its request. */
export function toRequest<K extends Key>(
  key: K,
  input: NoInfer<Input<K>>,
): Required<Pick<Call, 'method' | 'query' | 'body'>> & { readonly path: string } {
  const { body, ...given }: JsonObject = input
  const [method = '', pattern = ''] = key.split(' ')
  const path = pattern.replaceAll(/:(\w+)/g, (_, name) => encodeURIComponent(String(given[name])))
  const query = Object.entries(given)
    .filter(
      ([name, value]) => value !== undefined && value !== false && !pattern.includes(`:${name}`),
    )
    .map(([name, value]) => [name, [value].flat().map(String)])
  return { method, path: `/tsswarm/v1${path}`, query: Object.fromEntries(query), body }
}

/** Returns whether a request was refused for this reason. */
export function isRefusedFor(error: unknown, reason: Reason): boolean {
  return error instanceof SwarmError && error.facts['reason'] === reason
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

/** The listener ends with the connection, because one signal can outlast many of them. */
function closeOnAbort(socket: Duplex, signal: AbortSignal | undefined): void {
  if (signal === undefined) return
  const listener = addAbortListener(signal, () => socket.destroy())
  socket.once('close', () => listener[Symbol.dispose]())
}
