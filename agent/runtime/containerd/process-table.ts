/** Parses the output of `ps` on the host and returns the processes that belong to one container. */
import { SwarmError } from '../../../lib/errors.ts'
import type { ProcessTable } from '../../../proto/gen/container-streams.ts'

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
