/** Turns the errors of a call into the problem that `manager/certificates` decides on. */
import { messageOf, SwarmError } from '../../lib/errors.ts'
import type { Problem } from '../../manager/certificates/calls.ts'

export class CallError extends Error {
  readonly problem: Problem

  constructor(problem: Problem) {
    super(problem.message)
    this.problem = problem
  }
}

/** A refused value stays refused. Any other error, such as a timeout, may pass. */
export function problemOf(error: unknown): Problem {
  if (error instanceof CallError) return error.problem
  const isTemporary = !(error instanceof SwarmError && error.code === 'invalid-argument')
  // A connection to several addresses fails with one error for each, and has no message itself.
  const cause: unknown = error instanceof Error && error.message === '' ? error.cause : error
  const message = messageOf(cause instanceof AggregateError ? cause.errors[0] : cause)
  return { message, type: '', isTemporary, retryAfterMs: 0 }
}
