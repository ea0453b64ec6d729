/**
 * A Shape describes how a value is read from Docker's JSON and written to it. The description is
 * the same for both directions, so they always agree. The function `object` creates the Shape of an
 * object from a list of its fields.
 *
 * Fields that Docker does not have are ignored, as in Docker. Fields that Docker has but tsswarm
 * does not support are refused with a message such as `TaskTemplate.PluginSpec is not supported
 * yet`. They are accepted if they are empty, because Docker's clients send many empty fields. The
 * value null means that the field is missing.
 */
import { SwarmError } from '../../../../lib/errors.ts'
import { isObject } from '../../../../lib/json.ts'

/**
 * When a client updates an object, it omits the fields that it does not know. This function returns
 * the client's JSON with these fields added. `before` is the JSON of the object before the update,
 * from which their values are taken. `version` is the client's API version, and 141 stands for
 * 1.41.
 */
export type Keep = (json: unknown, before: unknown, version: number) => unknown

/**
 * A placeholder API version that marks fields that do not exist in Docker's API. Only tsswarm's own
 * clients know these fields.
 */
export const OWN: number = Number.POSITIVE_INFINITY

export type Shape<T> = {
  /**
   * Reads the value from JSON. If the JSON is invalid or not supported, throws an error whose
   * message contains `path`, the name of the field.
   */
  readonly read: (json: unknown, path: string) => T
  readonly write: (value: T) => unknown
  /** Returns whether a field with this value can be omitted in JSON. */
  readonly isEmpty: (value: T) => boolean
  /**
   * When a client updates an object, it omits the fields that it does not know. This function adds
   * these fields with their previous values to the client's JSON. It is undefined if every client
   * knows all fields.
   */
  readonly keep?: Keep | undefined
}

/**
 * Describes how one field of an object is converted from and to JSON. `read` returns the object
 * `value` with the content that the field has in the JSON.
 */
export type Field<T> = {
  readonly read: (value: T, json: unknown, path: string) => T
  /** Returns the content of the field for JSON, or undefined if the field is omitted. */
  readonly write: (value: T) => unknown
  /** The API version in which the field was added. If undefined, every client knows the field. */
  readonly since?: number
  readonly keep?: Keep | undefined
}

export type Fields<T> = Readonly<Record<string, Field<T>>>

/**
 * The maximum depth of nested objects and lists that can count as empty. A deeper value is never
 * considered empty.
 */
const DEPTH_MAX = 16

/**
 * Describes an object by its fields. If a field is missing in the JSON, its value is taken from
 * `absent`.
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
  }
}

/**
 * Returns the same field, marked with the API version in which it was added. Clients with an older
 * version do not know the field.
 */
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
     * Whether the members of this JSON object are options whose names users type, as in `docker run
     * --storage-opt size=10G`. An unknown option is then refused. In other objects, unknown members
     * are ignored.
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
  }
}

/**
 * Returns the functions `some` and `always`, which describe the fields of an object. Fields that
 * are described with `some` are omitted in JSON if they are empty. Those that are described with
 * `always` are never omitted.
 */
export function fieldsOf<T>(): {
  readonly some: <K extends keyof T>(key: K, shape: Shape<T[K]>) => Field<T>
  readonly always: <K extends keyof T>(key: K, shape: Shape<T[K]>) => Field<T>
} {
  const always = <K extends keyof T>(key: K, shape: Shape<T[K]>): Field<T> => ({
    read: (value, json, path) => ({ ...value, [key]: shape.read(json, path) }),
    write: (value) => shape.write(value[key]),
    keep: shape.keep,
  })
  const some = <K extends keyof T>(key: K, shape: Shape<T[K]>): Field<T> => ({
    read: always(key, shape).read,
    write: (value) => (shape.isEmpty(value[key]) ? undefined : shape.write(value[key])),
    keep: shape.keep,
  })
  return { some, always }
}

/**
 * Describes a field that tsswarm does not support. A request that sets this field is refused. It is
 * accepted if the field is empty, or has one of the `harmless` values, which ask for the behaviour
 * that tsswarm has anyway. Replies never contain this field.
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

/**
 * Describes a field that tsswarm does not support. For this field, even an empty value has a
 * meaning, so every request that contains the field is refused.
 */
