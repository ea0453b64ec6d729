/**
 * Reads the official Docker Engine API definition (Swagger 2): its operations, their status codes
 * and their reply formats. Tests use it to validate tsswarm's replies. A JSON field that is not in
 * the definition counts as a violation, because its data would never reach Docker's clients. The
 * exceptions are listed in this file.
 */
import { readFileSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import { parse } from 'yaml'
import { assert } from '../lib/assert.ts'
import { ENGINE_API } from './outside-inputs.ts'

type Json = Readonly<Record<string, unknown>>

/**
 * JSON members that are allowed in replies even though the official definition omits them. Each
 * pattern matches the end of a member's path.
 */
const BESIDE: readonly RegExp[] = [
  // Docker's replies contain `NetworksAttachments` and `PreviousSpec`, and its clients read them.
  // The API definition's schemas omit both.
  /^GET \/tasks.*\.NetworksAttachments$/,
  /^GET \/services.*\.PreviousSpec$/,
  // Only tsswarm's own client gets `Notes`, which say where the volumes live.
  /^POST \/services\/(?:create|\{id\}\/update)\.Notes$/,
  // The API definition spells this JSON field `HealthCheck`, but Docker's replies use
  // `Healthcheck`.
  /\.ContainerSpec\.Healthcheck$/,
  /^GET \/networks\/\{id\}\.Services$/,
  /^POST \/(?:secret|config)s\/create\.ID$/,
  /^GET \/exec\/\{id\}\/json\.ExitCode=null$/,
  // The official definition no longer contains `BuilderSize`, but clients with API versions before
  // 1.42 read it.
  /^GET \/system\/df\.BuilderSize$/,
  // Clients with API versions before 1.45 read the fields `Container` and `ContainerConfig`, which
  // Docker's official API definition no longer lists.
  /^GET \/images\/\{name\}\/json\.Container(?:Config)?$/,
  /\.UpdateStatus\.State=rollback_(?:started|paused|completed)$/,
  // API version 1.52 added these fields. The definition is that of version 1.50.
  /^GET \/system\/df\.(?:Image|Container|Volume|BuildCache)Usage$/,
  /^GET \/containers\/json.*\.Health$/,
  /^GET \/containers\/\{id\}\/stats\.os_type$/,
  /^GET \/networks\/\{id\}\.Status$/,
  /\.Resources\.(?:SwapBytes|MemorySwappiness)$/,
  // JSON fields that tsswarm adds to its replies. Docker does not have them.
  /\.EventID$/,
  // Docker has always sent `status`, `id` and `from` with container events, although its API
  // definition omits them.
  /^GET \/events\.(?:status|id|from)$/,
  /^GET \/events\.Type=task$/,
  /^GET \/networks\/\{id\}\.Nodes$/,
  /\.DisruptionBudget$/,
  /^GET \/services.*\.Schedule(?:Status)?$/,
  /\.Dependencies$/,
  /^GET \/services.*\.(?:WaitsFor|Spared)$/,
  /^GET \/(?:services|tasks).*\.Canary$/,
  /^GET \/tasks.*\.Status\.WaitsForVolume$/,
  /^GET \/services.*\.Autoscaling$/,
  /^GET \/services.*\.Following$/,
  /\.DrainDeadline$/,
  /\.WaitForVolumes$/,
  /\.ContainerSpec\.Privileged$/,
  /\.RestartPolicy\.(?:MaxDelay|RestartsServers)$/,
  /\.TaskTemplate\.Disconnect$/,
  /Spec\.Volumes$/,
  /\.Ports\[?.*\.(?:Interface|Address|PreserveSource|Private)$/,
  /^GET \/services.*\.(?:ClosedPorts|PrivatePortsOpenOn)$/,
  /^GET \/services\/\{id\}\.RegistryLogin$/,
  /^GET \/networks\/\{id\}\.Warnings$/,
]

/** Error statuses that any API operation may return (docs/docker-api.md). */
const STATUSES_OF_ALL = [400, 413, 414, 500, 501, 503]
/**
 * Additional error statuses that tsswarm may return for specific operations, although Docker's API
 * definition does not list them.
 */
const STATUSES_BESIDE: Readonly<Record<string, readonly number[]>> = {
  // Status 404 is returned if the volume's driver does not exist, and 409 if its name is taken.
  'POST /volumes/create': [404, 409],
  'GET /containers/{id}/top': [409],
  // When a client asks for an image's registry information, tsswarm can return 409, which Docker
  // never does. The status means that the image was built or loaded on this node, and that other
  // nodes have no way to get it.
  'GET /distribution/{name}/json': [404, 409],
  // Status 404 is returned if a filter names an image that does not exist.
  'GET /images/json': [404],
  'GET /images/get': [404],
  'GET /images/{name}/get': [404],
  'GET /tasks': [404],
  'POST /containers/{id}/attach': [409],
  'POST /containers/{id}/pause': [409],
  'POST /containers/{id}/resize': [409],
  'POST /containers/{id}/start': [403, 409],
  'POST /containers/{id}/restart': [403],
  'POST /containers/{id}/update': [409],
  'POST /containers/{id}/wait': [409],
  'POST /exec/{id}/resize': [409],
  'POST /networks/create': [409],
  'POST /swarm/unlock': [400, 401, 409],
  // Unlike Docker, tsswarm returns 409 for a copy into a stopped container, because it cannot
  // change a stopped container's files.
  'PUT /containers/{id}/archive': [409],
}

export type CheckedReply = {
  readonly status: number
  /** The body of the reply: parsed JSON, or text. */
  readonly body: unknown
  readonly headers?: Readonly<Record<string, unknown>>
}

export class EngineDefinition {
  static #found: EngineDefinition | undefined
  readonly #root: Json
  readonly #operations: readonly string[]

  /**
   * Returns Docker's official Engine API definition, or undefined if the file is missing. The file
   * is not checked into this repository.
   */
  static find(): EngineDefinition | undefined {
    if (EngineDefinition.#found === undefined && ENGINE_API.isThere)
      EngineDefinition.#found = new EngineDefinition(readFileSync(ENGINE_API.path, 'utf8'))
    return EngineDefinition.#found
  }

  constructor(yaml: string) {
    this.#root = objectOf(parse(yaml))
    this.#operations = Object.entries(objectOf(this.#root['paths'])).flatMap(([path, methods]) =>
      Object.keys(objectOf(methods))
        .filter((method) => ['get', 'head', 'post', 'put', 'delete'].includes(method))
        .map((method) => `${method.toUpperCase()} ${path}`),
    )
  }

  /** Returns all operations, such as `GET /services/{id}`. */
  listOperations(): readonly string[] {
    return this.#operations
  }

  /**
   * Returns the operation that matches a request such as `GET /v1.41/services/web?x=1`, or
   * undefined if there is none.
   */
  findOperation(request: string): string | undefined {
    return matchOperation(this.listOperations(), request)
  }

  listStatuses(operation: string): readonly number[] {
    return Object.keys(objectOf(this.getOperation(operation)['responses'])).map(Number)
  }

  getOperation(operation: string): Json {
    const [method = '', path = ''] = operation.split(' ')
    return objectOf(objectOf(objectOf(this.#root['paths'])[path])[method.toLowerCase()])
  }

  /**
   * Validates a reply's status, body and (if given) headers against Docker's API definition, and
   * returns the violations.
   */
  checkReply(operation: string, { status, body, headers }: CheckedReply): readonly string[] {
    const response = objectOf(this.getOperation(operation)['responses'])[String(status)]
    if (response === undefined)
      return [...STATUSES_OF_ALL, ...(STATUSES_BESIDE[operation] ?? [])].includes(status)
        ? this.#check({ $ref: '#/definitions/ErrorResponse' }, body, operation)
        : [`${operation}: status ${status} is not defined`]
    const { schema, headers: wanted = {} } = objectOf(response)
    const missing = Object.keys(objectOf(wanted)).filter(
      (name) => headers !== undefined && headers[name.toLowerCase()] === undefined,
    )
    return [
      ...missing.map((name) => `${operation}: header ${name} is missing`),
      ...(schema === undefined ? [] : this.#check(objectOf(schema), body, operation)),
    ]
  }

  /**
   * Validates a value against the schema with this name in Docker's API definition, and returns the
   * violations.
   */
  checkDefinition(name: string, value: unknown): readonly string[] {
    return this.#check({ $ref: `#/definitions/${name}` }, value, name)
  }

  #check(schema: Json, value: unknown, path: string): readonly string[] {
    const resolved = this.resolve(schema)
    if (BESIDE.some((known) => known.test(`${path}=${value}`))) return []
    if (value === null || value === undefined)
      return resolved['x-nullable'] === true ||
        schema['x-nullable'] === true ||
        isOptional(resolved)
        ? []
        : [`${path}: is null`]
    const { enum: words } = resolved
    if (Array.isArray(words) && !words.some((word) => isDeepStrictEqual(word, value)))
      return [`${path}: ${JSON.stringify(value)} is none of ${words.join(', ')}`]
    switch (resolved['type'] ?? (resolved['properties'] ? 'object' : undefined)) {
      case 'object':
        return this.#checkObject(resolved, value, path)
      case 'array':
        return Array.isArray(value)
          ? value.flatMap((item, at) =>
              this.#check(objectOf(resolved['items']), item, `${path}[${at}]`),
            )
          : [`${path}: is no array`]
      case 'string':
        if (typeof value !== 'string') return [`${path}: is no string`]
        return isTime(resolved) && Number.isNaN(Date.parse(value)) ? [`${path}: is no time`] : []
      case 'boolean':
        return typeof value === 'boolean' ? [] : [`${path}: is no boolean`]
      case 'integer':
        return Number.isInteger(value) ? [] : [`${path}: is no integer`]
      case 'number':
        return typeof value === 'number' ? [] : [`${path}: is no number`]
      default:
        return []
    }
  }

  #checkObject(schema: Json, value: unknown, path: string): readonly string[] {
    if (typeof value !== 'object' || value === null || Array.isArray(value))
      return [`${path}: is no object`]
    const members: Json = { ...value }
    const properties = objectOf(schema['properties'] ?? {})
    const { additionalProperties: additional } = schema
    const isOpen = additional !== undefined || Object.keys(properties).length === 0
    const required = Array.isArray(schema['required']) ? schema['required'] : []
    return [
      ...required
        // The definition requires `UnpackedSize` but does not define it. Docker sends `Size.Unpacked`.
        .filter((name) => !(String(name) in members) && name !== 'UnpackedSize')
        .map((name) => `${path}.${name}: is missing`),
      ...Object.entries(members).flatMap(([name, member]) => {
        const property = properties[name]
        if (property !== undefined)
          return this.#check(objectOf(property), member, `${path}.${name}`)
        const where = `${path}.${name}`
        if (!isOpen)
          return BESIDE.some((known) => known.test(where)) ? [] : [`${where}: is not defined`]
        return typeof additional === 'object' && additional !== null
          ? this.#check({ ...additional }, member, `${path}.${name}`)
          : []
      }),
    ]
  }

  /** Resolves the references of a schema and merges its `allOf` parts. */
  resolve(schema: Json): Json {
    const reference = schema['$ref']
    if (typeof reference === 'string') {
      let found: unknown = this.#root
      for (const part of reference.replace('#/', '').split('/')) found = objectOf(found)[part]
      return this.resolve(objectOf(found))
    }
    const parts = schema['allOf']
    if (!Array.isArray(parts)) return schema
    const resolved = parts.map((part) => this.resolve(objectOf(part)))
    return {
      ...schema,
      ...Object.assign({}, ...resolved),
      properties: Object.assign({}, ...resolved.map(({ properties }) => properties ?? {})),
      required: resolved.flatMap(({ required }) => (Array.isArray(required) ? required : [])),
    }
  }
}

/**
 * Returns whether a value of this type may be null. Go encodes nil slices, maps and pointers as
 * null, but Docker's API definition rarely says so.
 */
function isOptional(schema: Json): boolean {
  return schema['type'] === 'array' || schema['type'] === 'object'
}

/**
 * Returns the operation, such as `GET /services/{id}`, that matches a request, regardless of API
 * version.
 */
export function matchOperation(operations: readonly string[], request: string): string | undefined {
  const [, method = '', path = ''] = /^([A-Z]+) (?:\/v\d+\.\d+)?([^?]*)/.exec(request) ?? []
  const parts = path.split('/')
  const matching = operations.filter((operation) => {
    const [known = '', pattern = ''] = operation.split(' ')
    const wanted = pattern.split('/')
    return (
      known === method &&
      wanted.length === parts.length &&
      wanted.every((part, at) => (part.startsWith('{') ? parts[at] !== '' : part === parts[at]))
    )
  })
  // A request for `/services/create` also matches `/services/{id}`. Prefer the path that ends with
  // a literal segment.
  return matching.find((operation) => !operation.endsWith('}')) ?? matching[0]
}

function isTime({ format }: Json): boolean {
  return format === 'dateTime' || format === 'date-time'
}

function objectOf(value: unknown): Json {
  assert(isObject(value), 'a part of the definition is an object')
  return value
}

function isObject(value: unknown): value is Json {
  return typeof value === 'object' && value !== null
}
