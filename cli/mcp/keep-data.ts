/** Refuses the deployments and rollbacks of an agent that would make the swarm give up data or a service. */
import { CONTAINER } from '../../lib/docker/spec-paths.ts'
import { refusal } from '../../lib/errors.ts'
import { type Json, textAt } from '../../lib/json/json.ts'
import type { ChangeJson, StackChanges } from '../../rules/api/stacks.ts'
import { extensionsOf } from '../../rules/docker/extensions.ts'
import type { Client } from '../client.ts'

const ADVICE = 'ask a person to do this with "tsswarm stack"'
const MOUNTS = [...CONTAINER, 'Mounts']

/** A preview's volumes are deleted when it expires. */
export async function checkLifetime(client: Client, name: string, seconds: number): Promise<void> {
  if (seconds === 0) throw refusal('ExpiresSeconds must be at least 1: raise it, or leave it out')
  const stack = (await client.ask('GET /stacks', {})).find(({ Name }) => Name === name)
  if (stack === undefined) return
  if (stack.Preview === undefined)
    throw refusal(`stack ${name} is no preview, and a tool cannot make it expire: ${ADVICE}`)
  const { LifetimeSeconds } = stack.Preview
  if (seconds < LifetimeSeconds)
    throw refusal(
      `preview ${name} lives for ${LifetimeSeconds} seconds, and a tool cannot shorten that: leave out ExpiresSeconds`,
    )
}

/**
 * Throws unless each service stays, and keeps its volumes where they are. The managers refuse no
 * swap in a preview, and their refusals name a flag that an agent does not have.
 */
export function checkServices(changes: readonly ChangeJson[]): void {
  const services = changes.filter(({ Kind }) => Kind === 'service')
  for (const { Name, Action, Fields = [] } of services) {
    if (Action === 'remove') throw refusal(`this would remove service ${Name}: ${ADVICE}`)
    const fields = Fields.filter(({ Path }) => Path === MOUNTS.join('.'))
    const kept = fields.flatMap(({ After }) => After ?? []).map(describeMount)
    const former = fields.flatMap(({ Before }) => Before ?? [])
    // Two names that the plan hides can differ.
    const lost = former
      .map(describeMount)
      .find((each) => each && (each.includes('…') || !kept.includes(each)))
    if (lost) throw refusal(`service ${Name} would lose ${lost}: keep that mount, or ${ADVICE}`)
  }
}

/** Returns nothing unless the mount is of a named volume. */
function describeMount(mount: Json): string {
  const [source, part] = [textAt(mount, 'Source'), textAt(mount, 'VolumeOptions', 'Subpath')]
  if (source === '' || !['volume', 'cluster'].includes(textAt(mount, 'Type'))) return ''
  return `${part && `folder ${part} of `}volume ${source} at ${textAt(mount, 'Target')}`
}

/**
 * A volume's settings say how many copies and backups are kept. A plan has no fields for a new
 * service, so `specs` gives those.
 */
export async function checkVolumes(
  client: Client,
  { Changes, Swaps = [] }: StackChanges,
  specs: readonly Json[],
): Promise<void> {
  if (Swaps.length > 0)
    throw refusal(`${Swaps.map(({ Message }) => Message).join('; ')}: ${ADVICE}`)
  const isNew = (spec: Json): boolean =>
    Changes.some(
      ({ Kind, Name, Action }) =>
        Kind === 'service' && Action === 'create' && Name === textAt(spec, 'Name'),
    )
  const changed = [
    ...Changes.flatMap(({ Fields = [] }) => Fields)
      .filter(({ Path }) => Path === 'Volumes')
      .flatMap(({ Before, After }) => [Before, After])
      .map((side) => extensionsOf<'declaration'>(side)),
    ...specs.filter(isNew).flatMap((spec) => extensionsOf<'spec'>(spec).Volumes ?? []),
  ]
    .filter(({ Settings = {} }) => Object.keys(Settings).length > 0)
    .map(({ Source }) => Source)
  if (changed.length === 0) return
  const volume = (await client.ask('GET /volumes', {})).find(({ Name }) => changed.includes(Name))
  if (volume !== undefined)
    throw refusal(
      `this can change the settings of volume ${volume.Name}, and so delete copies or backups: ${ADVICE}`,
    )
}