export function refused<T>(): Field<T> {
  return {
    read: (_value, _json, path) => {
      throw new SwarmError('unimplemented', `${path} is not supported yet`)
    },
    write: () => undefined,
  }
}

/**
 * Describes a field that has the same value in every reply. In a request it must have this value or
 * be empty, because users cannot change it.
 */
export function fixed<T>(value: unknown): Field<T> {
  return { read: unsupported<T>(value).read, write: () => value }
}

/**
 * Changes the description of a field, so that a zero or empty value in a request has the same
 * effect as a missing field: the default value is used.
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

/** A whole number that JavaScript can represent exactly. */
export const integer: Shape<number> = {
  read: (json, path) => {
    if (typeof json !== 'number' || !Number.isSafeInteger(json))
      throw refusal(`${path}: must be a whole number below 2^53`)
    return json
  },
  write: (value) => value,
  isEmpty: (value) => value === 0,
}

/** A whole number that is not negative. */
export const count: Shape<number> = {
  ...integer,
  read: (json, path) => {
    const value = integer.read(json, path)
    if (value < 0) throw refusal(`${path}: ${value} must not be negative`)
    return value
  },
}

/** A whole number from 0 to 2^32 - 1. */
export const count32: Shape<number> = {
  ...integer,
  read: (json, path) => {
    const value = count.read(json, path)
    if (value >= 2 ** 32) throw refusal(`${path}: ${value} is too large`)
    return value
  },
}

export const decimal: Shape<number> = {
  ...integer,
  read: (json, path) => {
    if (typeof json !== 'number') throw refusal(`${path}: must be a number`)
    return json
  },
}

/**
 * A duration, in nanoseconds in JSON and in milliseconds in the stored data. The duration is
 * rounded up, so that a very short one does not become 0.
 */
export const durationMs: Shape<number> = {
  read: (json, path) => {
    const nanoseconds = integer.read(json, path)
    if (nanoseconds < 0) throw refusal(`${path}: a duration must not be negative`)
    return Math.ceil(nanoseconds / 1e6)
  },
  write: (value) => value * 1e6,
  isEmpty: (value) => value === 0,
}

/** Binary data. In JSON it is a string in base64. */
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
    const members = readMembers(json, path)
    return new Map([...members].map(([key, value]) => [key, text.read(value, join(path, key))]))
  },
  write: (value) => Object.fromEntries(value),
  isEmpty: (value) => value.size === 0,
}

/**
 * Describes a string that must be one of several words. The stored value is the same word as in
 * JSON.
 */
export function choice<const V extends string>(
  words: readonly V[],
  options: {
    /** The word that an empty string stands for. If it is not given, an empty string is refused. */
    readonly fallback?: NoInfer<V>
    /**
     * Values that Docker accepts but tsswarm does not support. The error message for them says that
     * they are not supported yet.
     */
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
      throw refusal(`${path}: invalid ${name}: "${word}", use one of ${words.join(', ')}`)
    },
    write: (value) => value,
    isEmpty: (value) => value === options.fallback,
  }
}

/**
 * Describes a boolean that Docker writes as one of two words. The parameter `no` is the word for
 * false, and `yes` is the word for true. An empty string also means false.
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
 * Describes a list. When a client updates an object, each item of a list must be matched with the
 * same item before the update. `keys` contains the names of the fields by which an item is
 * recognised.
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
  }
}

export function maybe<T>(shape: Shape<T>): Shape<T | undefined> {
  return {
    read: shape.read,
    write: (value) => (value === undefined ? undefined : shape.write(value)),
    isEmpty: (value) => value === undefined,
    keep: shape.keep,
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

/**
 * Returns the fields of an object in JSON, except for those that are null. Throws SwarmError
 * `invalid-argument` if the value is not an object.
 */
function readMembers(json: unknown, path: string): ReadonlyMap<string, unknown> {
  if (!isObject(json))
    throw refusal(path === '' ? 'the body must be a JSON object' : `${path}: must be an object`)
  return new Map(Object.entries(json).filter(([, value]) => value !== null))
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

function refusal(message: string): SwarmError {
  return new SwarmError('invalid-argument', message)
}
