/** Changes JSON bodies at random places: to odd values, to plausible values, or by new members. */
import { isObject } from '../../lib/json/json.ts'
import type { Random } from '../../lib/random.ts'
import { member } from '../api-client.ts'
import { EngineDefinition } from '../engine-definition.ts'

export type Path = readonly string[]

export const WORDS: readonly string[] = [
  ...['a', 'web', 'shop', 'blog', 'shop_app', 'blog_app', 'shop_key', 'blog_key', 'blog_net'],
  ...['here', 'host', 'bind', '1', '80', '1h', '10.0.0.0/24', 'a=b', '/a', '{{.Service.Name}}'],
]
/** Accepted numbers are small, because thousands of replicas would slow the test down. */
export const NUMBERS: readonly number[] = [0, 1, 2, 3, 20, 1e6, 2 ** 31, 2 ** 32, 2 ** 53, -1]
const ODD: readonly unknown[] = [
  ...[null, true, '', 'a b', '\u0000', '😀', '\ud800', 'x'.repeat(5_000), '../..', '{{', '::/0'],
  ...[-1, 0.5, 2 ** 32, 2 ** 53, 1e300, [], [null], [[]], {}, { a: 1 }],
  JSON.parse('{"__proto__":{"a":1},"constructor":1}'),
  JSON.parse(`${'['.repeat(500)}${']'.repeat(500)}`),
]
const PREFIXES = ['x', 'blog_', '/', 'example.test/', 'example.test:5000/']
const DEPTH_MAX = 7
const definition = EngineDefinition.find()

/** Returns one of the items. */
export function pick<T>(random: Random, items: readonly T[]): T {
  const item = items[random.integer(items.length)]
  if (item === undefined) throw new Error('there is nothing to pick')
  return item
}

/** Returns the paths of a value and of everything in it. */
export function listPaths(value: unknown, path: Path = []): readonly Path[] {
  if (typeof value !== 'object' || value === null || path.length > DEPTH_MAX) return [path]
  return [
    path,
    ...Object.entries(value).flatMap(([key, inner]) => listPaths(inner, [...path, key])),
  ]
}

/** Returns a copy in which `change` has replaced the value at this path. */
export function changeAt(value: unknown, path: Path, change: (old: unknown) => unknown): unknown {
  const [key, ...rest] = path
  if (key === undefined) return change(value)
  if (Array.isArray(value))
    return value.with(Number(key), changeAt(value[Number(key)], rest, change))
  return isObject(value) ? { ...value, [key]: changeAt(value[key], rest, change) } : value
}

/** Returns a value of the same type that takes a few megabytes. */
export function inflate(value: unknown): unknown {
  const text = 'x'.repeat(2_000_000)
  if (Array.isArray(value)) return Array.from({ length: 10_000 }, () => value[0] ?? 'x')
  return isObject(value) ? { ...value, x: text } : text
}

/** Makes one change to a body. `schema` describes the body, if Docker's definition knows it. */
export function mutate(random: Random, body: unknown, schema: unknown): unknown {
  const kind = random.integer(4)
  if (kind === 0) return generate(random, body, schema, 0)
  const paths = listPaths(body)
  if (kind === 1) return changeAt(body, pick(random, paths), () => pick(random, ODD))
  const leaves = paths.filter((path) => typeof member(body, path.join('.')) !== 'object')
  return changeAt(body, pick(random, leaves.length > 0 ? leaves : paths), (old) => {
    if (typeof old === 'number') return pick(random, NUMBERS)
    if (typeof old !== 'string') return !old
    return kind === 2 ? pick(random, PREFIXES) + old : pick(random, WORDS)
  })
}

/** Sets a few members that the schema describes, and keeps the others. */
function generate(random: Random, old: unknown, schema: unknown, depth: number): unknown {
  if (!isObject(schema) || definition === undefined) return old
  if (depth > DEPTH_MAX || random.integer(25) === 0) return pick(random, ODD)
  const { enum: words, properties, additionalProperties, items, type } = definition.resolve(schema)
  const next = (inner: unknown, was?: unknown): unknown => generate(random, was, inner, depth + 1)
  if (Array.isArray(words)) return pick(random, words)
  if (isObject(properties) && Object.keys(properties).length > 0) {
    const made: Record<string, unknown> = isObject(old) ? { ...old } : {}
    for (let count = 1 + random.integer(3); count > 0; count--) {
      const name = pick(random, Object.keys(properties))
      made[name] = next(properties[name], made[name])
    }
    return made
  }
  if (isObject(additionalProperties))
    return { ...(isObject(old) ? old : {}), [pick(random, WORDS)]: next(additionalProperties) }
  if (type === 'array') return Array.from({ length: random.integer(3) }, () => next(items))
  if (type === 'boolean') return random.integer(2) === 0
  return type === 'integer' || type === 'number' ? pick(random, NUMBERS) : pick(random, WORDS)
}
