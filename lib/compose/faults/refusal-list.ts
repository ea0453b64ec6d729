/**
 * Runs checks that do not depend on each other, and reports all of their refusals in one error,
 * one on each line. The user can then fix everything at once. Calls may be nested.
 */
import { SwarmError } from '../../errors.ts'

/** The checks stop after this many refusals, so that a large input cannot cause a large error. */
export const LISTED_MAX = 50

/** A counted list fits into the error that one node passes to another (`proto/grpc.ts`). */
const LENGTH_MAX = 6_000

/** Has the code and the facts of its first refusal. */
export class RefusalList extends SwarmError {
  readonly refusals: readonly SwarmError[]

  constructor(first: SwarmError, refusals: readonly SwarmError[], message: string) {
    super(first.code, message, { cause: first, facts: first.facts })
    this.refusals = refusals
  }
}

/** Gathers the refusals of checks that all run, so that the error can count those that it omits. */
export class Refusals {
  readonly #found = new Map<string, SwarmError>()
  readonly #causes = new Set<string>()

  get isEmpty(): boolean {
    return this.#found.size === 0
  }

  /** Returns the result of `work`, or undefined if it is refused. `subject` begins each message. */
  attempt<T>(work: () => T, subject?: string): T | undefined {
    try {
      return work()
    } catch (error) {
      this.add(error, subject)
      return undefined
    }
  }

  /** Keeps the refusals of a SwarmError, and throws any other error. */
  add(error: unknown, subject?: string): void {
    if (!(error instanceof SwarmError) || error.facts['isFatal'] === true) throw error
    for (const cause of listRefusals(error)) {
      // A later check can trip over a value that is listed with its subject already.
      if (subject === undefined && this.#causes.has(cause.message)) continue
      const each =
        subject === undefined
          ? cause
          : new SwarmError(cause.code, `${subject}: ${cause.message}`, { cause })
      this.#causes.add(cause.message)
      if (each.cause instanceof SwarmError) this.#causes.add(each.cause.message)
      if (!this.#found.has(each.message)) this.#found.set(each.message, each)
    }
  }

  toError(): SwarmError | undefined {
    const all = [...this.#found.values()]
    const [first, second] = all
    if (first === undefined || second === undefined) return first
    const lines = [first.message]
    let length = first.message.length
    for (const { message } of all.slice(1, LISTED_MAX)) {
      length += message.length + 1
      if (length > LENGTH_MAX) break
      lines.push(message)
    }
    if (all.length > lines.length) lines.push(`and ${all.length - lines.length} more`)
    return new RefusalList(first, all, lines.join('\n'))
  }

  throwAny(): void {
    const error = this.toError()
    if (error !== undefined) throw error
  }
}

/** Returns the single refusals that an error lists. */
export function listRefusals(error: SwarmError): readonly SwarmError[] {
  return error instanceof RefusalList ? error.refusals : [error]
}

/** Returns one error that lists all of these single refusals. */
export function joinRefusals(first: SwarmError, others: readonly SwarmError[]): SwarmError {
  if (others.length === 0) return first
  const all = [first, ...others]
  const lines = all.slice(0, LISTED_MAX).map(({ message }) => message)
  if (all.length > LISTED_MAX) lines.push(`only the first ${LISTED_MAX} errors are listed`)
  return new RefusalList(first, all, lines.join('\n'))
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
