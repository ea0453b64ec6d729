/** Prints the table of `tsswarm notify ls`, and below it why a destination gets no messages. */
import type { NotifyJson } from '../../rules/api/notifications.ts'
import type { Invocation } from '../command.ts'
import { formatAgo } from '../text/ago.ts'
import { printListing } from '../text/list.ts'

export function printDestinations(
  { flags, world }: Invocation,
  destinations: readonly NotifyJson[],
): void {
  printListing(world, flags, {
    rows: destinations.map((each) => ({
      Name: each.Name,
      Type: each.Type,
      To: (each.To ?? []).join(', ') || each.Server,
      Gets: describeFilter(each),
      State: describeState(each),
      LastSent: formatAgo(Date.parse(each.LastSentAt ?? '') || 0, world.nowMs()),
    })),
    columns: [
      { cell: '{{.Name}}', weight: 6 },
      { cell: '{{.Type}}', weight: 2 },
      { cell: '{{.To}}', weight: 4, widthMin: 16 },
      { cell: '{{.Gets}}', weight: 3, widthMin: 12 },
      { cell: '{{.State}}', weight: 5 },
      { cell: '{{.LastSent}}', heading: 'LAST MESSAGE', weight: 1 },
    ],
    quiet: '{{.Name}}',
    raw: { name: 'Name', type: 'Type', to: 'To', gets: 'Gets', state: 'State' },
    objects: destinations,
  })
  for (const each of flags.has('json') || flags.has('quiet') ? [] : destinations) {
    const [name, state] = [each.Name, each.State]
    if (state === 'failing') world.warn(`warning: ${name}: ${each.Error ?? ''}`)
    if (state === 'paused')
      world.warn(
        `warning: ${name} is paused, because the swarm was restored: if it replaces the original, run 'tsswarm notify resume ${name}'`,
      )
  }
}

function describeFilter(destination: NotifyJson): string {
  if (destination.Type === 'heartbeat') return 'a heartbeat'
  const kinds = destination.Kinds.map((kind) => `${kind}s`)
  const stacks = destination.Stacks.join(', ')
  const failures = destination.FailuresOnly === true ? ' (failures only)' : ''
  return `${kinds.join(', ') || 'everything'}${stacks && ` of ${stacks}`}${failures}${destination.Logs ? ', with logs' : ''}`
}

function describeState(destination: NotifyJson): string {
  const counts = (['Queued', 'Dropped'] as const)
    .filter((key) => destination[key] > 0)
    .map((key) => `${destination[key]} ${key.toLowerCase()}`)
  return [destination.State, ...counts].join(', ')
}
