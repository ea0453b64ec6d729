/**
 * SwarmError is the only error type for requests that are refused or cannot be carried out. Its
 * codes are named after gRPC's status codes. `proto/grpc.ts` converts the code to a gRPC status,
 * and `api/errors.ts` converts it to Docker's HTTP status. Bugs throw an
 * AssertionError (`lib/assert.ts`), never a SwarmError.
 */

/** The names of gRPC's status codes, in numeric order (0 to 16). */
export const CODES = [
  'ok',
  'cancelled',
  'unknown',
  'invalid-argument',
  'deadline-exceeded',
  'not-found',
  'already-exists',
  'permission-denied',
  'resource-exhausted',
  'failed-precondition',
  'aborted',
  'out-of-range',
  'unimplemented',
  'internal',
  'unavailable',
  'data-loss',
  'unauthenticated',
] as const

export type Code = (typeof CODES)[number]

export type ErrorOptions = {
  readonly cause?: unknown
  /** Whether the failed call is safe to retry, with no risk of taking effect twice. */
  readonly retriable?: boolean
  /**
   * Structured context for the error, such as names, IDs and indexes. These values appear in logs
   * and tests, and must never contain a secret.
   */
  readonly facts?: Readonly<Record<string, string | number | boolean | undefined>>
}

export class SwarmError extends Error {
  readonly code: Code
  readonly retriable: boolean
  readonly facts: Readonly<Record<string, string | number | boolean | undefined>>

  constructor(code: Code, message: string, options: ErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.name = 'SwarmError'
    this.code = code
    this.retriable = options.retriable ?? false
    this.facts = options.facts ?? {}
  }
}

/** Returns the error for a refused request. The caller throws the error. */
export function refusal(message: string, code: Code = 'invalid-argument'): SwarmError {
  return new SwarmError(code, message)
}

/** Returns whether the error is a SwarmError with this code. */
export function isCode(error: unknown, code: Code): error is SwarmError {
  return error instanceof SwarmError && error.code === code
}

/** Returns the message of a thrown value, which may not be an Error. */
export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}

/** Runs `work`. If it throws a SwarmError, puts `what` and a colon in front of the message. */
export function withErrorContext<T>(what: string, work: () => T): T {
  try {
    return work()
  } catch (cause) {
    if (!(cause instanceof SwarmError)) throw cause
    throw new SwarmError(cause.code, `${what}: ${cause.message}`, { cause })
  }
}

/** A `catch` handler that ignores SwarmError `not-found`, and rethrows all other errors. */
export function ignoreNotFound(error: unknown): undefined {
  if (!isCode(error, 'not-found')) throw error
}

/** A `catch` handler that ignores every SwarmError, and rethrows all other errors. */
export function ignoreRefusal(error: unknown): undefined {
  if (!(error instanceof SwarmError)) throw error
}
