/**
 * A Shape is a codec that converts a value to and from Docker's JSON. One description serves both
 * directions, so they always agree. The `object` function builds an object's Shape from its fields.
 *
 * Parsing follows these rules:
 * - Unknown fields are ignored, as in Docker.
 * - A null value counts as a missing field.
 * - Docker fields that tsswarm does not support are rejected with an error that names them.
 * - Unsupported fields are accepted if they are empty, because Docker clients send many of those.
 */

import { refusal, SwarmError } from '../../lib/errors.ts'
import { isObject, type Json } from '../../lib/json/json.ts'
import type { RawNumber } from '../../lib/json/large-numbers.ts'

/**
 * A function that adds missing fields to an update from an old client. The client left these fields
 * out because its API version lacks them. The values are copied from `before`, the object's JSON
 * before the update. `version` is the client's API version (141 means 1.41).
 */
export type Keep = (json: unknown, before: unknown, version: number) => unknown

/**
 * The minimum API version of fields that are tsswarm extensions. It is infinite, so that every
 * Docker client counts as too old to know them.
 */
export const OWN: number = Number.POSITIVE_INFINITY

export type Shape<T, J = unknown> = {
  /**
   * Parses the value from JSON. If it is invalid or unsupported, throws an error that names the
   * field by its `path`.
   */
  readonly read: (json: unknown, path: string) => T
  readonly write: (value: T) => J
  /** Returns whether a field with this value can be omitted in JSON. */
  readonly isEmpty: (value: T) => boolean
  /**
   * A function that restores the fields that an old client omitted from an update, by copying them
   * from the stored object. This function is absent if every API version has all the fields.
   */
  readonly keep?: Keep | undefined
  /** The fields of the object, or of each item of the list. It is absent for other values. */
  readonly fields?: Outline | undefined
}

/**
 * Converts one field of an object to and from JSON. `read` takes the object parsed so far and the
 * field's JSON. It returns a copy of the object with the field filled in.
 */
export type Field<T> = {
  readonly read: (value: T, json: unknown, path: string) => T
  /** Returns the field's JSON value, or undefined to omit the field. */
  readonly write: (value: T) => unknown
  /** The API version that introduced the field. If undefined, every client knows the field. */
  readonly since?: number
  readonly keep?: Keep | undefined
  readonly fields?: Outline | undefined
}

export type Fields<T> = Readonly<Record<string, Field<T>>>

/** The fields of an object of any type. A test compares them with docs/docker-fields.md. */
export type Outline = Readonly<
  Record<string, Omit<Field<never>, 'read'> & { readonly read: (...given: never) => unknown }>
>

/**
 * The recursion limit for checking if a JSON value is empty. A more deeply nested value counts as
 * not empty.
 */
const DEPTH_MAX = 16
/** Unknown fields are ignored, but each search for a field passes all of them. */
const FIELDS_MAX = 1_000

/**
 * Builds the JSON codec for an object from the codecs of its fields. `absent` holds the default
 * values for fields that are missing in the JSON.
 */
export function object<T>(
  absent: T,
  fields: Fields<T>,
  options: { readonly required?: readonly string[] } = {},
): Shape<T> {
  return {
    read: (json, path) => {
      const members = readNamed(json, path, fields)
      for (const name of options.required ?? [])
        if (!members.has(name)) throw refusal(`${join(path, name)}: must be given`)
      return readFields({ from: absent, fields, members, path })
    },
    write: (value) => writeFields(value, fields),
    isEmpty: () => false,
    keep: keepUnknown(fields),
    fields,
  }
}

/** Like `object`, for JSON that `rules/api` declares. The compiler compares the fields' names. */
export function declared<T, J>(
  absent: T,
  fields: Readonly<Record<keyof NoInfer<J>, Field<T>>>,
  ...required: readonly (keyof NoInfer<J> & string)[]
): Shape<T, J>
export function declared<T>(absent: T, fields: Fields<T>, ...required: string[]): Shape<T> {
  return object(absent, fields, { required })
}

/** Writes one of Docker's objects as a part of a declared reply. */
export function toJson<T>(shape: Shape<T>, value: T): Json {
  return Object(shape.write(value))
}

/** Marks a field with the API version that introduced it. Older clients do not know the field. */
export function since<T>(version: number, field: Field<T>): Field<T> {
  return { ...field, since: version }
}

function keepUnknown<T>(fields: Fields<T>): Keep {
  return (json, before, version) => {
    if (!isObject(before) || (json !== undefined && !isObject(json))) return json
    const kept: Record<string, unknown> = {}
    for (const [name, field] of Object.entries(fields)) {
      const given = Object.keys(json ?? {}).findLast((each) => isSameName(each, name))
      const value = given === undefined ? undefined : json?.[given]
      const isUnknown = given === undefined && (field.since ?? 0) > version
      const wanted = isUnknown ? before[name] : field.keep?.(value, before[name], version)
      if (wanted !== undefined && wanted !== value) kept[given ?? name] = wanted
    }
    return Object.keys(kept).length === 0 ? json : { ...json, ...kept }
  }
}

