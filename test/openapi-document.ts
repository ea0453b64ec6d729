/**
 * Reads the server's OpenAPI document, which describes the tsswarm-specific operations. The
 * functions here list those operations and their status codes, and validate replies against the
 * document. A JSON member that is not in the document counts as a violation.
 */
import { Ajv2020, type ValidateFunction } from 'ajv/dist/2020.js'
import { assert } from '../lib/assert.ts'
import { matchOperation } from './engine-definition.ts'

type Json = Readonly<Record<string, unknown>>

const METHODS = ['get', 'head', 'post', 'put', 'delete']

export class OpenApiDocument {
  readonly #root: Json
  readonly #schemas = new Ajv2020({ strict: true, allErrors: true })
  readonly #validators = new Map<string, ValidateFunction>()

  constructor(json: unknown) {
    this.#root = closed(json)
    this.#schemas.addFormat('date-time', (text) => !Number.isNaN(Date.parse(text)))
    this.#schemas.addVocabulary(['components'])
    this.#schemas.addSchema({ $id: 'document', components: this.#root['components'] }, 'document')
  }

  /** Returns all operations, such as `GET /tsswarm/v1/tasks/{id}/health`. */
  listOperations(): readonly string[] {
    return Object.entries(objectOf(this.#root['paths'])).flatMap(([path, methods]) =>
      Object.keys(objectOf(methods))
        .filter((method) => METHODS.includes(method))
        .map((method) => `${method.toUpperCase()} ${path}`),
    )
  }

  findOperation(request: string): string | undefined {
    return matchOperation(this.listOperations(), request)
  }

  /**
   * Returns the HTTP statuses that the API document lists for the operation, excluding those common
   * to all operations.
   */
  listStatuses(operation: string): readonly number[] {
    return Object.keys(this.#responsesOf(operation))
      .filter((status) => status !== 'default')
      .map(Number)
  }

  checkReply(
    operation: string,
    { status, body }: { readonly status: number; readonly body: unknown },
  ): readonly string[] {
    const responses = this.#responsesOf(operation)
    const known = responses[String(status)] ?? (status < 400 ? undefined : responses['default'])
    if (known === undefined) return [`${operation}: status ${status} is not described`]
    const { content } = objectOf(known)
    const [type] = content === undefined ? [] : Object.values(objectOf(content))
    if (type === undefined) return body === '' ? [] : [`${operation}: there is a body`]
    const schema = JSON.stringify(objectOf(type)['schema']).replaceAll('"#/', '"document#/')
    const validate = this.#validators.get(schema) ?? this.#schemas.compile(JSON.parse(schema))
    this.#validators.set(schema, validate)
    return validate(body) ? [] : [`${operation}: ${this.#schemas.errorsText(validate.errors)}`]
  }

  #responsesOf(operation: string): Json {
    const [method = '', path = ''] = operation.split(' ')
    const methods = objectOf(objectOf(this.#root['paths'])[path])
    return objectOf(objectOf(methods[method.toLowerCase()])['responses'])
  }
}

/** Makes the schemas strict, so that an object may have only the members that its schema lists. */
function closed(json: unknown): Json {
  const text = JSON.stringify(json, (_name, value: unknown) =>
    typeof value === 'object' && value !== null && 'properties' in value && 'type' in value
      ? { additionalProperties: false, ...value }
      : value,
  )
  return objectOf(JSON.parse(text))
}

function objectOf(value: unknown): Json {
  assert(typeof value === 'object' && value !== null, 'a part of the document is an object')
  return { ...value }
}
