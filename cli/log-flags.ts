/** The flags that select log lines, and their conversion to the query of the API's log routes. */
import type { FlagSpec, Flags } from './command.ts'
import { parseTimestamp } from './text/units.ts'

/** The flags that `service logs` and `stack logs` have in common. */
export const LOG_FLAGS: readonly FlagSpec[] = [
  { flags: '-f, --follow', help: 'Show new lines as they are written' },
  {
    flags: '--grep <TEXT>',
    help: 'Only show lines that contain TEXT; the nodes search for it',
    ifRepeated: 'search for the rarer text, and pipe the result to grep',
  },
  { flags: '-n, --tail <N>', help: 'Only show the last N lines of each task (default all)' },
  {
    flags: '--since <TIME>',
    help: 'Show logs since a timestamp (2026-01-02T13:23:37Z) or a relative time (1h30m)',
  },
  {
    flags: '--until <TIME>',
    help: 'Show logs before a timestamp or a relative time (10m); cannot be used with --follow',
  },
  { flags: '-t, --timestamps', help: 'Show a timestamp on each line' },
]

/** Returns the query for the selected lines of stdout and stderr. Throws if a time is invalid. */
export function readLogQuery(
  flags: Flags,
  nowMs: number,
): Readonly<Record<string, string | undefined>> {
  return {
    stdout: '1',
    stderr: '1',
    follow: flags.has('follow') ? '1' : undefined,
    timestamps: flags.has('timestamps') ? '1' : undefined,
    since: parseTimestamp(flags.text('since'), 'since', nowMs),
    until: parseTimestamp(flags.text('until'), 'until', nowMs),
    tail: flags.text('tail') ?? 'all',
  }
}
