/**
 * Generic resources are a node's countable resources other than CPUs and memory, such as GPUs. For
 * each kind, a node advertises either a count or a list of names. A task requests a count, and is
 * assigned specific names if the node has them. This file parses the values of Docker's flags and
 * picks the names for a task. The scheduler picks the node.
 */
import { SwarmError } from '../../lib/errors.ts'
import { emptyGenericResource, type GenericResource } from '../../proto/gen/types.ts'

type Taken = {
  /**
   * The number of units in use, for a resource that the node advertises as a plain count (such as
   * `gpu=2`) rather than as a list of names.
   */
  readonly count: number
  /**
   * The number of tasks that hold each named resource. This is normally 1, but it is 2 while an old
   * task hands the resource over to its successor.
   */
  readonly names: ReadonlyMap<string, number>
}

/** A node's generic resources that are in use, by kind. */
export type Claims = ReadonlyMap<string, Taken>

export const NO_CLAIMS: Claims = new Map()
const NO_NAMES: ReadonlyMap<string, number> = new Map()

/**
 * A resource's kind becomes part of an environment variable name (`DOCKER_RESOURCE_KIND`), so only
 * these characters are allowed.
 */
const KIND = /^[a-zA-Z0-9_.-]{1,64}$/
const NAME = /^[^\s,=]{1,128}$/
const COUNT = /^-?\d+$/

/**
 * Parses a node's resources from `KIND=VALUE` strings, which may be comma-separated. The value is
 * either a count or the name of one resource. Throws SwarmError 'invalid-argument', quoting the
 * string, if one is invalid.
 */
export function parseGenericResources(texts: readonly string[]): readonly GenericResource[] {
  const byKind = new Map<string, string[]>()
  for (const text of texts.flatMap((each) => each.split(','))) {
    const at = text.indexOf('=')
    const kind = text.slice(0, Math.max(at, 0))
    const value = text.slice(at + 1)
    if (!isResourceKind(kind) || !NAME.test(value))
      throw refusal(text, 'write KIND=NUMBER or KIND=NAME')
    byKind.set(kind, [...(byKind.get(kind) ?? []), value])
  }
  return [...byKind].flatMap(([kind, values]) => resourcesOf(kind, values))
}

function resourcesOf(kind: string, values: readonly string[]): readonly GenericResource[] {
  const [first = ''] = values
  if (values.length === 1 && COUNT.test(first)) {
    const count = Number(first)
    if (!Number.isSafeInteger(count) || count < 0)
      throw refusal(`${kind}=${first}`, 'the number must not be negative, and must be below 2^53')
    return [{ ...emptyGenericResource, kind, count }]
  }
  if (values.some((value) => COUNT.test(value)))
    throw refusal(
      `${kind}=${values.join(',')}`,
      'a kind can have either one number or names, not both',
    )
  const twice = values.find((value, at) => values.indexOf(value) !== at)
  if (twice !== undefined) throw refusal(`${kind}=${twice}`, 'each name may only be given once')
  return values.map((name) => ({ ...emptyGenericResource, kind, name, count: 1 }))
}

export function isResourceKind(text: string): boolean {
  return KIND.test(text)
}

export function isResourceName(text: string): boolean {
  return NAME.test(text)
}

/**
 * Returns whether enough resources of each kind are free. If the task requests certain resources by
 * name, these must also be free.
 */
export function fitsGeneric(
  wanted: readonly GenericResource[],
  total: readonly GenericResource[],
  claims: Claims,
): boolean {
  return wanted.every(({ kind, name }) => {
    const count = wanted.reduce((sum, each) => sum + (each.kind === kind ? each.count : 0), 0)
    return (
      countLeft(kind, total, claims) >= count && (name === '' || isFree(kind, name, total, claims))
    )
  })
}

function isFree(
  kind: string,
  name: string,
  total: readonly GenericResource[],
  claims: Claims,
): boolean {
  return (
    total.some((each) => each.kind === kind && each.name === name) &&
    claims.get(kind)?.names.has(name) !== true
  )
}

/**
 * Returns the resources to assign to a task that requests `wanted`. The caller must have checked
 * that enough are free. For named resources, the first free names in the node's list are used.
 */
export function claimGeneric(
  wanted: readonly GenericResource[],
  total: readonly GenericResource[],
  claims: Claims,
): readonly GenericResource[] {
  return wanted.flatMap((each) => {
    if (each.count === 0) return []
    const named = total.filter(({ kind, name }) => kind === each.kind && name !== '')
    if (named.length === 0) return [each]
    if (each.name !== '') return named.filter(({ name }) => name === each.name)
    const taken = claims.get(each.kind)?.names ?? NO_NAMES
    const asked = wanted.filter(({ kind }) => kind === each.kind).map(({ name }) => name)
    return named
      .filter(({ name }) => !taken.has(name) && !asked.includes(name))
      .slice(0, each.count)
  })
}

/**
 * `claims` lists a node's generic resources in use. Returns a copy with the resources in `given`
 * added (`sign` 1) or removed (`sign` -1).
 */
export function withClaims(
  claims: Claims,
  given: readonly GenericResource[],
  sign: 1 | -1,
): Claims {
  if (given.length === 0) return claims
  const changed = new Map(claims)
  for (const { kind, name, count } of given) {
    const before = changed.get(kind)
    const names = new Map(before?.names)
    const tasks = (names.get(name) ?? 0) + sign
    if (name === '' || tasks === 0) names.delete(name)
    else names.set(name, tasks)
    const after = { count: (before?.count ?? 0) + (name === '' ? sign * count : 0), names }
    if (after.count === 0 && names.size === 0) changed.delete(kind)
    else changed.set(kind, after)
  }
  return changed
}

function countLeft(kind: string, total: readonly GenericResource[], claims: Claims): number {
  const taken = claims.get(kind) ?? { count: 0, names: NO_NAMES }
  const ofKind = total.filter((each) => each.kind === kind)
  const named = ofKind.filter(({ name }) => name !== '')
  const used = taken.count + taken.names.size
  if (named.length === 0) return ofKind.reduce((sum, { count }) => sum + count, -used)
  // Count the free names directly instead of subtracting the used ones. A task might still hold a
  // named resource that the node no longer offers, and such a resource must not reduce the count.
  const free = named.filter(({ name }) => !taken.names.has(name)).length
  return free - taken.count
}

function refusal(text: string, why: string): SwarmError {
  return new SwarmError('invalid-argument', `generic resource "${text}": ${why}`, {
    facts: { resource: text },
  })
}
