/**
 * Runs `ip` and similar programs and parses the JSON lists they print. The result is a complete
 * list or an error, never a partial list. The daemon recreates anything missing from a list, so a
 * partial one would make it tear down working interfaces and namespaces.
 */
import { Fields } from '../../lib/json/json-fields.ts'
import { newCommandFailure } from '../keeper/client/command-failure.ts'
import type { KeeperClient } from '../keeper/client/keeper-client.ts'

/**
 * Matches the errors that `ip -n` prints if a namespace does not exist or its file is not mounted.
 */
const NO_NAMESPACE = /network namespace "[^"]*"(?:: No such file| failed: Invalid argument)/
/** The kernel may skip entries if a list changes while it is read. `ip` then prints this warning. */
const INTERRUPTED = 'Dump was interrupted'
const ATTEMPTS_MAX = 5

/**
 * Runs a command that prints a JSON list, and returns the objects in that list. The list is empty
 * if the command's network namespace does not exist. Throws a SwarmError after any other failure.
 */
export async function readJson(
  keeper: Pick<KeeperClient, 'run'>,
  argv: readonly string[],
): Promise<readonly Fields[]> {
  for (let attempt = 1; ; attempt++) {
    const { exitCode, stdout, stderr } = await keeper.run(argv)
    const isInterrupted = stderr.includes(INTERRUPTED)
    if (isInterrupted && attempt < ATTEMPTS_MAX) continue
    if (exitCode === 0 && !isInterrupted) return parseList(stdout)
    if (NO_NAMESPACE.test(stderr)) return []
    throw newCommandFailure(argv, stderr)
  }
}

export function parseList(stdout: string): readonly Fields[] {
  const list: unknown = JSON.parse(stdout === '' ? '[]' : stdout)
  return new Fields({ list }).objects('list', (fields) => fields)
}
