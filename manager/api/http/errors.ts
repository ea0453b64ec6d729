/**
 * Converts errors to HTTP statuses and to Docker's format, `{"message"}`. Only this file decides
 * which status an error has. If an error is unexpected, the client gets a general message, and the
 * details are written to the log.
 */
import { type Code, SwarmError } from '../../../lib/errors.ts'
import type { Log } from '../../../lib/log.ts'

const STATUS: Readonly<Record<Code, number>> = {
  ok: 500,
  cancelled: 500,
  unknown: 500,
  'invalid-argument': 400,
  'deadline-exceeded': 503,
  'not-found': 404,
  'already-exists': 409,
  'permission-denied': 403,
  'resource-exhausted': 503,
  'failed-precondition': 400,
  // `aborted` means a version conflict: the object has changed since the client read it. Docker
  // Swarm also answers that with status 500, and Docker's clients recognise it by the message.
  aborted: 500,
  'out-of-range': 400,
  unimplemented: 501,
  internal: 500,
  unavailable: 503,
  'data-loss': 500,
  unauthenticated: 401,
}

/** Headers for replies that clients and proxies must not store. */
export const NO_CACHE: Readonly<Record<string, string>> = {
  'Cache-Control': 'no-cache, no-store, must-revalidate',
  Pragma: 'no-cache',
}

export type HttpError = { readonly status: number; readonly message: string }

/**
 * Returns the HTTP status and the message for an error. If the error is unexpected, its details are
 * written to the log.
 */
export function toHttpError(error: unknown, log: Log): HttpError {
  if (error instanceof SwarmError) return { status: STATUS[error.code], message: error.message }
  if (isHttpError(error)) return translate(error)
  const detail = error instanceof Error ? error.stack : String(error)
  log.error({ detail }, 'request tripped an assertion')
  return { status: 500, message: "the request met a bug in tsswarm, see the node's log" }
}

/**
 * Converts an error of the HTTP library. If the content type of the request is not supported,
 * Docker answers with 400 instead of 415. Other statuses stay the same.
 */
function translate({ statusCode, message }: FrameworkError): HttpError {
  return statusCode === 415
    ? { status: 400, message: "malformed Content-Type header: must be 'application/json'" }
    : { status: statusCode, message }
}

export function errorBody(message: string): string {
  return `${JSON.stringify({ message })}\n`
}

/**
 * An error that the HTTP library reports itself, for example because a request is malformed or too
 * large.
 */
type FrameworkError = { readonly statusCode: number; readonly message: string }

function isHttpError(error: unknown): error is FrameworkError {
  return (
    error instanceof Error &&
    'statusCode' in error &&
    typeof error.statusCode === 'number' &&
    error.statusCode >= 400 &&
    error.statusCode < 500
  )
}
