/**
 * Converts errors to HTTP statuses and Docker's `{"message"}` format. This is the only file that
 * maps errors to statuses. For an unexpected error, the client gets a generic message and the
 * details are logged.
 */

import type { IncomingMessage } from 'node:http'
import { findLosses, findReason, findSubject } from '../lib/docker/refusals.ts'
import { type Code, SwarmError } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import { OWN_PATH, type Refusal } from '../rules/api/operation.ts'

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
  // `aborted` means a version conflict: the object changed after the client read it. The status is
  // 500 to match Docker Swarm. Docker clients recognize the error by its message.
  aborted: 500,
  'out-of-range': 400,
  unimplemented: 501,
  internal: 500,
  unavailable: 503,
  'data-loss': 500,
  unauthenticated: 401,
}

export const NO_CACHE: Readonly<Record<string, string>> = {
  'Cache-Control': 'no-cache, no-store, must-revalidate',
  Pragma: 'no-cache',
}

export type HttpError = {
  readonly status: number
  readonly message: string
  readonly line?: number
}

/**
 * Returns the HTTP status and message for an error. Logs the details if the error is unexpected.
 */
export function toHttpError(error: unknown, log: Log): HttpError {
  if (error instanceof SwarmError) {
    const { code, message, facts } = error
    const { line } = facts
    return { status: STATUS[code], message, ...(typeof line === 'number' && { line }) }
  }
  if (isHttpError(error)) return translate(error)
  const detail = error instanceof Error ? error.stack : String(error)
  log.error({ detail }, 'request tripped an assertion')
  return {
    status: 500,
    message: "the request failed because of a bug in tsswarm, see the node's log",
  }
}

/**
 * Converts an error from the HTTP library. An unsupported content type gets status 400 instead of
 * 415, to match Docker. Other statuses are unchanged.
 */
function translate({ statusCode, message }: FrameworkError): HttpError {
  return statusCode === 415
    ? { status: 400, message: "malformed Content-Type header: must be 'application/json'" }
    : { status: statusCode, message }
}

/** Formats a refusal. Docker's clients get only the message, as they do from Docker. */
export function errorBody(
  { message, line }: HttpError,
  { url = '', headers }: Pick<IncomingMessage, 'url' | 'headers'>,
): string {
  const isOwn = url.startsWith(`${OWN_PATH}/`) || headers['user-agent'] === 'tsswarm'
  const subject = url.startsWith(`${OWN_PATH}/stacks/`) ? findSubject(message) : {}
  const reason = findReason(message)
  const refusal: Refusal = { message, reason, losses: findLosses(message), ...subject, line }
  return `${JSON.stringify(isOwn ? refusal : { message })}\n`
}

/** An error raised by the HTTP library itself, for example for a malformed or oversized request. */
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

/** Returns an error with a status that no code of a SwarmError stands for. */
export function newHttpError(statusCode: number, message: string): Error {
  return Object.assign(new Error(message), { statusCode })
}
