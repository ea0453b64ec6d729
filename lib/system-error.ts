/**
 * Reads the codes that Node.js puts on the errors of system calls, such as `ENOENT`. The codes of
 * tsswarm's own errors are in `errors.ts`.
 */

/** Returns the code of the error, or an empty string if it has none. */
export function systemCodeOf(error: unknown): string {
  return error instanceof Error && 'code' in error ? String(error.code) : ''
}

/** Returns undefined if the error means that a file does not exist. Throws any other error. */
export function ignoreMissing(error: unknown): undefined {
  if (systemCodeOf(error) === 'ENOENT') return undefined
  throw error
}
