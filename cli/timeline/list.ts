/** Prints the timeline of a stack or a volume, with the newest entry last. */
import { timeAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import { formatAgo } from '../text/ago.ts'
import { printListing } from '../text/list.ts'
import type { SubjectKind } from './follow.ts'

export async function listTimeline(given: Invocation, kind: SubjectKind): Promise<void> {
  const { args, flags, world, client } = given
  const name = args[0] ?? ''
  const backups = !flags.has('no-backups')
  const { Entries, Volumes, Warnings } = await client.ask(`GET /${kind}s/:name/timeline`, {
    name,
    backups,
  })
  // The other entries name one of these points again.
  const points = Entries.filter(({ Kind }) => Kind === 'checkpoint' || Kind === 'backup')
  const entries = (flags.has('quiet') ? points.filter(({ Point }) => Point) : Entries).toReversed()
  printListing(world, flags, {
    rows: entries.map(({ At, Kind, Text, Point = '-', Volumes: names }) => ({
      At: At.replace(/\.\d+Z$/, 'Z'),
      Ago: formatAgo(timeAt(At), world.nowMs()),
      Kind,
      // A time names the same data as the checkpoint above it.
      Point: Point.includes(':') ? '' : Point,
      Text:
        names.length > 0 && names.length < Volumes.length ? `${Text} (${names.join(', ')})` : Text,
    })),
    columns: [
      { cell: '{{.At}}', heading: 'TIME', weight: 3 },
      { cell: '{{.Ago}}', heading: 'AGE', weight: 1 },
      { cell: '{{.Kind}}', weight: 5 },
      { cell: '{{.Point}}', weight: 6 },
      { cell: '{{.Text}}', heading: 'DETAILS', weight: 4, widthMin: 16 },
    ],
    quiet: '{{.Point}}',
    raw: { at: 'At', kind: 'Kind', point: 'Point', text: 'Text' },
    configKey: 'timelineFormat',
    objects: entries,
  })
  for (const warning of Warnings) world.warn(`WARNING: ${warning}`)
  if (['json', 'quiet', 'format'].some(flags.isGiven)) return
  for (const { Name, Text, Progress, RewindID } of Volumes)
    world.warn(
      RewindID ? `Volume ${Name} is on its way back: ${Progress}.` : `Volume ${Name} ${Text}.`,
    )
  if (points.some(({ Point }) => Point === undefined))
    world.warn(
      "An entry with - has no stored revision, so only its volumes can go back: 'tsswarm volume timeline VOLUME' shows its point.",
    )
  const command =
    kind === 'stack'
      ? `stack rollback --with-data --at POINT ${name}`
      : `volume restore ${name} --at POINT --replace`
  if (entries.some(({ Point }) => Point)) world.warn(`To go back, run: tsswarm ${command}`)
}
