/**
 * A lenient reader for JSON in which any member may be missing, such as API and registry responses.
 * The functions read a member by its path. They return an empty value if it is missing or has the
 * wrong type. The JSON is never converted to typed objects, because that would drop unknown fields,
 * which an update must preserve.
 *
 * For strict reading, see `json-fields.ts`.
 */
import { SwarmError } from '../errors.ts'

export type Json =
  string | number | boolean | null | undefined | readonly Json[] | { readonly [name: string]: Json }

export type JsonObject = { readonly [name: string]: Json }

/** Parses the text. Returns undefined if it is not valid JSON. */
export function parseJson(text: string): Json {
  try {
    const value: Json = JSON.parse(text)
    return value
  } catch {
    return undefined
  }
}

/**
 * Parses a JSON object. Throws a SwarmError `data-loss` if the text is anything else. `what` names
 * the data in the error message.
 */
export function parseJsonObject(text: Uint8Array | string, what: string): JsonObject {
  const value = parseJson(typeof text === 'string' ? text : new TextDecoder().decode(text))
  if (isObject(value)) return value
  throw new SwarmError('data-loss', `${what} is not a JSON object`)
}

export function isObject(json: unknown): json is JsonObject {
  return typeof json === 'object' && json !== null && !Array.isArray(json)
}

export function at(json: Json, ...path: readonly string[]): Json {
  let value = json
  for (const name of path) {
    if (!isObject(value) || !Object.hasOwn(value, name)) return undefined
    value = value[name]
  }
  return value ?? undefined
}

export function textAt(json: Json, ...path: readonly string[]): string {
  const value = at(json, ...path)
  return typeof value === 'string' ? value : ''
}

export function numberAt(json: Json, ...path: readonly string[]): number {
  const value = at(json, ...path)
  return typeof value === 'number' ? value : 0
}

export function integerAt(json: Json, ...path: readonly string[]): number {
  const value = at(json, ...path)
  return Number.isSafeInteger(value) ? Number(value) : 0
}

export function flagAt(json: Json, ...path: readonly string[]): boolean {
  return at(json, ...path) === true
}

export function listAt(json: Json, ...path: readonly string[]): readonly Json[] {
  const value = at(json, ...path)
  return Array.isArray(value) ? value : []
}

export function objectsAt(json: Json, ...path: readonly string[]): readonly JsonObject[] {
  return listAt(json, ...path).filter(isObject)
}

export function textsAt(json: Json, ...path: readonly string[]): readonly string[] {
  return listAt(json, ...path).filter((item) => typeof item === 'string')
}

export function objectAt(json: Json, ...path: readonly string[]): JsonObject {
  const value = at(json, ...path)
  return isObject(value) ? value : {}
}

/** Returns the string-valued members of the object at `path`, such as its labels. */
export function labelsAt(json: Json, ...path: readonly string[]): ReadonlyMap<string, string> {
  const entries = Object.entries(objectAt(json, ...path))
  return new Map(
    entries.flatMap(([key, value]) => (typeof value === 'string' ? [[key, value]] : [])),
  )
}

/**
 * Parses the RFC 3339 timestamp at this path. Returns milliseconds, or undefined if the timestamp
 * is missing or invalid.
 */
export function timeAt(json: Json, ...path: readonly string[]): number | undefined {
  const ms = Date.parse(textAt(json, ...path))
  return Number.isNaN(ms) ? undefined : ms
}

/** Returns the object without its undefined members, which JSON cannot represent. */
export function compact<T extends JsonObject>(object: T): T
export function compact(object: JsonObject): JsonObject {
  return Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined))
}

/**
 * Returns a copy of the object with a new value at the path. Missing objects on the path are
 * created. If the value is undefined, the member is removed.
 */
export function setAt(json: Json, path: readonly string[], value: Json): Json {
  const [name, ...rest] = path
  if (name === undefined) return value
  const object = isObject(json) ? json : {}
  return compact({ ...object, [name]: setAt(object[name], rest, value) })
}
