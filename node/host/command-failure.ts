/** Runs host commands that must succeed, and builds the error for those that fail. */
import { SwarmError } from '../../lib/errors.ts'
import type { CommandOptions, KeeperClient } from './keeper-client.ts'

/** Runs the command and returns its output. Throws a SwarmError if its exit code is not 0. */
export async function runOrThrow(
  keeper: Pick<KeeperClient, 'run'>,
  argv: readonly string[],
  options?: CommandOptions,
): Promise<string> {
  const { exitCode, stdout, stderr } = await keeper.run(argv, options)
  if (exitCode !== 0) throw newCommandFailure(argv, stderr)
  return stdout
}

/**
 * Builds the error for a failed host command, with the command and the first line of its stderr.
 * The error is retriable, because the command may have raced with another program changing the
 * host.
 */
export function newCommandFailure(argv: readonly string[], stderr: string): SwarmError {
  return new SwarmError(
    'internal',
    `command "${argv.join(' ')}" failed: ${stderr.trim().split('\n')[0] ?? ''}`,
    { retriable: true },
  )
}
