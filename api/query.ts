/**
 * Parses query parameters in Docker's formats: booleans, object versions, filters and terminal
 * sizes. Also looks up objects by name, ID or ID prefix.
 */

import { refusal, SwarmError } from '../lib/errors.ts'
import { isObject } from '../lib/json/json.ts'
import {
  findBacktrackingMatcher,
  findLinearMatcher,
  type Matcher,
  PatternBudget,
} from '../lib/pattern-budget.ts'
import type { ApiRequest } from './request.ts'
import { OWN } from './shape/shape.ts'

/**
 * The largest width or height of a terminal, in characters. Linux stores each of them in 16 bits.
 */
const TERMINAL_SIZE_MAX = 65_535

/** Returns the query parameters of a request's URL. */
export function parseQuery(url = ''): URLSearchParams {
  const at = url.indexOf('?')
  return new URLSearchParams(at < 0 ? '' : url.slice(at + 1))
}

/**
 * Returns the value of a boolean parameter. As in Docker, it is false if it is missing, empty, or
 * one of a few words such as `false`, `no` and `0`. Everything else means true.
 */
export function isSet(query: URLSearchParams, name: string): boolean {
  const value = (query.get(name) ?? '').trim().toLowerCase()
  return !['', '0', 'no', 'false', 'none'].includes(value)
}

/**
 * Returns the `version` parameter: the object version that the client's update is based on. Throws
 * if the parameter is missing.
 */
export function getVersion(query: URLSearchParams): number {
  const value = query.get('version') ?? ''
  const version = Number(value)
  if (/^\d+$/.test(value) && Number.isSafeInteger(version)) return version
  throw refusal(`invalid version "${value}": it must be a number`)
}

/**
 * Returns the API version that the client understands. When an older client updates a spec, the
 * server uses this version to preserve the fields that the client does not know. For tsswarm's own
 * client, which knows all fields, the result is higher than any real version.
 */
export function getKnownVersion({
  version,
  headers,
}: Pick<ApiRequest, 'version' | 'headers'>): number {
  return headers['user-agent'] === 'tsswarm' ? OWN : version
}

/**
 * Returns the size of a terminal in characters. The parameters `h` and `w` contain its height and
 * width.
 */
export function getSize(query: URLSearchParams): {
  readonly width: number
  readonly height: number
} {
  const [width, height] = ['w', 'h'].map((name) => {
    const value = query.get(name) ?? ''
    if (/^\d{1,5}$/.test(value) && Number(value) <= TERMINAL_SIZE_MAX) return Number(value)
    throw refusal(`${name}: "${value}" is not the size of a terminal`)
  })
  return { width: width ?? 0, height: height ?? 0 }
}

/** Maps each filter name to its values. Every filter has at least one value. */
export type Filters = ReadonlyMap<string, readonly string[]>

/**
 * Reads the parameter `filters`, such as `{"label":["a","b=c"]}`. Old clients send it in the form
 * `{"label":{"a":true}}`. Throws an error for filters that are not in `known`.
 */
export function getFilters(query: URLSearchParams, known: readonly string[]): Filters {
  const given = query.get('filters') ?? ''
  const filters = new Map<string, readonly string[]>()
  if (given === '') return filters
  for (const [name, json] of Object.entries(parseObject(given))) {
    if (!known.includes(name)) throw refusal(`invalid filter '${name}'`)
    const values = valuesOf(json)
    if (values === undefined) throw refusal(`invalid filter '${name}': its values must be a list`)
    if (values.length > 0) filters.set(name, values)
  }
  return filters
}

/** Throws if the filter has an invalid value, as Docker does. */
export function checkValues(filters: Filters, name: string, valid: readonly string[]): void {
  const wrong = filters.get(name)?.find((value) => !valid.includes(value))
  if (wrong !== undefined) throw refusal(`invalid filter '${name}=${wrong}'`)
}

export function findFlag(filters: Filters, name: string): boolean | undefined {
  const values = filters.get(name)
  if (values === undefined) return undefined
  const [value = '', ...others] = values
  if (others.length === 0 && /^(?:1|t|true)$/i.test(value)) return true
  if (others.length === 0 && /^(?:0|f|false)$/i.test(value)) return false
  throw refusal(`invalid filter '${name}=[${values.join(' ')}]'`)
}

/**
 * Returns whether an object passes a filter. It passes if the request does not contain this filter,
 * or if `accepts` returns true for one of the filter's values.
 */
export function passes(
  filters: Filters,
  name: string,
  accepts: (value: string) => boolean,
): boolean {
  return filters.get(name)?.some(accepts) ?? true
}

const PATTERN_LENGTH_MAX = 4_096
/** Longer expressions must be simple enough for JavaScript's own engine. */
const LINEAR_LENGTH_MAX = 256

