/**
 * Generates random HTTP API requests with fast-check. Each request is a variation of a successful
 * request in `api-calls.ts`. The generator adds JSON members, parameters and path segments from
 * Docker's API definition, with valid, nearly valid or invalid values. Requests are plain data, so
 * a test can print a failing request in full.
 */
import fc from 'fast-check'
import { CALLS, type Ids } from './api-calls.ts'
import type { EngineDefinition } from './engine-definition.ts'

export type RandomRequest = {
  readonly method: 'GET' | 'HEAD' | 'POST' | 'PUT' | 'DELETE' | 'PATCH' | 'OPTIONS'
  readonly url: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: string | undefined
}

type Json = Readonly<Record<string, unknown>>

/** Maximum depth of random values. It exceeds the depth of any spec that the API accepts. */
const DEPTH_MAX = 7
const ODD_VALUES: readonly unknown[] = [
  ...[null, true, '', 'x', 'a b', '\u0000', '😀', 'x'.repeat(5_000), '../..', '10.0.0.0/8', '0'],
  ...[-1, 0.5, 2 ** 31, 2 ** 32, 2 ** 53, 1e300, -1e300, [], [null], [[]], {}, { a: 1 }],
  JSON.parse('{"__proto__":{"a":1},"constructor":1}'),
  JSON.parse(`${'['.repeat(500)}${']'.repeat(500)}`),
]
const ODD_PARTS = [
  ...['', 'nothing', 'x'.repeat(600), '%zz', '%00', '%2F..%2F', '__proto__', 'constructor', 'json'],
]
const ODD_FILTERS = [
  ...[
    'x',
    '[1]',
    '{"name":[1]}',
    '{"id":{"a":true}}',
    '{"__proto__":["a"]}',
    '{"label":["=","a="]}',
  ],
  ...['{"until":["1h"]}', '{"until":["9e99"]}', '{"service":["web"]}', '{"desired-state":["x"]}'],
]
const PREFIXES = ['', '', '', '', '/v1.41', '/v1.24', '/v1.50', '/v1.23', '/v1.999999999999', '/vx']
const TYPES = [
  'application/json',
  'application/json',
  'application/json; charset=utf-8',
  'text/x',
  ';',
]
const WORDS = [
  'a',
  'web',
  'here',
  'key',
  'data',
  'front',
  '1',
  '80',
  '1h',
  '10.0.0.0/24',
  'a=b',
  '/a',
]
/**
 * The values for numeric fields in random requests. Large values that the API accepts are mostly
 * avoided, because they could create a service with many replicas and slow the test down.
 */
const NUMBERS = [0, 1, 2, 3, 50, 1_000_000, 2 ** 31, 2 ** 32, 2 ** 53, -1]

/**
 * Returns a generator of random requests. `ids` contains the exec ids that the server assigned
 * while the test was set up.
 */
export function newRandomRequests(
  definition: EngineDefinition,
  operations: readonly string[],
  ids: Ids,
): fc.Arbitrary<RandomRequest> {
  return fc.oneof(
    ...operations.map((operation) => ({
      arbitrary: newRequest(definition, operation, ids),
      // Unimplemented operations are chosen rarely, because the server refuses them without reading
      // their input.
      weight: operation in CALLS ? 8 : 1,
    })),
  )
}

function newRequest(
  definition: EngineDefinition,
  operation: string,
  ids: Ids,
): fc.Arbitrary<RandomRequest> {
  const [method = '', path = ''] = operation.split(' ')
  const { id = 'here', query = '', body } = CALLS[operation] ?? {}
  const parameters = definition.listOperations().includes(operation)
    ? listOf(definition.getOperation(operation)['parameters'])
    : []
  const inQuery = parameters.filter((parameter) => parameter['in'] === 'query')
  const inBody = parameters.find((parameter) => parameter['in'] === 'body')
  const values = new Values(definition)
  return fc
    .record({
      method: rarely(
        methodOf(method),
        fc.constantFrom('GET', 'POST', 'DELETE', 'PATCH', 'OPTIONS'),
      ),
      prefix: fc.constantFrom(...PREFIXES),
      part: rarely(ids.get(id) ?? id, fc.constantFrom(...ODD_PARTS, ...WORDS)),
      query: fc.array(fc.oneof(...inQuery.map(newParameter), fc.constant(query)), { maxLength: 3 }),
      type: fc.constantFrom(...TYPES),
      auth: rarely('', fc.constantFrom('e30', 'x', 'eyJ1c2VybmFtZSI6InUifQ')),
      change: inBody === undefined ? fc.constant({}) : values.of(objectOf(inBody['schema'] ?? {})),
      cut: rarely(0, fc.integer({ min: 1, max: 50 })),
    })
    .map(({ method, prefix, part, query: given, type, auth, change, cut }) => {
      const text = body instanceof Buffer ? body.toString() : JSON.stringify(merge(body, change))
      const hasBody = body !== undefined || inBody !== undefined
      return {
        method,
        url: `${prefix}${path.replace(/\{\w+\}/, part)}?${[query, ...given].join('&')}`,
        headers: {
          ...(hasBody ? { 'content-type': type } : {}),
          ...(auth === '' ? {} : { 'x-registry-auth': auth }),
        },
        body: hasBody ? text?.slice(0, cut === 0 ? undefined : -cut) : undefined,
      }
    })
}

