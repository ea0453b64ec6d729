/** `stats` and `top` show containers' resource usage and processes, with Docker's columns. */

import { formatBytes } from '../../lib/amount.ts'
import { isCode } from '../../lib/errors.ts'
import { type Json, listAt, numberAt, objectAt, textAt } from '../../lib/json/json.ts'
import type { Client } from '../client.ts'
import type { Invocation } from '../command.ts'
import { untilInterrupted } from '../interrupt.ts'
import { canRedraw } from '../text/colour.ts'
import { escapeLine } from '../text/control-characters.ts'
import { type ListColumn, type Listing, printListing } from '../text/list.ts'
import { printTable } from '../text/print-table.ts'
import { shortId } from '../text/table.ts'
import type { TemplateObject } from '../text/template.ts'
import { findContainer } from './relay-stdio.ts'

const HEADINGS = {
  Container: 'CONTAINER',
  ID: 'CONTAINER ID',
  Name: 'NAME',
  CPUPerc: 'CPU %',
  MemUsage: 'MEM USAGE / LIMIT',
  MemPerc: 'MEM %',
  NetIO: 'NET I/O',
  BlockIO: 'BLOCK I/O',
  PIDs: 'PIDS',
}
const RAW = {
  name: 'Name',
  cpu: 'CPUPerc',
  memory: 'MemUsage',
  net_io: 'NetIO',
  block_io: 'BlockIO',
  pids: 'PIDs',
}
const COLUMNS: readonly ListColumn[] = [
  { cell: '{{.Name}}', weight: 7, widthMin: 16 },
  { cell: '{{.CPUPerc}}', weight: 6 },
  { cell: '{{.MemUsage}}', weight: 5 },
  { cell: '{{.MemPerc}}', weight: 2 },
  { cell: '{{.NetIO}}', weight: 4 },
  { cell: '{{.BlockIO}}', weight: 3 },
  { cell: '{{.PIDs}}', weight: 1 },
]
/** The escape sequence that moves the cursor to the top left and clears the screen. */
const CLEAR = '\u001b[H\u001b[J'
const ROUND_MS = 1_000

export function showTaskUsage(invocation: Invocation): Promise<void> {
  return showUsage(invocation, { columns: COLUMNS })
}

/** Shows the usage of the named containers, or of all containers on the node. */
export function showContainerUsage(invocation: Invocation): Promise<void> {
  const columns = [{ cell: '{{.ID}}', weight: 0 }, ...COLUMNS]
  return showUsage(invocation, { columns, configKey: 'statsFormat' })
}

async function showUsage(
  invocation: Invocation,
  layout: Pick<Listing, 'columns' | 'configKey'>,
): Promise<void> {
  const { args, flags, world, client } = invocation
  const named = await Promise.all(args.map((ref) => findContainer(client, ref)))
  await untilInterrupted(world, async (signal) => {
    while (!signal.aborted) {
      const nextMs = world.nowMs() + ROUND_MS
      const objects = await (named.length > 0
        ? Promise.all(named.map((id) => measure(client, id)))
        : measureNode(invocation))
      if (flags.has('json')) for (const one of objects) world.print(JSON.stringify(one))
      else {
        if (!flags.has('no-stream') && canRedraw(world)) world.write(CLEAR)
        const rows = objects.map((stats, at) => toRow(stats, args[at], flags.has('no-trunc')))
        printListing(world, flags, { ...layout, rows, headings: HEADINGS, raw: RAW, objects })
      }
      if (flags.has('no-stream')) return
      // A round without running containers takes no time.
      await world.sleep(Math.max(0, nextMs - world.nowMs()), signal)
    }
  })
}

async function measureNode({ flags, client }: Invocation): Promise<readonly Json[]> {
  const listed = await client.get('/containers/json', { all: flags.has('all') ? '1' : undefined })
  const found = listAt(listed).map((container) =>
    measure(client, textAt(container, 'Id')).catch((error: unknown) => {
      // The container may have been removed since it was listed.
      if (isCode(error, 'not-found')) return undefined
      throw error
    }),
  )
  return (await Promise.all(found)).filter((stats) => stats !== undefined)
}

/**
 * Fetches a container's resource usage. This takes a second, because CPU usage is computed from two
 * samples.
 */
function measure(client: Client, id: string): Promise<Json> {
  return client.get(`/containers/${encodeURIComponent(id)}/stats`, { stream: 'false' })
}

function toRow(stats: Json, ref: string | undefined, isWhole: boolean): TemplateObject {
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
  const id = isWhole ? textAt(stats, 'id') : shortId(textAt(stats, 'id'))
  return {
    Container: ref ?? id,
    ID: id,
    Name: textAt(stats, 'name').replace(/^\//, ''),
    CPUPerc: `${cpuPercent(stats).toFixed(2)}%`,
    MemUsage: pair(memory, limit),
    MemPerc: `${(limit === 0 ? 0 : (memory / limit) * 100).toFixed(2)}%`,
    NetIO: pair(networkOf(stats, 'rx_bytes'), networkOf(stats, 'tx_bytes')),
    BlockIO: pair(disk('read'), disk('write')),
    PIDs: String(numberAt(stats, 'pids_stats', 'current')),
  }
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
  if (flags.has('json')) return world.print(JSON.stringify(table))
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
