/**
 * `task stats` and `task top` show containers' resource usage and processes, with Docker's columns.
 */

import { formatBytes } from '../../lib/amount.ts'
import { type Json, listAt, numberAt, objectAt, textAt } from '../../lib/json/json.ts'
import type { Client } from '../client.ts'
import type { Invocation } from '../command.ts'
import { canRedraw } from '../text/colour.ts'
import { escapeLine } from '../text/control-characters.ts'
import { printTable, type TableColumn } from '../text/print-table.ts'
import { findContainer } from './relay-stdio.ts'

const HEADINGS = 'NAME\tCPU %\tMEM USAGE / LIMIT\tMEM %\tNET I/O\tBLOCK I/O\tPIDS'
const COLUMNS: readonly TableColumn[] = [
  { weight: 7, widthMin: 16 },
  ...[6, 5, 2, 4, 3, 1].map((weight) => ({ weight })),
]
/** The escape sequence that moves the cursor to the top left and clears the screen. */
const CLEAR = '\u001b[H\u001b[J'

export async function showUsage({ args, flags, world, client }: Invocation): Promise<void> {
  const containers = await Promise.all(args.map((ref) => findContainer(client, ref)))
  let isOver = flags.has('no-stream')
  const release = world.onInterrupt(() => {
    isOver = true
  })
  try {
    do {
      const found = await Promise.all(containers.map((id) => measure(client, id)))
      if (flags.has('json')) for (const one of found) world.print(JSON.stringify(one))
      else {
        if (!flags.has('no-stream') && canRedraw(world)) world.write(CLEAR)
        const rows = [HEADINGS, ...found.map(formatUsage)].map((row) => row.split('\t'))
        printTable(world, { rows, columns: COLUMNS, isFull: flags.has('no-trunc') })
      }
    } while (!isOver)
  } finally {
    release()
  }
}

/**
 * Fetches a container's resource usage. This takes a second, because CPU usage is computed from two
 * samples.
 */
function measure(client: Client, id: string): Promise<Json> {
  return client.get(`/containers/${encodeURIComponent(id)}/stats`, { stream: 'false' })
}

function formatUsage(stats: Json): string {
  const memory = numberAt(stats, 'memory_stats', 'usage') - inactiveFileOf(stats)
  const limit = numberAt(stats, 'memory_stats', 'limit')
  const disks = listAt(stats, 'blkio_stats', 'io_service_bytes_recursive')
  const disk = (operation: string): number =>
    disks.reduce<number>(
      (sum, one) => sum + (textAt(one, 'op') === operation ? numberAt(one, 'value') : 0),
      0,
    )
  const pair = (left: number, right: number): string =>
    `${formatBytes(left)} / ${formatBytes(right)}`
  return [
    textAt(stats, 'name').replace(/^\//, ''),
    `${cpuPercent(stats).toFixed(2)}%`,
    pair(memory, limit),
    `${(limit === 0 ? 0 : (memory / limit) * 100).toFixed(2)}%`,
    pair(networkOf(stats, 'rx_bytes'), networkOf(stats, 'tx_bytes')),
    pair(disk('read'), disk('write')),
    String(numberAt(stats, 'pids_stats', 'current')),
  ].join('\t')
}

/** Returns the CPU usage as a percentage of one CPU, so 200% means two fully used CPUs. */
function cpuPercent(stats: Json): number {
  const between = (...path: readonly string[]): number =>
    numberAt(stats, 'cpu_stats', ...path) - numberAt(stats, 'precpu_stats', ...path)
  const host = between('system_cpu_usage')
  const share = host > 0 ? between('cpu_usage', 'total_usage') / host : 0
  return Math.max(0, share) * numberAt(stats, 'cpu_stats', 'online_cpus') * 100
}

function inactiveFileOf(stats: Json): number {
  return ['inactive_file', 'total_inactive_file'].reduce(
    (sum, name) => sum + numberAt(stats, 'memory_stats', 'stats', name),
    0,
  )
}

function networkOf(stats: Json, name: string): number {
  const networks = objectAt(stats, 'networks')
  return Object.keys(networks).reduce((sum, one) => sum + numberAt(networks, one, name), 0)
}

export async function listProcesses({ args, flags, world, client }: Invocation): Promise<void> {
  const [ref = '', ...psArgs] = args
  const id = encodeURIComponent(await findContainer(client, ref))
  const table = await client.get(`/containers/${id}/top`, {
    ps_args: psArgs.join(' ') || undefined,
  })
  const titles = listAt(table, 'Titles').map(String)
  const rows = listAt(table, 'Processes').map((row) =>
    listAt(row).map((cell) => escapeLine(String(cell))),
  )
  printTable(world, {
    rows: [titles, ...rows],
    // On a narrow terminal, the last column is shortened first, because it contains the command.
    columns: titles.map((_, at) =>
      at === titles.length - 1 ? { weight: 2, widthMin: 24 } : { weight: 1 },
    ),
    isFull: flags.has('no-trunc'),
  })
}