/**
 * Describes a field that is a nested object in JSON but is flattened in the stored data: its fields
 * belong directly to the outer object.
 */
export function group<T>(
  fields: Fields<T>,
  options: {
    readonly isAlways?: boolean
    /**
     * Whether the keys of this JSON object are option names that the user typed, as in `docker run
     * --storage-opt size=10G`. If so, unknown keys are rejected rather than ignored.
     */
    readonly isOptions?: boolean
  } = {},
): Field<T> {
  return {
    read: (value, json, path) => {
      const members = readNamed(json, path, fields)
      const other = [...members.keys()].find((name) => !Object.hasOwn(fields, name))
      if (options.isOptions && other !== undefined)
        throw new SwarmError('unimplemented', `${join(path, other)} is not supported yet`)
      return readFields({ from: value, fields, path, members })
    },
    write: (value) => {
      const written = writeFields(value, fields)
      return options.isAlways || Object.keys(written).length > 0 ? written : undefined
    },
    keep: keepUnknown(fields),
    fields,
  }
}

/**
 * Returns two helpers that define a JSON field of the type `T`. A field defined with `some` is
 * omitted from the JSON when it is empty. A field defined with `always` is never omitted.
 */
export function fieldsOf<T>(): {
  readonly some: <K extends keyof T>(key: K, shape: Shape<T[K]>) => Field<T>
  readonly always: <K extends keyof T>(key: K, shape: Shape<T[K]>) => Field<T>
} {
  const always = <K extends keyof T>(key: K, shape: Shape<T[K]>): Field<T> => ({
    read: (value, json, path) => ({ ...value, [key]: shape.read(json, path) }),
    write: (value) => shape.write(value[key]),
    keep: shape.keep,
    fields: shape.fields,
  })
  const some = <K extends keyof T>(key: K, shape: Shape<T[K]>): Field<T> => ({
    read: always(key, shape).read,
    write: (value) => (shape.isEmpty(value[key]) ? undefined : shape.write(value[key])),
    keep: shape.keep,
    fields: shape.fields,
  })
  return { some, always }
}

/**
 * Returns the JSON codec for a field that tsswarm does not support. Replies never contain the
 * field. In a request, the field must be empty or have one of the `harmless` values. A value is
 * harmless if it asks for what tsswarm does anyway.
 */
export function unsupported<T>(...harmless: readonly unknown[]): Field<T> {
  return {
    read: (value, json, path) => {
      const isHarmless = isBlank(json) || harmless.some((other) => isSameJson(json, other))
      if (!isHarmless) throw new SwarmError('unimplemented', `${path} is not supported yet`)
      return value
    },
    write: () => undefined,
  }
}

/** Returns the JSON codec for a field that accepts any value. Replies never contain the field. */
export function ignored<T>(): Field<T> {
  return { read: (value) => value, write: () => undefined }
}

/**
 * Returns the JSON codec for a field that is not configurable. Replies always contain `value`. In a
 * request, the field must be empty or equal to `value`.
 */
export function fixed<T>(value: unknown): Field<T> {
  return { read: unsupported<T>(value).read, write: () => value }
}

/**
 * Wraps a field so that a zero or empty value in a request is treated as missing, and the default
 * applies.
 */
export function unlessBlank<T>(field: Field<T>): Field<T> {
  return {
    ...field,
    read: (value, json, path) => (isBlank(json) ? value : field.read(value, json, path)),
  }
}

export const text: Shape<string> = {
  read: (json, path) => {
    if (typeof json !== 'string') throw refusal(`${path}: must be a string`)
    return json
  },
  write: (value) => value,
  isEmpty: (value) => value === '',
}

export const flag: Shape<boolean> = {
  read: (json, path) => {
    if (typeof json !== 'boolean') throw refusal(`${path}: must be true or false`)
    return json
  },
  write: (value) => value,
  isEmpty: (value) => !value,
}

/** Docker's clients could not decode a reply that has a larger value in a signed field. */
function readSigned({ rawJSON }: RawNumber, path: string): bigint {
  if (BigInt(rawJSON) >= 2n ** 63n) throw refusal(`${path}: ${rawJSON} is too large`)
  return BigInt(rawJSON)
}

/** No amount or limit comes near 2^53, so that stands for all larger ones. */
export const integer: Shape<number> = {
  read: (json, path) => {
    if (JSON.isRawJSON(json))
      return Math.min(Number(readSigned(json, path)), Number.MAX_SAFE_INTEGER)
    if (typeof json !== 'number' || !Number.isSafeInteger(json))
      throw refusal(`${path}: must be a whole number of at most 64 bits`)
    return json
  },
  write: (value) => value,
  isEmpty: (value) => value === 0,
}

