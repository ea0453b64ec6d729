/**
 * PatternBudget bounds the total work of matching users' patterns for one request or task. Even a
 * linear-time engine needs the pattern's length times the text's length, for every text. The work
 * is estimated for the worst case before each match, so the outcome does not depend on the load of
 * the host. A unit of work takes about a nanosecond.
 */
import { refusal, SwarmError } from './errors.ts'
import { compileLinear } from './linear-regexp.ts'

const WORK_MAX = 500_000_000
/** The work of comparing one character of a text with one character of a pattern. */
export const STEP_WORK = 25
const CALL_WORK = 100
/** The linear-time engine makes copies of an expression that has a count, such as `a{8}`. */
const COUNT_FACTOR = 8

/** A compiled expression, and its worst-case work for a text of a given length. */
export type Matcher = {
  readonly test: (text: string) => boolean
  readonly estimateWork: (length: number) => number
}

export class PatternBudget {
  #left = WORK_MAX

  /** Throws SwarmError `invalid-argument` if the budget is used up. `what` names the pattern. */
  spend(work: number, what: string): void {
    this.#left -= work
    if (this.#left < 0)
      throw refusal(`${what}: too complex for this many or such long names, use a simpler pattern`)
  }

  /** Tests the text with the cheapest of the matchers, which all stand for the same expression. */
  test(matchers: readonly Matcher[], text: string, what: string): boolean {
    const works = matchers.map(({ estimateWork }) => estimateWork(text.length))
    const least = Math.min(...works)
    this.spend(CALL_WORK + least, what)
    return matchers[works.indexOf(least)]?.test(text) ?? false
  }
}

/** Throws SwarmError `invalid-argument` if the expression is invalid or not supported. */
export function newLinearMatcher(pattern: string): Matcher {
  const perCharacter = STEP_WORK * pattern.length * (pattern.includes('{') ? COUNT_FACTOR : 1)
  return {
    test: compileLinear(pattern).test,
    estimateWork: (length) => perCharacter * (length + 2),
  }
}

/** Returns undefined if the linear-time engine does not support the expression. */
export function findLinearMatcher(pattern: string): Matcher | undefined {
  try {
    return newLinearMatcher(pattern)
  } catch (error) {
    if (error instanceof SwarmError) return undefined
    throw error
  }
}

/**
 * Returns a matcher on JavaScript's own engine, or undefined if the expression is invalid. This
 * engine is much faster for simple expressions, but it may try every combination of their choices.
 */
export function findBacktrackingMatcher(pattern: string): Matcher | undefined {
  let expression: RegExp
  try {
    expression = new RegExp(pattern)
  } catch {
    return undefined
  }
  const syntax = pattern.replaceAll(/\\./gs, 'x')
  const count = (signs: RegExp): number => syntax.match(signs)?.length ?? 0
  const bars = count(/\|/g)
  // What follows a single group is tried once for each alternative. Several groups multiply.
  const tail = syntax.includes(')') ? syntax.length - syntax.indexOf(')') : 0
  const steps = count(/\(/g) > 1 ? pattern.length * 2 ** bars : pattern.length + bars * tail
  const isGroupRepeated = /\)[*+{]/.test(syntax)
  const perPath = isGroupRepeated ? Number.POSITIVE_INFINITY : steps * 2 ** count(/\?/g)
  // The start of the match, each repetition and each backreference can have any length.
  const starts = syntax.startsWith('^') && bars === 0 ? 0 : 1
  const degree = starts + count(/[*+{]/g) + (pattern.match(/\\[1-9k]/g)?.length ?? 0)
  return {
    test: (text) => expression.test(text),
    estimateWork: (length) => perPath * (length + 2) ** degree,
  }
}
