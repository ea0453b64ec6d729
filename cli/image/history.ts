/** `tsswarm history` lists the steps that made an image, with Docker's columns. */
import { formatDiskSize } from '../../lib/amount.ts'
import { type Json, listAt, numberAt, textAt } from '../../lib/json/json.ts'
import type { CommandSpec, Invocation } from '../command.ts'
import { formatAgo } from '../text/ago.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, printListing, QUIET_IDS_FLAG } from '../text/list.ts'
import { ellipsis, shortId } from '../text/table.ts'
import type { TemplateObject } from '../text/template.ts'
import { PLATFORM_FLAG } from './platform-flag.ts'

const HEADINGS = {
  ID: 'IMAGE',
  CreatedSince: 'CREATED',
  CreatedAt: 'CREATED AT',
  CreatedBy: 'CREATED BY',
  Size: 'SIZE',
  Comment: 'COMMENT',
}
const STEP_LENGTH_MAX = 45

export const historyCommand: CommandSpec = {
  name: 'history',
  summary: 'Show the steps that made an image',
  args: '<image>',
  flags: [
    FORMAT_FLAG,
    { flags: '-H, --human', help: 'Show sizes with units, and times as ages (default true)' },
    NO_TRUNC_FLAG,
    PLATFORM_FLAG,
    QUIET_IDS_FLAG,
  ],
  examples: ['tsswarm history shop:7', 'tsswarm history --node h2 --no-trunc shop:7'],
  run: async (invocation) => {
    const { args, flags, world, client } = invocation
    const query = { platform: flags.text('platform') }
    const steps = listAt(await client.get(`/images/${encodeURI(args[0] ?? '')}/history`, query))
    printListing(world, flags, {
      rows: steps.map((step) => toRow(step, invocation)),
      headings: HEADINGS,
      columns: [
        { cell: '{{.ID}}', weight: 3 },
        { cell: '{{.CreatedSince}}', weight: 2 },
        { cell: '{{.CreatedBy}}', weight: 5, widthMin: 30 },
        { cell: '{{.Size}}', weight: 4 },
        { cell: '{{.Comment}}', weight: 1, widthMin: 12 },
      ],
      quiet: '{{.ID}}',
      raw: { image_id: 'ID', created_at: 'CreatedAt', created_by: 'CreatedBy', size: 'Size' },
      objects: steps,
    })
  },
}

function toRow(step: Json, { flags, world }: Invocation): TemplateObject {
  const [isWhole, isHuman] = [flags.has('no-trunc'), flags.choice('human') !== false]
  const [id, size] = [textAt(step, 'Id'), numberAt(step, 'Size')]
  const createdMs = numberAt(step, 'Created') * 1_000
  const time = new Date(createdMs).toISOString().replace('.000', '')
  const command = textAt(step, 'CreatedBy').replaceAll('\t', ' ')
  return {
    ID: isWhole ? id : shortId(id.replace(/^sha256:/, '')),
    CreatedSince: isHuman ? formatAgo(createdMs, world.nowMs()) || 'N/A' : time,
    CreatedAt: time,
    CreatedBy: isWhole ? command : ellipsis(command, STEP_LENGTH_MAX),
    Size: isHuman ? formatDiskSize(size) : String(size),
    Comment: textAt(step, 'Comment'),
  }
}
