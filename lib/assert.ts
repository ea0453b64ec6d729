/**
 * Assertions, which stay enabled in production. A failed assertion is a bug, never a user error. A
 * failure in Raft, the log or the store stops the node. If an assertion fails in one of the
 * leader's control loops, the loop only skips the affected object.
 */

export class AssertionError extends Error {
  constructor(message: string) {
    super(message)
    this.name = 'AssertionError'
  }
}

/**
 * Throws an AssertionError if `condition` is false. The error contains `message` and the values in
 * `facts`.
 */
export function assert(
  condition: boolean,
  message: string,
  facts?: Readonly<Record<string, unknown>>,
): asserts condition {
  if (condition) return
  throw new AssertionError(
    facts === undefined
      ? `assertion failed: ${message}`
      : `assertion failed: ${message} ${factText(facts)}`,
  )
}

/**
 * Marks the default branch of an exhaustive `switch`. The compiler reports an error if a case is
 * missing.
 */
export function unreachable(value: never): never {
  throw new AssertionError(`unreachable: ${JSON.stringify(value)}`)
}

/** Returns the value, or throws an AssertionError if it is undefined. */
export function defined<T>(value: T | undefined, message: string): T {
  assert(value !== undefined, message)
  return value
}

function factText(facts: Readonly<Record<string, unknown>>): string {
  return Object.entries(facts)
    .map(([key, value]) => `${key}=${String(value)}`)
    .join(' ')
}
