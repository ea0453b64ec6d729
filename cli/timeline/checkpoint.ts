/** Asks for a checkpoint, and waits until all volumes have it. */
import { refusal } from '../../lib/errors.ts'
import type { TimelineJson } from '../../rules/api/timeline.ts'
import type { Invocation } from '../command.ts'
import type { SubjectKind } from './follow.ts'
import { followTimeline } from './follow.ts'

export async function takeCheckpoint(given: Invocation, kind: SubjectKind): Promise<void> {
  const { args, flags, world, client } = given
  const name = args[0] ?? ''
  const before = await client.ask(`GET /${kind}s/:name/timeline`, { name })
  await client.ask(`POST /${kind}s/:name/checkpoint`, { name })
  const isOver = ({ Volumes }: TimelineJson): boolean => !Volumes.some(({ IsSaving }) => IsSaving)
  const after = await followTimeline(given, { kind, name }, isOver)
  if (after === undefined) return world.print('Operation continuing in background.')
  const known = new Set(before.Entries.map(({ Point }) => Point))
  const made = after.Entries.find(
    ({ Kind, Point, IsRegular }) => Kind !== 'deployment' && !IsRegular && !known.has(Point),
  )
  const Point = after.Volumes.find(({ Name }) => made?.Volumes.includes(Name))?.Newest
  const lacking = after.Volumes.filter(({ Name }) => !made?.Volumes.includes(Name))
  const failures = lacking
    .filter(({ Method }) => Method !== 'none')
    .map(({ Name, Error: error }) => `volume ${Name} got no checkpoint: ${error ?? 'it was busy'}`)
  if (failures.length > 0 || Point === undefined)
    throw refusal(failures.join('\n'), 'failed-precondition')
  for (const { Name, Text } of lacking) world.warn(`WARNING: volume ${Name} ${Text}`)
  if (flags.has('json'))
    return world.print(JSON.stringify({ Name: name, Point, Volumes: made?.Volumes }))
  world.print(
    flags.has('quiet') ? Point : `Point ${Point} has the data of ${made?.Volumes.join(', ')}.`,
  )
}
