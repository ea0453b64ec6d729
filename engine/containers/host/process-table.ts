/** Parses the output of `ps` on the host and returns the processes that belong to one container. */
import { SwarmError } from '../../../lib/errors.ts'
import type { ProcessTable } from '../../../proto/gen/container-streams.ts'

/** Matches options and column names, but not the formats with which `ps` prints a user's text. */
const PS_WORD = /^(?:[\w,:+-]|%cpu|%mem)+$/

/**
 * Splits a user's arguments for `ps`. Refuses those that rename columns or add text to them. Another
 * column could otherwise pass for the process ID, and processes of the host would be shown.
 */
export function parsePsArgs(text: string): readonly string[] {
  const args = text.split(/\s+/)
  const refused = args.find((arg) => !PS_WORD.test(arg))
  if (refused === undefined) return args
  throw new SwarmError('invalid-argument', `ps_args: columns cannot be renamed: "${refused}"`)
}

/**
 * Parses `ps` output and returns the processes whose PIDs are in `pids`. The last column takes the
 * rest of the line, because a command can contain spaces.
 */
export function parseProcessTable(output: string, pids: ReadonlySet<number>): ProcessTable {
  const [head = '', ...lines] = output.split('\n')
  const titles = head.trim().split(/\s+/)
  const at = titles.indexOf('PID')
  if (at < 0) throw new SwarmError('invalid-argument', "Couldn't find PID field in ps output")
  const processes = lines.flatMap((line) => {
    const words = line.trim().split(/\s+/)
    const cells = [...words.slice(0, titles.length - 1), words.slice(titles.length - 1).join(' ')]
    return pids.has(Number(words[at])) ? [{ cells }] : []
  })
  return { titles, processes }
}
