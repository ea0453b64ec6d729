/** Runs host commands that must succeed, and builds the error for those that fail. */
import { SwarmError } from '../../../lib/errors.ts'
import type { CommandOptions, KeeperClient } from './keeper-client.ts'

/** Matches the number of a failed input line, as `ip`, `bridge` and `nft` report it. */
const FAILED_LINE = /^(?:Command failed -|\/dev\/stdin):(\d+)/m
/** A firewall rule can list thousands of addresses, so only its start is quoted. */
const LINE_LENGTH_MAX = 250

/** Runs the command and returns its output. Throws a SwarmError if its exit code is not 0. */
export async function runOrThrow(
  keeper: Pick<KeeperClient, 'run'>,
  argv: readonly string[],
  options?: CommandOptions,
): Promise<string> {
  const { exitCode, stdout, stderr } = await keeper.run(argv, options)
  if (exitCode === 0) return stdout
  const lines = options?.input?.split('\n') ?? []
  const last = findNeedlessLine(lines, stderr)
  if (last === undefined) throw newCommandFailure(argv, stderr, options?.input)
  // Without `-force`, `ip` has stopped at that line.
  if (argv.includes('-force')) return stdout
  return runOrThrow(keeper, argv, { ...options, input: lines.slice(last).join('\n') })
}

/**
 * An interface has no IPv6 if its MTU is below 1,280, so it cannot and need not be told to make no
 * IPv6 address. If only such lines have failed, returns the number of the last one.
 */
function findNeedlessLine(lines: readonly string[], stderr: string): number | undefined {
  const failed = [...stderr.matchAll(/^(.*)\nCommand failed -:(\d+)$/gm)]
  const isNeedless = ([, complaint = '', number]: RegExpExecArray): boolean =>
    complaint.includes('Address family not supported') &&
    lines[Number(number) - 1]?.endsWith(' addrgenmode none') === true
  const count = stderr.split('Command failed').length - 1
  return count > 0 && failed.filter(isNeedless).length === count
    ? Number(failed.at(-1)?.[2])
    : undefined
}

/**
 * Builds the error for a failed host command, with the command and its first complaint. If the
 * command reads a batch from `input`, the error also quotes the first line that failed. The error
 * is retriable, because the command may have raced with another program changing the host.
 */
export function newCommandFailure(argv: readonly string[], stderr: string, input = ''): SwarmError {
  const lines = stderr.trim().split('\n')
  const complaint = lines.find((line) => !line.startsWith('Warning:')) ?? lines[0] ?? ''
  const number = Number(FAILED_LINE.exec(stderr)?.[1])
  const line = input.split('\n')[number - 1]?.trim().slice(0, LINE_LENGTH_MAX)
  const place = line === undefined ? '' : ` at "${line}"`
  return new SwarmError('internal', `command "${argv.join(' ')}" failed${place}: ${complaint}`, {
    retriable: true,
  })
}
