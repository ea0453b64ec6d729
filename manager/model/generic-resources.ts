/**
 * Generic resources are countable resources of a node other than CPUs and memory, such as GPUs. A
 * node has either a number of resources of one kind, or a list with the name of each resource. A
 * task requests a number of resources. If the node has names for this kind, the task gets some of
 * the named resources. This file parses the values of Docker's flags and selects the names for a
 * task. The scheduler selects the node.
 */
import { SwarmError } from '../../lib/errors.ts'
import { emptyGenericResource, type GenericResource } from '../../proto/gen/types.ts'

type Taken = {
  /** The number of used resources of one kind that have no name. */
  readonly count: number
  /**
   * The number of tasks that hold each named resource. It is 2 while an old task hands the resource
   * over to its successor.
   */
  readonly names: ReadonlyMap<string, number>
}

/** The used generic resources of a node, by kind. */
export type Claims = ReadonlyMap<string, Taken>

export const NO_CLAIMS: Claims = new Map()
const NO_NAMES: ReadonlyMap<string, number> = new Map()

/**
 * The kind of a resource becomes part of the name of an environment variable,
 * `DOCKER_RESOURCE_KIND`. So only these characters are allowed.
 */
const KIND = /^[a-zA-Z0-9_.-]{1,64}$/
const NAME = /^[^\s,=]{1,128}$/
const COUNT = /^-?\d+$/

/**
 * Parses the resources of a node from strings like `KIND=VALUE`, which may be joined by commas. The
 * value is either the number of resources of this kind or the name of one resource. If a string is
 * invalid, the function throws a SwarmError 'invalid-argument' whose message contains the string.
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
      throw refusal(`${kind}=${first}`, 'a number of resources is not negative, and below 2^53')
    return [{ ...emptyGenericResource, kind, count }]
  }
  if (values.some((value) => COUNT.test(value)))
    throw refusal(`${kind}=${values.join(',')}`, 'a kind has one number or names, not both')
  const twice = values.find((value, at) => values.indexOf(value) !== at)
  if (twice !== undefined) throw refusal(`${kind}=${twice}`, 'a name is given once')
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
 * Returns the resources that are assigned to a task with the request `wanted`. The caller has
 * checked that enough resources are free. If the node's resources have names, the first free names
 * in the node's order are used.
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
 * Returns the used resources of a node after a task was added (`sign` 1) or removed (`sign` -1).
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
  // Tasks may still use named resources that were removed from the node's list. Such resources do
  // not reduce the number of free ones.
  const free = named.filter(({ name }) => !taken.names.has(name)).length
  return free - taken.count
}

function refusal(text: string, why: string): SwarmError {
  return new SwarmError('invalid-argument', `generic resource "${text}": ${why}`, {
    facts: { resource: text },
  })
}
