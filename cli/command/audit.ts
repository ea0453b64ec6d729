/**
 * `tsswarm audit` prints who changed what in the cluster, and who accessed a container
 * (docs/access.md). Entries are printed as they arrive, so the columns have fixed widths.
 */
import { type Json, numberAt, parseJson, textAt } from '../../lib/json/json.ts'
import type { CommandSpec, Invocation } from '../command.ts'
import { readLines } from '../frames.ts'
import { untilInterrupted } from '../interrupt.ts'
import { escapeLine } from '../text/control-characters.ts'
import { parseCount, parseTimestamp } from '../text/units.ts'

const HEADINGS = ['TIME', 'NODE', 'USER', 'FROM', 'RESULT', 'ACTION', 'OBJECT']
const WIDTHS = [20, 10, 10, 15, 10, 28]

export const auditCommand: CommandSpec = {
  name: 'audit',
  summary: 'Show who changed what, across all nodes',
  args: '',
  flags: [
    { flags: '-f, --follow', help: 'Keep printing new entries' },
    {
      flags: '--since <TIME>',
      help: 'Show entries since a timestamp or a relative time, such as 10m',
    },
    {
      flags: '-n, --tail <N>',
      help: 'Number of past entries to show (default 1000, maximum 100000)',
    },
  ],
  examples: ['tsswarm audit --since 24h', 'tsswarm audit --follow --json'],
  run: showAudit,
}

async function showAudit({ flags, world, client }: Invocation): Promise<void> {
  const tail = flags.text('tail')
  const query = {
    since: parseTimestamp(flags.text('since'), 'since', world.nowMs()),
    tail: tail === undefined ? undefined : String(parseCount(tail, 'tail')),
    follow: flags.has('follow') ? '1' : undefined,
  }
  const onBegin = (): void => {
    if (!flags.has('json')) world.print(formatRow(HEADINGS))
  }
  await untilInterrupted(world, async (signal) => {
    const chunks = client.stream('/tsswarm/v1/audit', { query, signal, onBegin })
    for await (const { data } of readLines(chunks)) {
      const entry = parseJson(data.toString('utf8'))
      const warning = textAt(entry, 'Warning')
      if (warning !== '') world.warn(`WARNING: ${warning}`)
      else world.print(flags.has('json') ? JSON.stringify(entry) : formatEntry(entry))
    }
  })
}

function formatEntry(entry: Json): string {
  const text = (name: string): string => textAt(entry, name)
  const skipped = numberAt(entry, 'Skipped')
  const details = [
    text('Command'),
    text('Quota') && `quota: ${text('Quota')}`,
    text('Reason'),
    skipped > 0 && `${skipped} similar requests were left out`,
  ]
  return formatRow([
    text('Time').replace(/\.\d{3}Z$/, 'Z'),
    ...[text('Node'), text('User') || '-', text('From')],
    text('Result') === 'ok' ? 'ok' : `${text('Result')} ${numberAt(entry, 'Status')}`,
    text('Action').replace('/tsswarm/v1', ''),
    [text('Object') || '-', ...details.filter(Boolean).map((each) => `(${each})`)].join(' '),
  ])
}

/**
 * The cells are escaped because API callers choose the names in audit entries, and could use a line
 * break to forge a row.
 */
function formatRow(cells: readonly string[]): string {
  return cells.map((cell, at) => escapeLine(cell).padEnd(WIDTHS[at] ?? 0)).join('  ')
}
