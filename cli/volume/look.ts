/** `volume look` lists, downloads or mounts the files in any copy of a volume. */

import { formatBytes } from '../../lib/amount.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Input } from '../../rules/api/operations.ts'
import type { Invocation } from '../command.ts'
import { writeAtomically } from '../image/archive.ts'
import { untilInterrupted } from '../interrupt.ts'
import { explainBreak } from '../task/download.ts'
import { printListing, sortByName } from '../text/list.ts'
import { parseCount } from '../text/units.ts'
import { usageError } from '../usage-error.ts'
import { getVolume } from './calls.ts'
import { formatMinute } from './phrases.ts'

const LOOK = 'POST /volumes/:name/look'

export async function look(asked: Invocation): Promise<void> {
  const given = await withHome(asked)
  const { flags, world } = given
  const output = flags.text('output')
  const [form, other] = ['output', 'mount', 'format', 'quiet', 'no-trunc'].filter(flags.isGiven)
  if ((form === 'output' || form === 'mount') && other !== undefined)
    throw usageError(`--${form} cannot be combined with --${other}`)
  if (flags.has('mount')) return untilInterrupted(world, (signal) => mount(given, signal))
  if (output === undefined) return list(given)
  if (output === '' || (output === '-' && world.columns !== undefined))
    throw usageError('--output must name a file, or be - with a redirected standard output')
  const archive = explainBreak((onBegin) =>
    given.client.askForBytes(LOOK, toInput(given, 'archive'), { onBegin }),
  )
  if (output !== '-') return writeAtomically(output, archive)
  for await (const data of archive) await world.writeBytes('stdout', data)
}

async function withHome(given: Invocation): Promise<Invocation> {
  const [name = '', node] = given.args
  if (node !== undefined) return given
  const { Home } = await getVolume(given.client, name)
  if (Home === undefined) throw usageError(`volume ${name} has no home: name a node that has it`)
  return { ...given, args: [name, Home.Node] }
}

function toInput(
  { args, flags }: Invocation,
  Mode: 'list' | 'archive' | 'mount',
): Input<typeof LOOK> {
  const [name = '', Node = '', Path = '/'] = args
  return { name, body: { Node, Path, Mode, Epoch: parseCount(flags.text('copy') ?? '0', 'copy') } }
}

async function mount(given: Invocation, signal: AbortSignal): Promise<void> {
  const { args, flags, world } = given
  for await (const reply of given.client.askForLines(LOOK, toInput(given, 'mount'), { signal })) {
    if ('Path' in reply) world.print(flags.has('json') ? JSON.stringify(reply) : reply.Path)
    world.warn(`The copy is mounted read-only at this path on ${args[1]}. Ctrl-C unmounts it.`)
  }
  throw new SwarmError('unavailable', `${args[1]} has unmounted the copy: run the command again`)
}

async function list(given: Invocation): Promise<void> {
  const entries = []
  for await (const line of given.client.askForLines(LOOK, toInput(given, 'list')))
    if ('Name' in line) entries.push(line)
  const objects = sortByName(entries, 'Name')
  printListing(given.world, given.flags, {
    rows: objects.map((entry) => ({
      Name: entry.Name + (entry.IsFolder ? '/' : ''),
      Size: entry.IsFolder ? '' : formatBytes(entry.Size),
      Modified: formatMinute(entry.ModifiedAt),
      Target: entry.Target ?? '',
    })),
    columns: [
      { cell: '{{.Name}}', weight: 4, widthMin: 16, cut: 'middle' },
      { cell: '{{.Size}}', weight: 2 },
      { cell: '{{.Modified}}', weight: 3 },
      { cell: '{{.Target}}', heading: 'LINK TO', weight: 1, widthMin: 10, cut: 'middle' },
    ],
    quiet: '{{.Name}}',
    objects,
  })
}
