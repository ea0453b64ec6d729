/**
 * `tsswarm audit` prints who changed what in the cluster, and who accessed a container
 * (docs/audit-log.md). Entries are printed as they arrive, so the columns have fixed widths.
 */
import type { AuditEntry } from '../../rules/api/access.ts'
import type { CommandSpec, Invocation } from '../command.ts'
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
    tail: tail === undefined ? undefined : parseCount(tail, 'tail'),
    follow: flags.has('follow'),
  }
  const onBegin = (): void => {
    if (!flags.has('json')) world.print(formatRow(HEADINGS))
  }
  await untilInterrupted(world, async (signal) => {
    for await (const entry of client.askForLines('GET /audit', query, { signal, onBegin })) {
      if ('Warning' in entry) world.warn(`WARNING: ${entry.Warning}`)
      else world.print(flags.has('json') ? JSON.stringify(entry) : formatEntry(entry))
    }
  })
}

function formatEntry(entry: AuditEntry): string {
  const skipped = entry.Skipped ?? 0
  const details = [
    entry.Command,
    entry.Port && `port ${entry.Port}`,
    entry.Quota && `quota: ${entry.Quota}`,
    entry.Job && `job: ${entry.Job}`,
    entry.Person && `person: ${entry.Person}`,
    entry.Expires && `expires in ${entry.Expires}`,
    entry.DataFrom && `data from ${entry.DataFrom}`,
    entry.Outbound && 'may reach the outside',
    entry.Allowed && `allows: ${entry.Allowed.join(', ')}`,
    entry.AcceptedLosses && `accepts the loss of ${entry.AcceptedLosses.join(', ')}`,
    entry.Reason,
    skipped > 0 && `${skipped} similar requests were left out`,
  ]
  return formatRow([
    entry.Time.replace(/\.\d{3}Z$/, 'Z'),
    ...[entry.Node, entry.User || '-', entry.From],
    entry.Result === 'ok' ? 'ok' : `${entry.Result} ${entry.Status}`,
    entry.Action.replace('/tsswarm/v1', ''),
    [entry.Object || '-', ...details.filter(Boolean).map((each) => `(${each})`)].join(' '),
  ])
}

/**
 * The cells are escaped because API callers choose the names in audit entries, and could use a line
 * break to forge a row.
 */
function formatRow(cells: readonly string[]): string {
  return cells.map((cell, at) => escapeLine(cell).padEnd(WIDTHS[at] ?? 0)).join('  ')
}
