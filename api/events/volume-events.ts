/**
 * Derives the events of volumes that have a home (docs/events.md). Their type is `data`, because
 * Docker's type `volume` is about the volumes of one node. Copies to standbys cause no event.
 */
import type { SwarmVolume, VolumeOperation, VolumeOutcome } from '../../proto/gen/volumes.ts'
import { describeLoss } from '../shape/volumes/volume-copies.ts'
import { type Attributes, listChanged, NO_FACTS, type SwarmEvent } from './event.ts'

type NameOf = (nodeId: string) => string
type News = readonly [action: SwarmEvent['action'], attributes: Attributes]

/** Returns the events for one change of a volume. `nameOf` returns a node's hostname. */
export function listVolumeEvents(
  was: SwarmVolume | undefined,
  is: SwarmVolume | undefined,
  nameOf: NameOf,
): readonly SwarmEvent[] {
  const volume = is ?? was
  if (volume === undefined) return []
  const { id, name, labels } = volume
  const homeOf = (each: SwarmVolume | undefined): Attributes => ({
    node: each === undefined || each.isForgotten ? '' : nameOf(each.nodeId),
  })
  const home = listChanged(homeOf(was), homeOf(is))
  const news: readonly News[] = [
    ...(is === undefined ? [] : listEnds(was, is, nameOf)),
    ...(home === NO_FACTS ? [] : [['home', home] as const]),
    ...(is?.operation === undefined || is.operation.id === was?.operation?.id
      ? []
      : [[`${is.operation.kind}: started`, describeStart(is, is.operation, nameOf)] as const]),
  ]
  return news.map(([action, facts]) => ({
    type: 'data',
    action,
    id,
    attributes: Object.fromEntries(Object.entries({ name, ...facts }).filter(([, text]) => text)),
    labels,
    container: undefined,
  }))
}

function listEnds(was: SwarmVolume | undefined, is: SwarmVolume, nameOf: NameOf): readonly News[] {
  const ended = is.outcomes.filter(({ id }) => !was?.outcomes.some((old) => old.id === id))
  if (ended.length > 0) return ended.map((outcome) => describeEnd(outcome, nameOf))
  // A scheduled backup that cannot begin has no operation.
  const { failedWallMs = 0, error = '' } = is.backups ?? {}
  const isNew = error !== '' && failedWallMs !== was?.backups?.failedWallMs
  return isNew ? [['backup: failed', { cause: 'schedule', from: nameOf(is.nodeId), error }]] : []
}

function describeStart(
  volume: SwarmVolume,
  { id, kind, cause, nodeId }: VolumeOperation,
  nameOf: NameOf,
): Attributes {
  const to = kind === 'backup' ? '' : nameOf(nodeId)
  return { operation: id, cause, from: nameOf(volume.nodeId), to }
}

function describeEnd(outcome: VolumeOutcome, nameOf: NameOf): News {
  const { id, kind, cause, error, snapshot, bytes, ageMs, stoppedForMs } = outcome
  const [from = '', to = ''] = [outcome.fromNodeId, outcome.toNodeId].map(nameOf)
  const facts = { operation: id, cause, from, to: kind === 'backup' ? '' : to }
  if (error !== '') return [`${kind}: failed`, { ...facts, error }]
  const figures = Object.entries({ bytes, ageMs, stoppedForMs }).filter(([, value]) => value > 0)
  const texts = Object.fromEntries(figures.map(([key, value]) => [key, String(value)]))
  const loss = describeLoss(outcome)
  return [`${kind}: succeeded`, { ...facts, backup: snapshot, ...texts, loss }]
}
