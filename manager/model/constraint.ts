/**
 * Parses placement constraints and checks whether a node satisfies them. The rules are the same as
 * for `--constraint` in SwarmKit. A node must satisfy all of a placement's constraints. A
 * constraint with an unknown key is valid but matches no node. Glob and regular expression
 * metacharacters in values are treated literally.
 */
import { findAddress, findSubnet, isInSubnet, isSameAddress } from '../../lib/cidr.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Node } from '../../proto/gen/objects.ts'
import type { Placement } from '../../proto/gen/specs.ts'

export type Constraint = {
  readonly key: string
  readonly operator: '==' | '!='
  readonly value: string
}

/** The order matters: a constraint that contains both `==` and `!=` is split at `==`. */
const OPERATORS = ['==', '!='] as const
const KEY = /^[a-z_][a-z0-9\-_.]+$/i
const VALUE = /^[a-z0-9:\-_ \t\n\f\r.*()?+[\]\\^$|/]+$/i
const NODE_LABELS = 'node.labels.'
const ENGINE_LABELS = 'engine.labels.'

/**
 * Parses a constraint. Throws SwarmError 'invalid-argument', quoting the text, if it is invalid.
 */
export function parseConstraint(text: string): Constraint {
  for (const operator of OPERATORS) {
    const at = text.indexOf(operator)
    if (at < 0) continue
    const key = text.slice(0, at).trim()
    const value = text.slice(at + operator.length).trim()
    if (!KEY.test(key)) throw refusal(text, `key '${key}' is invalid`)
    if (!VALUE.test(value)) throw refusal(text, `value '${value}' is invalid`)
    return { key, operator, value }
  }
  throw refusal(text, 'constraint expected one operator from ==, !=')
}

const parsed = new WeakMap<Placement, readonly Constraint[]>()

/**
 * Returns a placement's parsed constraints, in order. The result is cached per placement, because
 * the managers check a service's tasks repeatedly.
 */
export function parseConstraints(placement: Placement | undefined): readonly Constraint[] {
  if (placement === undefined || placement.constraints.length === 0) return []
  return parsed.getOrInsertComputed(placement, () => placement.constraints.map(parseConstraint))
}

export function matchesConstraints(constraints: readonly Constraint[], node: Node): boolean {
  return constraints.every((constraint) => matchesConstraint(constraint, node))
}

function matchesConstraint(constraint: Constraint, node: Node): boolean {
  const key = constraint.key.toLowerCase()
  if (key === 'node.ip') return matchesIp(constraint, node)
  const actual = findActual(constraint.key, node)
  if (actual === undefined) return false
  const isEqual = actual.toLowerCase() === constraint.value.toLowerCase()
  return isEqual === (constraint.operator === '==')
}

/**
 * Returns the node's value for a constraint key: '' for a missing label, and undefined if the key
 * is unknown.
 */
function findActual(key: string, node: Node): string | undefined {
  const description = node.description
  switch (key.toLowerCase()) {
    case 'node.id':
      return node.id
    case 'node.hostname':
      return description?.hostname ?? ''
    case 'node.role':
      return node.certificateRole
    case 'node.platform.os':
      return description?.platform?.os ?? ''
    case 'node.platform.arch':
      return description?.platform?.architecture ?? ''
    default:
      return findLabel(key, node)
  }
}

/**
 * Returns the node's label for a key of the form `node.labels.X` or `engine.labels.X`, or '' if the
 * node has no such label. Returns undefined for other keys. The prefix is case-insensitive.
 */
export function findLabel(key: string, node: Node): string | undefined {
  const lower = key.toLowerCase()
  if (lower.startsWith(NODE_LABELS) && key.length > NODE_LABELS.length)
    return node.spec?.annotations?.labels.get(key.slice(NODE_LABELS.length)) ?? ''
  if (lower.startsWith(ENGINE_LABELS) && key.length > ENGINE_LABELS.length)
    return node.description?.engineLabels.get(key.slice(ENGINE_LABELS.length)) ?? ''
  return undefined
}

/** Returns whether the key refers to a label: `node.labels.X` or `engine.labels.X`. */
export function isLabelKey(key: string): boolean {
  const lower = key.toLowerCase()
  return [NODE_LABELS, ENGINE_LABELS].some(
    (prefix) => lower.startsWith(prefix) && key.length > prefix.length,
  )
}

/**
 * Returns whether the node's address satisfies a constraint. The constraint's value must be an IP
 * address or a subnet. Any other value matches no node.
 */
function matchesIp(constraint: Constraint, node: Node): boolean {
  const actual = findAddress(node.status?.addr ?? '')
  const wanted = findAddress(constraint.value)
  const subnet = findSubnet(constraint.value)
  if (wanted === undefined && subnet === undefined) return false
  const isEqual =
    actual !== undefined &&
    ((wanted !== undefined && isSameAddress(actual, wanted)) ||
      (subnet !== undefined && isInSubnet(actual, subnet)))
  return isEqual === (constraint.operator === '==')
}

function refusal(text: string, why: string): SwarmError {
  return new SwarmError('invalid-argument', `invalid placement constraint "${text}": ${why}`, {
    facts: { constraint: text },
  })
}
