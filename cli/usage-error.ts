/**
 * Errors for invalid command lines. The CLI detects them before any request. It exits with code 125
 * for these errors, as Docker does, and 1 for others.
 */
import { SwarmError } from '../lib/errors.ts'

export const USAGE_EXIT_CODE = 125

/** Returns the error for an invalid command line. `run.ts` adds a hint to use `--help`. */
export function usageError(message: string): SwarmError {
  return new SwarmError('invalid-argument', message, { facts: { exitCode: USAGE_EXIT_CODE } })
}

/**
 * Returns an error that only sets the exit code and prints no message, for a command that has
 * already printed its result.
 */
export function exitWith(exitCode: number): SwarmError {
  return new SwarmError('unknown', '', { facts: { exitCode } })
}

export function exitCodeOf(error: unknown): number {
  const code = error instanceof SwarmError ? error.facts['exitCode'] : undefined
  return typeof code === 'number' ? code : 1
}
