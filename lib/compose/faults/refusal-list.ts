/**
 * Runs checks that do not depend on each other, and reports all of their refusals in one error,
 * one on each line. The user can then fix everything at once. Calls may be nested.
 */
import { SwarmError } from '../../errors.ts'

/** The checks stop after this many refusals, so that a large input cannot cause a large error. */
export const LISTED_MAX = 50

/** Has the code and the facts of its first refusal. */
class RefusalList extends SwarmError {
  readonly refusals: readonly SwarmError[]

  constructor(first: SwarmError, refusals: readonly SwarmError[]) {
    const lines = refusals.slice(0, LISTED_MAX).map(({ message }) => message)
    if (refusals.length > LISTED_MAX) lines.push(`only the first ${LISTED_MAX} errors are listed`)
    super(first.code, lines.join('\n'), { cause: first, facts: first.facts })
    this.refusals = refusals
  }
}

/** Returns the single refusals that an error lists. */
export function listRefusals(error: SwarmError): readonly SwarmError[] {
  return error instanceof RefusalList ? error.refusals : [error]
}

/** Returns one error that lists all of these single refusals. */
export function joinRefusals(first: SwarmError, others: readonly SwarmError[]): SwarmError {
  return others.length === 0 ? first : new RefusalList(first, [first, ...others])
}

/**
 * Works like `Array.map`, but goes on if `work` throws a SwarmError, and throws all of them at the
 * end. An error with the fact `isFatal` is thrown at once.
 */
export function mapOrRefuse<T, R>(items: Iterable<T>, work: (item: T, index: number) => R): R[] {
  const results: R[] = []
  let refusals: Map<string, SwarmError> | undefined
  let index = 0
  for (const item of items) {
    try {
      results.push(work(item, index++))
    } catch (error) {
      if (!(error instanceof SwarmError) || error.facts['isFatal'] === true) throw error
      refusals ??= new Map()
      for (const each of listRefusals(error))
        if (!refusals.has(each.message)) refusals.set(each.message, each)
      if (refusals.size > LISTED_MAX) break
    }
  }
  const [first, ...others] = refusals?.values() ?? []
  if (first === undefined) return results
  throw joinRefusals(first, others)
}

/** Runs all steps and returns their results, or throws the refusals of all of them. */
export function runOrRefuse<const T extends readonly unknown[]>(
  ...steps: { readonly [K in keyof T]: () => T[K] }
): T
export function runOrRefuse(...steps: readonly (() => unknown)[]): readonly unknown[] {
  return mapOrRefuse(steps, (step) => step())
}