export const count: Shape<number> = refine(integer, (value, path) => {
  if (value < 0) throw refusal(`${path}: ${value} must not be negative`)
  return value
})

/** A count that is unsigned in Docker's API. */
export const count64: Shape<number> = {
  ...count,
  read: (json, path) => (JSON.isRawJSON(json) ? Number.MAX_SAFE_INTEGER : count.read(json, path)),
}

/** A counter of which only a change matters. Ansible sends the digits of the time. */
export const counter: Shape<number> = {
  ...count,
  read: (json, path) =>
    JSON.isRawJSON(json) ? Number(BigInt(json.rawJSON) % 10n ** 15n) : count.read(json, path),
}

export const count32: Shape<number> = refine(count, (value, path) => {
  if (value >= 2 ** 32) throw refusal(`${path}: ${value} is too large`)
  return value
})

export const decimal: Shape<number> = {
  ...integer,
  read: (json, path) => {
    if (typeof json !== 'number') throw refusal(`${path}: must be a number`)
    return json
  },
}

/**
 * A duration, given in nanoseconds in JSON and stored in milliseconds. It is rounded up so that a
 * very short duration does not become 0. A very long one is rounded down, so that it keeps to 63 bits.
 */
export const durationMs: Shape<number> = {
  read: (json, path) => {
    if (JSON.isRawJSON(json)) return Number(readSigned(json, path) / 1_000_000n)
    const nanoseconds = integer.read(json, path)
    if (nanoseconds < 0) throw refusal(`${path}: a duration must not be negative`)
    return Math.ceil(nanoseconds / 1e6)
  },
  write: (value) => value * 1e6,
  isEmpty: (value) => value === 0,
}

export const bytes: Shape<Uint8Array> = {
  read: (json, path) => {
    const encoded = text.read(json, path)
    const decoded = Buffer.from(encoded, 'base64')
    if (decoded.toString('base64') !== encoded) throw refusal(`${path}: must be base64`)
    return new Uint8Array(decoded)
  },
  write: (value) => Buffer.from(value).toString('base64'),
  isEmpty: (value) => value.length === 0,
}

export const labels: Shape<ReadonlyMap<string, string>> = {
  read: (json, path) => {
    const read = new Map<string, string>()
    for (const [key, value] of readMembers(json, path))
      read.set(key, text.read(value, join(path, key)))
    return read
  },
  write: (value) => Object.fromEntries(value),
  isEmpty: (value) => value.size === 0,
}

/** Describes a string enum. The value is stored exactly as it appears in JSON. */
export function choice<const V extends string>(
  words: readonly V[],
  options: {
    /** The value to use if the JSON contains `""`. Without this option, `""` is rejected. */
    readonly fallback?: NoInfer<V>
    /** Values that Docker accepts but tsswarm rejects as "not supported yet". */
    readonly unsupported?: readonly string[]
  } = {},
): Shape<V> {
  return {
    read: (json, path) => {
      const word = text.read(json, path)
      const value = word === '' ? options.fallback : words.find((candidate) => candidate === word)
      if (value !== undefined) return value
      if (options.unsupported?.includes(word))
        throw new SwarmError('unimplemented', `${path} "${word}" is not supported yet`)
      const name = path.slice(path.lastIndexOf('.') + 1)
      const valid = words.map((each) => each || '""').join(', ')
      throw refusal(`${path}: invalid ${name}: "${word}", use one of ${valid}`)
    },
    write: (value) => value,
    isEmpty: (value) => value === options.fallback,
  }
}

/**
 * Returns the JSON codec for a boolean that Docker encodes as a string. The parameters `no` and
 * `yes` give the strings for false and true. An empty string is also read as false.
 */
export function either(no: string, yes: string, others: readonly string[]): Shape<boolean> {
  const word = choice([no, yes], { fallback: no, unsupported: others })
  return {
    read: (json, path) => word.read(json, path) === yes,
    write: (value) => (value ? yes : no),
    isEmpty: (value) => !value,
  }
}

/**
 * Builds the JSON codec for a list from the codec of its items. `keys` names the fields that
 * identify an item.
 *
 * The keys are needed for updates from old clients, which omit newer fields. The omitted fields are
 * copied from the stored item that has the same keys.
 */