/**
 * Generates random values for the fields in Docker's API definition. Most values match the schema
 * of their field. Some are unusual values that need not match.
 */
class Values {
  readonly #definition: EngineDefinition

  constructor(definition: EngineDefinition) {
    this.#definition = definition
  }

  of(schema: Json, depth = 0): fc.Arbitrary<unknown> {
    const {
      enum: words,
      properties,
      additionalProperties,
      items,
      type,
    } = this.#definition.resolve(schema)
    const odd = fc.constantFrom(...ODD_VALUES)
    if (depth > DEPTH_MAX) return odd
    const next = (inner: unknown): fc.Arbitrary<unknown> => this.of(objectOf(inner), depth + 1)
    if (Array.isArray(words)) return rarely(undefined, odd, fc.constantFrom(...words))
    if (properties !== undefined) {
      const members = Object.entries(objectOf(properties)).map(([name, inner]) =>
        fc.tuple(fc.constant(name), next(inner)),
      )
      const some = fc.array(fc.oneof(...members), { maxLength: 3 })
      return rarely(undefined, odd, some.map(Object.fromEntries))
    }
    if (typeof additionalProperties === 'object')
      return rarely(
        undefined,
        odd,
        fc.dictionary(fc.constantFrom(...WORDS), next(additionalProperties), { maxKeys: 2 }),
      )
    if (type === 'array') return rarely(undefined, odd, fc.array(next(items), { maxLength: 2 }))
    if (type === 'boolean') return rarely(undefined, odd, fc.boolean())
    if (type === 'integer' || type === 'number')
      return rarely(undefined, odd, fc.constantFrom(...NUMBERS))
    return rarely(undefined, odd, fc.constantFrom(...WORDS))
  }
}

function newParameter({ name, type }: Json): fc.Arbitrary<string> {
  const values = name === 'filters' ? ODD_FILTERS : [...NUMBERS, ...WORDS, 'true', 'false', '', '-']
  return fc
    .constantFrom(...values, ...(type === 'boolean' ? ['1', '0'] : []))
    .map((value) => `${name}=${encodeURIComponent(String(value))}`)
}

/** Returns a generator that usually yields `usual` and occasionally draws from `odd`. */
function rarely<T>(
  usual: T,
  odd: fc.Arbitrary<T>,
  arbitrary = fc.constant(usual),
): fc.Arbitrary<T> {
  return fc.oneof({ weight: 15, arbitrary }, { weight: 1, arbitrary: odd })
}

function methodOf(method: string): RandomRequest['method'] {
  return (['HEAD', 'POST', 'PUT', 'DELETE'] as const).find((known) => known === method) ?? 'GET'
}

/**
 * Merges two JSON objects recursively, key by key. If either value is not an object, `change`
 * replaces `base`.
 */
function merge(base: unknown, change: unknown): unknown {
  if (!isObject(base) || !isObject(change)) return change ?? base
  const names = [...new Set([...Object.keys(base), ...Object.keys(change)])]
  return Object.fromEntries(
    names.map((name) => [name, name in change ? merge(base[name], change[name]) : base[name]]),
  )
}

function isObject(value: unknown): value is Json {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

function objectOf(value: unknown): Json {
  return isObject(value) ? value : {}
}

function listOf(value: unknown): readonly Json[] {
  return Array.isArray(value) ? value.map(objectOf) : []
}
