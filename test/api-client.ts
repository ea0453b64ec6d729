/**
 * A test client that sends requests to the HTTP API of a TestBackend, without a socket. It
 * validates every reply. Docker's operations are checked against Docker's official API definition,
 * if that is available. tsswarm's own operations are checked against the server's OpenAPI document.
 *
 * The file also exports `member`, which reads a field of a reply.
 */

import { type ApiServer, newApi } from '../api/server/server.ts'
import { assert } from '../lib/assert.ts'
import { silentLog } from '../lib/log.ts'
import { lazyApiSigner } from '../node/io/lazy-signer.ts'
import { TestBackend, WALL_MS } from './backend.ts'
import { EngineDefinition } from './engine-definition.ts'
import { OpenApiDocument } from './openapi-document.ts'

export type Reply = {
  readonly status: number
  /** The parsed JSON; undefined if the reply does not consist of exactly one JSON value. */
  readonly body: unknown
  readonly text: string
  readonly bytes: Buffer
  readonly headers: Readonly<Record<string, unknown>>
}

const METHODS = ['POST', 'PUT', 'DELETE', 'HEAD'] as const

/** The headers of a valid WebSocket handshake. */
export const WEBSOCKET_HEADERS: Readonly<Record<string, string>> = {
  Connection: 'Upgrade',
  Upgrade: 'websocket',
  'Sec-WebSocket-Version': '13',
  'Sec-WebSocket-Key': Buffer.alloc(16).toString('base64'),
}

export class ApiClient {
  /** All servers have the same document, and its schemas are slow to compile. */
  static #document: OpenApiDocument | undefined
  readonly backend: TestBackend
  readonly #api: ApiServer

  constructor(backend: TestBackend = new TestBackend(), api?: ApiServer) {
    this.backend = backend
    this.#api =
      api ?? newApi({ backend, log: silentLog, signer: lazyApiSigner, wallMs: () => WALL_MS })
  }

  /** Sends a request such as `GET /services`. A body that is not text is sent as JSON. */
  async ask(
    operation: string,
    body?: unknown,
    headers: Readonly<Record<string, string>> = {},
  ): Promise<Reply> {
    const reply = await this.askUnchecked(operation, body, headers)
    const isJson = reply.headers['content-type'] === 'application/json'
    const definition = operation.includes(' /tsswarm/')
      ? await this.readDocument()
      : EngineDefinition.find()
    const bodies = isJson ? parseLines(reply.text) : [reply.text]
    checkReply(definition, operation, { status: reply.status, headers: reply.headers, bodies })
    return reply
  }

  /** Sends a request like `ask`, but does not validate the reply against the API's schema. */
  async askUnchecked(
    operation: string,
    body: unknown,
    headers: Readonly<Record<string, string>>,
  ): Promise<Reply> {
    const [method = '', url = ''] = operation.split(/ (.*)/)
    const isPlain = typeof body === 'string' || body === undefined || body instanceof Buffer
    const payload = isPlain ? body : JSON.stringify(body)
    const reply = await this.#api.inject({
      method: METHODS.find((known) => known === method) ?? 'GET',
      url,
      headers: body === undefined ? headers : { 'content-type': 'application/json', ...headers },
      ...(payload === undefined ? {} : { payload }),
    })
    const isJson = reply.headers['content-type'] === 'application/json'
    const lines = isJson ? parseLines(reply.payload) : []
    const { statusCode: status, payload: text, headers: given } = reply
    const only = lines.length === 1 ? lines[0] : undefined
    return { status, body: only, text, bytes: reply.rawPayload, headers: given }
  }

  /** Returns the server's OpenAPI document, which describes the tsswarm-specific operations. */
  async readDocument(): Promise<OpenApiDocument> {
    ApiClient.#document ??= new OpenApiDocument(
      JSON.parse((await this.#api.inject('/tsswarm/v1/openapi.json')).payload),
    )
    return ApiClient.#document
  }
}

type Definition = Pick<EngineDefinition | OpenApiDocument, 'findOperation' | 'checkReply'>

/** Parses a streamed reply in newline-delimited JSON. */
function parseLines(text: string): readonly unknown[] {
  return text
    .split('\n')
    .filter((line) => line.trim() !== '')
    .map((line) => JSON.parse(line))
}

function checkReply(
  definition: Definition | undefined,
  request: string,
  { bodies, ...reply }: Pick<Reply, 'status' | 'headers'> & { readonly bodies: readonly unknown[] },
): void {
  const operation = definition?.findOperation(request)
  if (definition === undefined || operation === undefined) return
  const faults = bodies.flatMap((body) => definition.checkReply(operation, { ...reply, body }))
  assert(faults.length === 0, 'the reply is as the definition says', { faults: faults.join('; ') })
}

/**
 * Returns the value at a path such as `Version.Index` or `0.ID`, or undefined if it does not exist.
 */
export function member(json: unknown, path: string): unknown {
  let value = json
  for (const name of path.split('.')) {
    if (typeof value !== 'object' || value === null) return undefined
    value = new Map(Object.entries(value)).get(name)
  }
  return value
}

/** Encodes the `filters` query parameter the way Docker clients do. */
export function filters(wanted: Readonly<Record<string, readonly string[]>>): string {
  return `filters=${encodeURIComponent(JSON.stringify(wanted))}`
}