export function list<T>(shape: Shape<T>, keys: readonly string[] = []): Shape<readonly T[]> {
  const keyOf = (item: unknown): string =>
    JSON.stringify(keys.map((key) => findMember(item, key) || 0))
  return {
    keep: (json, before, version) => {
      const { keep } = shape
      if (keep === undefined || keys.length === 0) return json
      if (!Array.isArray(json) || !Array.isArray(before)) return json
      const known = new Map(before.map((item) => [keyOf(item), item]))
      return json.map((item) => keep(item, known.get(keyOf(item)), version))
    },
    read: (json, path) => {
      if (!Array.isArray(json)) throw refusal(`${path}: must be a list`)
      return json.map((item, at) => shape.read(item, `${path}[${at}]`))
    },
    write: (value) => value.map((item) => shape.write(item)),
    isEmpty: (value) => value.length === 0,
    fields: shape.fields,
  }
}

export function maybe<T>(shape: Shape<T>): Shape<T | undefined> {
  return {
    read: shape.read,
    write: (value) => (value === undefined ? undefined : shape.write(value)),
    isEmpty: (value) => value === undefined,
    keep: shape.keep,
    fields: shape.fields,
  }
}

/**
 * Returns whether a value in JSON is empty: null, zero, false, an empty string, or an object or
 * list that contains only empty values.
 */
export function isBlank(json: unknown, depth = 0): boolean {
  if (json === undefined || json === null || json === '' || json === 0 || json === false)
    return true
  if (typeof json !== 'object' || depth > DEPTH_MAX) return false
  return Object.values(json).every((inner) => isBlank(inner, depth + 1))
}

function readMembers(json: unknown, path: string): ReadonlyMap<string, unknown> {
  if (!isObject(json) || JSON.isRawJSON(json))
    throw refusal(path === '' ? 'the body must be a JSON object' : `${path}: must be an object`)
  const members = new Map<string, unknown>()
  // For a large object, `Object.entries` takes several times as long.
  for (const key of Object.keys(json)) if (json[key] !== null) members.set(key, json[key])
  return members
}

/**
 * Returns the fields of a JSON object. As in Docker, field names are case-insensitive: Docker's
 * Python SDK sends `Mode.replicated` instead of `Mode.Replicated`. If a field occurs twice, the
 * last one counts.
 */
function readNamed<T>(
  json: unknown,
  path: string,
  fields: Fields<T>,
): ReadonlyMap<string, unknown> {
  if (isObject(json) && Object.keys(json).length > FIELDS_MAX)
    throw refusal(
      `${path || 'the body'}: has more than ${FIELDS_MAX} fields: omit the unknown ones`,
    )
  const named = new Map<string, unknown>()
  for (const [name, member] of readMembers(json, path)) {
    const isKnown = Object.hasOwn(fields, name)
    const known = isKnown ? name : Object.keys(fields).find((each) => isSameName(each, name))
    named.set(known ?? name, member)
  }
  return named
}

/**
 * Returns the value of the field with this name, ignoring case. Returns undefined if the field is
 * missing or `json` is not an object.
 */
export function findMember(json: unknown, name: string): unknown {
  if (!isObject(json)) return undefined
  const own = Object.keys(json).findLast((each) => isSameName(each, name))
  return own === undefined ? undefined : json[own]
}

function isSameName(left: string, right: string): boolean {
  return left.length === right.length && left.toLowerCase() === right.toLowerCase()
}

function readFields<T>(source: {
  readonly from: T
  readonly fields: Fields<T>
  readonly members: ReadonlyMap<string, unknown>
  readonly path: string
}): T {
  const { fields, members, path } = source
  let value = source.from
  for (const [name, json] of members) {
    const field = Object.hasOwn(fields, name) ? fields[name] : undefined
    if (field !== undefined) value = field.read(value, json, join(path, name))
  }
  return value
}

function writeFields<T>(value: T, fields: Fields<T>): Record<string, unknown> {
  const written: Record<string, unknown> = {}
  for (const [name, field] of Object.entries(fields)) {
    const json = field.write(value)
    if (json !== undefined) written[name] = json
  }
  return written
}

function isSameJson(left: unknown, right: unknown): boolean {
  if (left === right) return true
  if (typeof left !== 'object' || typeof right !== 'object' || left === null || right === null)
    return isBlank(left) && isBlank(right)
  const a = new Map(Object.entries(left))
  const b = new Map(Object.entries(right))
  return [...new Set([...a.keys(), ...b.keys()])].every((key) => isSameJson(a.get(key), b.get(key)))
}

function join(path: string, name: string): string {
  return path === '' ? name : `${path}.${name}`
}

export type JsonObject = Readonly<Record<string, unknown>>

export function inAnyCase<V>(shape: Shape<V>): Shape<V> {
  return { ...shape, read: (json, path) => shape.read(text.read(json, path).toLowerCase(), path) }
}

/** Returns a shape that passes each value that it has read to `check`, which may also change it. */
export function refine<T>(shape: Shape<T>, check: (value: T, path: string) => T): Shape<T> {
  return { ...shape, read: (json, path) => check(shape.read(json, path), path) }
}
