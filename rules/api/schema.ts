/**
 * The schemas from which the operations of `/tsswarm/v1` are declared, and the validation of a value
 * against one. They are Valibot's, with readonly types and with this project's error messages.
 */
import * as v from 'valibot'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { isObject, type Json, type JsonObject } from '../../lib/json/json.ts'

export type Schema<T = unknown> = v.GenericSchema<T>
export type Infer<S> = S extends Schema<infer T> ? T : unknown
export type Fields = Readonly<Record<string, Schema>>
export type ObjectSchema<T = unknown> = Schema<T> & { readonly entries: Fields }

type Flat<T> = { [K in keyof T]: T[K] }
type ObjectOf<R, O> = Flat<
  { readonly [K in keyof R]: Infer<R[K]> } & { readonly [K in keyof O]?: Infer<O[K]> | undefined }
>

const WHOLE = 'must be a whole number below 2^53'

export const text: Schema<string> = v.string('must be a string')
export const texts: Schema<readonly string[]> = list(text)
export const time: Schema<string> = withKeywords(text, { format: 'date-time' })
export const flag: Schema<boolean> = v.boolean('must be true or false')
export const decimal: Schema<number> = v.number('must be a number')
export const integer: Schema<number> = withKeywords(
  v.pipe(v.number(WHOLE), v.check<number, string>(Number.isSafeInteger, WHOLE)),
  { type: 'integer' },
)
export const count: Schema<number> = v.pipe(
  integer,
  v.minValue(0, ({ input }) => `${input} must not be negative`),
)
export const duration: Schema<number> = about(
  v.pipe(integer, v.minValue(0, 'a duration must not be negative')),
  'in nanoseconds',
)
export const base64: Schema<string> = about(
  v.pipe(
    text,
    v.check(
      (given) => given.length % 4 === 0 && /^[A-Za-z\d+/]*={0,2}$/.test(given),
      'must be base64',
    ),
  ),
  'in base64',
)

/** Valibot's `record` would leave keys such as `constructor` unchecked. */
export const labels: Schema<Readonly<Record<string, string>>> = withKeywords(
  v.custom(
    (json) => isObject(json) && Object.values(json).every((each) => typeof each === 'string'),
    'must be an object of strings',
  ),
  { type: 'object', additionalProperties: { type: 'string' } },
)

/** One of Docker's objects. `api/shape` reads it by Docker's rules. */
export function docker(name: string): Schema<Json> {
  return unchecked({ type: 'object', description: `Docker's ${name}` })
}

/** A value that only the compiler and the OpenAPI document know. */
export function unchecked<T>(keywords: JsonObject): Schema<T> {
  return withKeywords(
    v.custom<T>(() => true),
    keywords,
  )
}

export function about<T>(schema: Schema<T>, description: string): Schema<T> {
  return withKeywords(schema, { description })
}

/** Adds keywords of JSON Schema to the schema's form in the OpenAPI document. */
export function withKeywords<T>(schema: Schema<T>, keywords: JsonObject): Schema<T> {
  return v.pipe(schema, v.metadata(keywords))
}

export function between(min: number, max: number): Schema<number> {
  const message = ({ input }: { input: number }): string =>
    `"${input}" is not from ${min} to ${max}`
  return v.pipe(integer, v.minValue(min, message), v.maxValue(max, message))
}

export function matching(pattern: RegExp, message: string): Schema<string> {
  return v.pipe(text, v.regex(pattern, message))
}

export function choice<const T extends string>(...words: readonly T[]): Schema<T> {
  return v.picklist(
    words,
    ({ received }) => `${received} is none of ${words.filter(Boolean).join(', ')}`,
  )
}

export function list<T>(item: Schema<T>): Schema<readonly T[]> {
  return v.array(item, 'must be a list')
}

export function mapOf<T>(value: Schema<T>): Schema<Readonly<Record<string, T>>> {
  return v.record(v.string(), value)
}

export function either<A, B>(first: Schema<A>, second: Schema<B>): Schema<A | B> {
  return v.union([first, second])
}

export function object<R extends Fields, O extends Fields = Record<never, never>>(
  required: R,
  optional?: O,
): ObjectSchema<ObjectOf<R, O>>
export function object(required: Fields, optional: Fields = {}): ObjectSchema {
  const others = Object.entries(optional).map(([name, field]) => [name, v.optional(field)])
  return v.object({ ...required, ...Object.fromEntries(others) }, 'must be given')
}

/** An object whose fields are all optional. */
export function some<O extends Fields>(fields: O): ObjectSchema<ObjectOf<unknown, O>> {
  return object({}, fields)
}

/** An object with the fields of `base`, and with more. */
export function extend<T, R extends Fields, O extends Fields = Record<never, never>>(
  base: ObjectSchema<T>,
  required: R,
  optional?: O,
): ObjectSchema<Flat<T & ObjectOf<R, O>>>
export function extend(base: ObjectSchema, required: Fields, optional: Fields = {}): ObjectSchema {
  return object({ ...required, ...base.entries }, optional)
}

/** An object with the fields of `base`, except for the named ones. */
export function omit<T, K extends keyof T & string>(
  base: ObjectSchema<T>,
  ...names: readonly K[]
): ObjectSchema<Omit<T, K>>
export function omit(base: ObjectSchema, ...names: readonly string[]): ObjectSchema {
  return object(
    Object.fromEntries(Object.entries(base.entries).filter(([name]) => !names.includes(name))),
  )
}

/** Returns the schema of a field's value, whether the field is optional or not. */
export function unwrap(
  field: Schema & { readonly wrapped?: Schema },
): Schema & { readonly entries?: Fields; readonly item?: Schema } {
  return field.wrapped ?? field
}

/** Returns the value with its type, or throws an error that names the first invalid field. */
export function parse<T>(schema: Schema<T>, json: unknown): T {
  const result = v.safeParse(schema, normalize(schema, json, ''), {
    abortEarly: true,
  })
  if (result.success) return result.output
  const [{ path = [], message }] = result.issues
  const steps = path.map(({ key }) => (typeof key === 'number' ? `[${key}]` : `.${key}`))
  throw refusal(`${steps.join('').slice(1)}: ${message}`)
}

export function newUnknownField(text: string): SwarmError {
  return new SwarmError('invalid-argument', `unknown field ${text}`, { facts: { isUnknown: true } })
}

/** As in Docker, the case of a field's name does not matter, and a null counts as absent. */
function normalize(schema: Schema, json: unknown, path: string): unknown {
  const { entries, item } = unwrap(schema)
  if (item !== undefined && Array.isArray(json))
    return json.map((each, at) => normalize(item, each, `${path}[${at}]`))
  if (unwrap(schema) === labels && isObject(json))
    return Object.fromEntries(Object.entries(json).filter(([, value]) => value !== null))
  if (entries === undefined) return json
  if (!isObject(json))
    throw refusal(path === '' ? 'the body must be a JSON object' : `${path}: must be an object`)
  const fields = new Map(Object.entries(entries).map((each) => [each[0].toLowerCase(), each]))
  const normal: Record<string, unknown> = {}
  for (const [given, value] of Object.entries(json)) {
    const [name = given, field] = fields.get(given.toLowerCase()) ?? []
    const inner = path === '' ? name : `${path}.${name}`
    if (field === undefined) throw newUnknownField(inner)
    if (value !== null) normal[name] = normalize(field, value, inner)
  }
  return normal
}
