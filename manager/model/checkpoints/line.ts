/**
 * Finds the line of a volume: the points that led to the data that it had at some instant. A rewind
 * or a restore takes the points since its target out of the line. The order is that of the cluster
 * time, because a wall clock can step back.
 */
import { type Checkpoint, emptyCheckpoint } from '../../../proto/gen/checkpoints.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { listPoints } from './points.ts'
import { stateOf } from './sets.ts'

/** `ms` is the cluster time. It is 0 if only a wall-clock time is known, as for a user's wish. */
export type Instant = { readonly ms: number; readonly wallMs: number }

type Stop = Instant &
  (
    | { readonly kind: 'point'; readonly point: Checkpoint }
    | { readonly kind: 'rewind'; readonly target: Instant }
    | { readonly kind: 'replacement'; readonly sourceId: string }
  )

export const PRESENT: Instant = { ms: Infinity, wallMs: Infinity }

export function instantOf({ takenMs, asOfWallMs }: Checkpoint): Instant {
  return { ms: takenMs, wallMs: asOfWallMs }
}

/** Returns a point for a backup that the store does not list. */
export function newBackupPoint(backupId: string, wallMs: number): Checkpoint {
  return { ...emptyCheckpoint, id: backupId, backupId, wallMs, asOfWallMs: wallMs }
}

/** Sorts oldest first. An item without a cluster time follows the last one that its clock allows. */
export function sortByInstant<T extends Instant>(items: readonly T[]): readonly T[] {
  const sorted = items.filter(({ ms }) => ms > 0).sort((a, b) => a.ms - b.ms)
  for (const item of items.filter(({ ms }) => ms === 0).sort((a, b) => a.wallMs - b.wallMs))
    sorted.splice(findLastUpTo(sorted, item) + 1, 0, item)
  return sorted
}

/** Returns the line up to an instant, newest first. `backups` are further points of the volume. */
export function listLine(
  view: View,
  volume: SwarmVolume,
  at: Instant = PRESENT,
  backups: readonly Checkpoint[] = [],
): readonly Checkpoint[] {
  const stops = sortByInstant([
    ...listReturns(volume),
    ...[...listPoints(view, volume), ...backups].map(
      (point): Stop => ({ kind: 'point', point, ...instantOf(point) }),
    ),
  ])
  const line: Checkpoint[] = []
  for (let index = findLastUpTo(stops, at), stop = stops[index]; stop; stop = stops[index]) {
    if (stop.kind === 'point') line.push(stop.point)
    index = stop.kind === 'point' ? index - 1 : findSource(stops.slice(0, index), stop)
  }
  return line
}

/** Returns the instant of the point that a time names to the millisecond, or else only that time. */
export function toInstant(view: View, volumes: readonly SwarmVolume[], wallMs: number): Instant {
  const named = findNamed(view, volumes, wallMs)
  return named ? instantOf(named) : { ms: 0, wallMs }
}

/** The timeline names the point of a deployment by its exact time. */
export function findNamed(
  view: View,
  volumes: readonly SwarmVolume[],
  wallMs: number,
): Checkpoint | undefined {
  return volumes
    .flatMap((volume) => listPoints(view, volume))
    .filter(({ asOfWallMs }) => asOfWallMs === wallMs)
    .sort((a, b) => a.takenMs - b.takenMs)
    .at(-1)
}

/** A rewind can end with a restore, so it comes second. */
function listReturns(volume: SwarmVolume): readonly Stop[] {
  const replacements = volume.outcomes
    .filter(({ kind, error }) => (kind === 'restore' || kind === 'adopt') && error === '')
    .map(({ endedMs: ms, endedWallMs: wallMs, snapshot: sourceId }): Stop => {
      return { kind: 'replacement', ms, wallMs, sourceId }
    })
  const rewinds = stateOf(volume)
    .outcomes.filter(({ error }) => error === '')
    .map(({ endedMs: ms, endedWallMs: wallMs, targetMs, targetWallMs }): Stop => {
      return { kind: 'rewind', ms, wallMs, target: { ms: targetMs, wallMs: targetWallMs } }
    })
  return [...replacements, ...rewinds]
}

function findSource(earlier: readonly Stop[], stop: Exclude<Stop, { kind: 'point' }>): number {
  if (stop.kind === 'rewind') return findLastUpTo(earlier, stop.target)
  const isSource = (id: string): boolean =>
    id !== '' && (id.startsWith(stop.sourceId) || stop.sourceId.startsWith(id))
  return stop.sourceId === ''
    ? -1
    : earlier.findLastIndex(
        (each) => each.kind === 'point' && isSource(each.point.backupId || each.point.id),
      )
}

function findLastUpTo(sorted: readonly Instant[], at: Instant): number {
  const known = at.ms > 0 ? sorted.findIndex(({ ms }) => ms > at.ms) : -1
  return (known < 0 ? sorted : sorted.slice(0, known)).findLastIndex(
    ({ ms, wallMs }) => (ms > 0 && at.ms > 0) || wallMs <= at.wallMs,
  )
}
