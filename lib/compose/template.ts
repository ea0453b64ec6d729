/**
 * Interpolates variables in text: `$NAME`, `${NAME}`, and the forms with a default (`:-`, `-`), an
 * alternative (`:+`, `+`) or an error (`:?`, `?`). `$$` becomes a single `$`. Defaults may contain
 * variables too.
 */
import { refusal, type SwarmError } from '../errors.ts'
import type { Budget } from './budget.ts'

export type Lookup = (name: string) => string | undefined

export type Substitution = {
  readonly lookup: Lookup
  readonly budget: Budget
  /** Called for each variable that is not set and has no default. */
  readonly onMissing?: (name: string) => void
  /** Whether the text may be a password, in which case errors do not show it. */
  readonly isSecret?: boolean
}

const NAME = /[A-Za-z_][A-Za-z0-9_]*/y
const OPERATOR = /:?[-+?]/y

/**
 * The maximum nesting depth of defaults such as `${A:-${B:-x}}`. It limits the parsing time,
 * because an inner default is parsed again for each enclosing level.
 */
const DEPTH_MAX = 50

/**
 * Returns the text with all variables replaced. Throws SwarmError `invalid-argument` if a variable
 * is malformed, or if a required variable is not set.
 */
export function substitute(template: string, substitution: Substitution, depth = 0): string {
  if (!template.includes('$')) return template
  if (depth > DEPTH_MAX) throw refusal('invalid interpolation: its defaults are nested too deeply')
  let result = ''
  let at = 0
  for (;;) {
    const dollar = template.indexOf('$', at)
    if (dollar < 0) break
    result += template.slice(at, dollar)
    const { text, end } = expand(template, dollar, substitution, depth)
    substitution.budget.spendText(text.length)
    result += text
    at = end
  }
  return result + template.slice(at)
}

type Expansion = { readonly text: string; readonly end: number }

function expand(
  template: string,
  dollar: number,
  substitution: Substitution,
  depth: number,
): Expansion {
  const next = template.charAt(dollar + 1)
  if (next === '$') return { text: '$', end: dollar + 2 }
  if (next === '{') {
    const end = findEnd(template, dollar + 1, substitution)
    const text = expandBraces(template.slice(dollar + 2, end), template, substitution, depth)
    return { text, end: end + 1 }
  }
  const name = matchAt(NAME, template, dollar + 1)
  // A `$` that is not followed by a name is literal text.
  if (name === '') return { text: '$', end: dollar + 1 }
  return { text: lookUp(name, substitution), end: dollar + 1 + name.length }
}

function findEnd(template: string, open: number, substitution: Substitution): number {
  let depth = 0
  for (let at = open; at < template.length; at++) {
    const character = template.charAt(at)
    if (character === '{') depth += 1
    else if (character === '}') depth -= 1
    if (depth === 0) return at
  }
  // The braces are unbalanced. This is allowed in a variable's default value, as in `${NAME:-{}`.
  // Assume that the `${…}` expression ends at the last closing brace in the text.
  const last = template.lastIndexOf('}')
  if (last < open) throw refuseTemplate(template, substitution)
  return last
}

function expandBraces(
  inside: string,
  template: string,
  substitution: Substitution,
  depth: number,
): string {
  const name = matchAt(NAME, inside, 0)
  if (name === '') throw refuseTemplate(template, substitution)
  if (name === inside) return lookUp(name, substitution)
  const operator = matchAt(OPERATOR, inside, name.length)
  if (operator === '') throw refuseTemplate(template, substitution)
  const rest = inside.slice(name.length + operator.length)
  const value = substitution.lookup(name)
  const isThere = value !== undefined && (!operator.startsWith(':') || value !== '')
  if (operator.endsWith('+')) return isThere ? substitute(rest, substitution, depth + 1) : ''
  if (isThere) return value
  const replacement = substitute(rest, substitution, depth + 1)
  if (operator.endsWith('-')) return replacement
  const reason = replacement === '' ? '' : `: ${replacement}`
  throw refusal(`the required variable ${name} is missing a value${reason}`)
}

function lookUp(name: string, { lookup, onMissing }: Substitution): string {
  const value = lookup(name)
  if (value === undefined) onMissing?.(name)
  return value ?? ''
}

function matchAt(pattern: RegExp, text: string, at: number): string {
  pattern.lastIndex = at
  return pattern.exec(text)?.[0] ?? ''
}

function refuseTemplate(template: string, { isSecret = false }: Substitution): SwarmError {
  const shown = template.length > 60 ? `${template.slice(0, 60)}…` : template
  const where = isSecret ? '' : ` in "${shown}"`
  return refusal(`invalid interpolation format${where}: write $$ for a dollar sign`)
}
