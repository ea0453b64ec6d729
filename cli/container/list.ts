/** `tsswarm ps` lists a node's standalone containers and tasks, with Docker's columns. */
import { formatDiskSize } from '../../lib/amount.ts'
import {
  type Json,
  labelsAt,
  listAt,
  numberAt,
  objectAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import { encodeFilters } from '../client.ts'
import type { Invocation } from '../command.ts'
import { readFilters } from '../filters.ts'
import { formatAgo, formatTime } from '../text/ago.ts'
import { labelFields, printListing } from '../text/list.ts'
import { ellipsis, shortId } from '../text/table.ts'
import type { TemplateObject } from '../text/template.ts'
import { parseInteger } from '../text/units.ts'

const HEADINGS = {
  ID: 'CONTAINER ID',
  Image: 'IMAGE',
  Command: 'COMMAND',
  CreatedAt: 'CREATED AT',
  RunningFor: 'CREATED',
  State: 'STATE',
  Status: 'STATUS',
  Ports: 'PORTS',
  Names: 'NAMES',
  Size: 'SIZE',
  Labels: 'LABELS',
  Mounts: 'MOUNTS',
  Networks: 'NETWORKS',
  Label: (name: unknown) => String(name).toUpperCase(),
}
const COMMAND_LENGTH = 20

export async function listContainers({ flags, world, client }: Invocation): Promise<void> {
  const last = flags.text('last') ?? (flags.has('latest') ? '1' : undefined)
  const hasSize = flags.has('size') || (flags.text('format') ?? '').includes('.Size')
  const containers = listAt(
    await client.get('/containers/json', {
      all: flags.has('all') ? '1' : undefined,
      limit: last && String(parseInteger(last, 'last')),
      size: hasSize ? '1' : undefined,
      filters: encodeFilters(readFilters(flags)),
    }),
  )
  const options = { isWhole: flags.has('no-trunc'), nowMs: world.nowMs() }
  printListing(world, flags, {
    rows: containers.map((container) => toRow(container, options)),
    headings: HEADINGS,
    columns: [
      { cell: '{{.ID}}', weight: 4 },
      { cell: '{{.Image}}', weight: 5, widthMin: 12, cut: 'middle' },
      { cell: '{{.Command}}', weight: 1 },
      { cell: '{{.RunningFor}}', weight: 2 },
      { cell: '{{.Status}}', weight: 6 },
      { cell: '{{.Ports}}', weight: 3 },
      { cell: '{{.Names}}', weight: 7, widthMin: 16 },
      ...(flags.has('size') ? [{ cell: '{{.Size}}', weight: 6 }] : []),
    ],
    quiet: '{{.ID}}',
    raw: {
      container_id: 'ID',
      image: 'Image',
      command: 'Command',
      created_at: 'CreatedAt',
      state: 'State',
      status: 'Status',
      names: 'Names',
      labels: 'Labels',
      ports: 'Ports',
    },
    configKey: 'psFormat',
    objects: containers,
  })
}

function toRow(
  container: Json,
  { isWhole, nowMs }: { readonly isWhole: boolean; readonly nowMs: number },
): TemplateObject {
  const [id, image] = [textAt(container, 'Id'), textAt(container, 'Image')]
  const command = textAt(container, 'Command')
  const createdMs = numberAt(container, 'Created') * 1_000
  const written = formatDiskSize(numberAt(container, 'SizeRw'))
  const total = numberAt(container, 'SizeRootFs')
  return {
    ID: isWhole ? id : shortId(id),
    Image: isWhole ? image : shortenImage(image),
    Command: JSON.stringify(isWhole ? command : ellipsis(command, COMMAND_LENGTH)),
    CreatedAt: formatTime(createdMs),
    RunningFor: formatAgo(createdMs, nowMs),
    State: textAt(container, 'State'),
    Status: textAt(container, 'Status'),
    Ports: listAt(container, 'Ports').map(formatPort).join(', '),
    Names: textsAt(container, 'Names')
      .map((name) => name.replace(/^\//, ''))
      // A name with another slash belongs to a link. Docker shows it only with --no-trunc.
      .filter((name) => isWhole || !name.includes('/'))
      .join(','),
    Size: total === 0 ? written : `${written} (virtual ${formatDiskSize(total)})`,
    ...labelFields(labelsAt(container, 'Labels')),
    Mounts: listAt(container, 'Mounts')
      .map((mount) => textAt(mount, 'Name') || textAt(mount, 'Source'))
      .join(','),
    Networks: Object.keys(objectAt(container, 'NetworkSettings', 'Networks')).join(','),
  }
}

function shortenImage(image: string): string {
  const [name = ''] = image.split('@')
  return name.startsWith('sha256:') ? shortId(name.slice('sha256:'.length)) : name
}

function formatPort(port: Json): string {
  const target = `${numberAt(port, 'PrivatePort')}/${textAt(port, 'Type')}`
  const [address, published] = [textAt(port, 'IP'), numberAt(port, 'PublicPort')]
  if (published === 0) return target
  return `${address.includes(':') ? `[${address}]` : address}:${published}->${target}`
}