type Patterns = {
  readonly budget: PatternBudget
  readonly compiled: Map<string, readonly Matcher[]>
}

/** A request reads its filters once, so the filters stand for the request. */
const patternsOf = new WeakMap<Filters, Patterns>()

/**
 * Returns whether a name passes a filter. It passes if one of the filter's values equals the name,
 * or is a regular expression that matches part of the name. If the request lacks this filter, every
 * name passes. Throws if all calls with these filters together would take too long.
 */
export function passesPattern(filters: Filters, filter: string, name: string): boolean {
  if (!filters.has(filter)) return true
  const patterns = patternsOf.getOrInsertComputed(filters, () => ({
    budget: new PatternBudget(),
    compiled: new Map(),
  }))
  const what = `invalid filter '${filter}'`
  return passes(filters, filter, (value) => {
    if (value === name) return true
    const matchers = patterns.compiled.getOrInsertComputed(value, () => listMatchers(value, what))
    return patterns.budget.test(matchers, name, what)
  })
}

function listMatchers(given: string, what: string): readonly Matcher[] {
  if (given.length > PATTERN_LENGTH_MAX)
    throw refusal(`${what}: a pattern can have at most ${PATTERN_LENGTH_MAX} characters`)
  if (/^[\w/-]*$/.test(given))
    return [{ test: (name) => name.includes(given), estimateWork: (length) => length }]
  // A match can begin and end anywhere, so `.*` at either end only adds work.
  const pattern = given.replace(/^\.\*(?![?*+{])/, '').replace(/(?<!\\)\.\*$/, '')
  const matchers = [
    findBacktrackingMatcher(pattern),
    pattern.length > LINEAR_LENGTH_MAX ? undefined : findLinearMatcher(pattern),
  ].filter((matcher) => matcher !== undefined)
  // As in Docker, a malformed regular expression matches no name.
  return matchers.length > 0 ? matchers : [{ test: () => false, estimateWork: () => 0 }]
}

/**
 * Returns whether an object's labels match every entry of a filter. An entry has the form `key` or
 * `key=value`.
 */
export function passesLabels(
  filters: Filters,
  name: string,
  labels: ReadonlyMap<string, string> | undefined,
): boolean {
  return (filters.get(name) ?? []).every((wanted) => {
    const at = wanted.indexOf('=')
    const key = at < 0 ? wanted : wanted.slice(0, at)
    const value = labels?.get(key)
    return value !== undefined && (at < 0 || value === wanted.slice(at + 1))
  })
}

/**
 * Returns whether a prune may remove an object with these labels. They must match the `label`
 * filter, and must not match the `label!` filter.
 */
export function passesPruneLabels(
  filters: Filters,
  labels: ReadonlyMap<string, string> | undefined,
): boolean {
  const isExcluded = filters.has('label!') && passesLabels(filters, 'label!', labels)
  return !isExcluded && passesLabels(filters, 'label', labels)
}

export type Lookup<T> = {
  /** The object kind to use in error messages, such as `service`. */
  readonly kind: string
  readonly get: (id: string) => T | undefined
  readonly list: () => Iterable<T>
  readonly hasName: (object: T, name: string) => boolean
}

/**
 * Looks up an object by full ID, then by name, then by ID prefix. Throws if the prefix is
 * ambiguous.
 */
export function findObject<T extends { readonly id: string }>(
  lookup: Lookup<T>,
  reference: string,
): T {
  const byId = lookup.get(reference)
  if (byId !== undefined) return byId
  const objects = [...lookup.list()]
  const named = objects.filter((object) => lookup.hasName(object, reference))
  const found =
    named.length > 0 ? named : objects.filter((object) => object.id.startsWith(reference))
  const [first] = found
  if (first === undefined || reference === '')
    throw new SwarmError('not-found', `${lookup.kind} ${reference} not found`)
  if (found.length > 1)
    throw refusal(`${lookup.kind} ${reference} is ambiguous (${found.length} matches found)`)
  return first
}

function parseObject(given: string): Readonly<Record<string, unknown>> {
  let parsed: unknown
  try {
    parsed = JSON.parse(given)
  } catch (error) {
    throw new SwarmError('invalid-argument', 'invalid filter: filters must be JSON', {
      cause: error,
    })
  }
  if (isObject(parsed)) return parsed
  throw refusal('invalid filter: filters must be a JSON object')
}

function valuesOf(json: unknown): readonly string[] | undefined {
  if (Array.isArray(json))
    return json.every((value) => typeof value === 'string') ? json : undefined
  if (typeof json !== 'object' || json === null) return undefined
  return Object.entries(json)
    .filter(([, isWanted]) => isWanted === true)
    .map(([value]) => value)
}
