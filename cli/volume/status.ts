/** `volume status` lists the volumes of all nodes. `details.ts` formats those that it names. */
import { timeAt } from '../../lib/json/json.ts'
import type { StandbyJson, VolumeStatus } from '../../rules/api/volume-status.ts'
import { forEachArgument, type Invocation } from '../command.ts'
import { formatAgo } from '../text/ago.ts'
import type { Colour } from '../text/colour.ts'
import { escapeTexts } from '../text/control-characters.ts'
import { printListing, sortByName } from '../text/list.ts'
import type { TemplateObject } from '../text/template.ts'
import { getVolume } from './calls.ts'
import { describeSize, formatDetails } from './details.ts'
import { formatSpan } from './phrases.ts'

const HEADINGS = {
  Name: 'NAME',
  Home: 'HOME',
  Nodes: 'NODES',
  Size: 'SIZE',
  Users: 'USERS',
  Standbys: 'STANDBYS',
  LastBackup: 'LAST BACKUP',
  AtRisk: 'AT RISK',
  State: 'STATE',
  Notes: 'NOTES',
}

export async function showStatus(given: Invocation): Promise<void> {
  const { args, flags, world, client } = given
  if (args.length === 0)
    return printList(given, sortByName(await client.ask('GET /volumes', {}), 'Name'))
  const found: VolumeStatus[] = []
  try {
    await forEachArgument(args, async (name) => {
      found.push(await getVolume(client, name))
    })
  } finally {
    const details = found.map((volume) => formatDetails(escapeTexts(volume), world.nowMs()))
    if (flags.isGiven('format') || flags.has('quiet') || flags.has('json')) printList(given, found)
    else if (found.length > 0) world.print(details.join('\n\n'))
  }
}

function printList({ flags, world }: Invocation, volumes: readonly VolumeStatus[]): void {
  printListing(world, flags, {
    rows: volumes.map((volume) => rowOf(volume, world.nowMs())),
    headings: HEADINGS,
    columns: [
      { cell: '{{.Name}}', weight: 8, widthMin: 16, cut: 'middle' },
      { cell: '{{.Home}}', weight: 7, widthMin: 10, cut: 'middle' },
      { cell: '{{.Size}}', weight: 2 },
      { cell: '{{.Users}}', weight: 1, widthMin: 12 },
      { cell: '{{.Standbys}}', weight: 4, widthMin: 14 },
      { cell: '{{.LastBackup}}', weight: 3 },
      { cell: '{{.AtRisk}}', weight: 4 },
      { cell: '{{.State}}', weight: 6, colourOf },
      {
        cell: '{{.Notes}}',
        weight: 5,
        colourOf: (text) => (text.includes('problem') ? 'red' : 'yellow'),
      },
    ],
    quiet: '{{.Name}}',
    raw: { name: 'Name', home: 'Home', size: 'Size', users: 'Users', state: 'State' },
    configKey: 'volumeStatusFormat',
    objects: volumes,
  })
}

function rowOf(volume: VolumeStatus, nowMs: number): TemplateObject {
  const state = volume.State
  const nodes = volume.Nodes.map((each) => each.Node)
  const names = nodes.toSorted().join(',')
  const isSpread = state === 'per-node' || state === 'external-storage'
  return {
    Name: volume.Name,
    Home: isSpread ? names && `(${names})` : (volume.Home?.Node ?? ''),
    Nodes: names,
    Size: describeSize(volume),
    Users: volume.Users.map((user) => user.Service).join(','),
    Standbys: volume.Standbys.map(describeStandby).join(', '),
    LastBackup: formatAgo(timeAt(volume.Backups.LastAt), nowMs),
    AtRisk: volume.Outlook?.AtRisk ?? '',
    State: state,
    Notes: countProblems(volume),
  }
}

function describeStandby(standby: StandbyJson): string {
  const age = !standby.TakenAt ? 'no copy' : formatSpan(standby.Age ?? 0)
  return `${standby.Node} (${standby.Mirror?.Text ?? age})`
}

function countProblems(volume: VolumeStatus): string {
  const severities = volume.Problems.map((each) => each.Severity)
  const counts = ['problem', 'warning'].flatMap((severity) => {
    const count = severities.filter((each) => each === severity).length
    return count === 0 ? [] : `${count} ${severity}${count === 1 ? '' : 's'}`
  })
  return counts.join(', ')
}

function colourOf(state: string): Colour | undefined {
  if (/^(?:home-|needs-)/.test(state)) return 'red'
  if (state === 'ready') return 'green'
  return state.includes('ing') ? 'yellow' : undefined
}
