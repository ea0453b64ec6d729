/**
 * Builds the error for a failed host command, with the command and the first line of its stderr.
 * The error is retriable, because the command may have raced with another program changing the
 * host.
 */
import { SwarmError } from '../../lib/errors.ts'

export function newCommandFailure(argv: readonly string[], stderr: string): SwarmError {
  return new SwarmError(
    'internal',
    `command "${argv.join(' ')}" failed: ${stderr.trim().split('\n')[0] ?? ''}`,
    { retriable: true },
  )
}
