/** Finds the points to which a volume can go back now. */
import type { Checkpoint, RewindSource } from '../../../proto/gen/checkpoints.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { isNodeUp } from '../volumes/homes.ts'
import { hasCompleteMirror } from '../volumes/mirror-link.ts'
import { stateOf } from './sets.ts'

/** Returns the checkpoints on nodes that are up, and the backups that stand in for one, oldest first. */
export function listPoints(view: View, volume: SwarmVolume): readonly Checkpoint[] {
  return stateOf(volume).points.filter(
    ({ isDropped, backupId, nodeIds }) =>
      !isDropped && (backupId !== '' || nodeIds.some((id) => isNodeUp(view, id))),
  )
}

/** Returns the newest point that has nothing of what began at this time or later. */
export function findPoint(
  view: View,
  volume: SwarmVolume,
  atWallMs: number = Number.POSITIVE_INFINITY,
): Checkpoint | undefined {
  return listPoints(view, volume).findLast(({ asOfWallMs }) => asOfWallMs <= atWallMs)
}

/** Returns the time under which users know the point whose data is from this instant. */
export function getShownWallMs(volumes: readonly SwarmVolume[], wallMs: number): number {
  const points = volumes.flatMap((volume) => stateOf(volume).points)
  return points.find((point) => point.wallMs === wallMs)?.asOfWallMs ?? wallMs
}

export function findPointById(volume: SwarmVolume, id: string): Checkpoint | undefined {
  return stateOf(volume).points.find((point) => point.id === id && !point.isDropped)
}

/** Returns the stored point that the source of a rewind names. */
export function findSourcePoint(
  volume: SwarmVolume,
  { checkpointId, backupId }: Pick<RewindSource, 'checkpointId' | 'backupId'>,
): Checkpoint | undefined {
  return backupId === ''
    ? findPointById(volume, checkpointId)
    : stateOf(volume).points.findLast((point) => point.backupId === backupId)
}

export function hasPoint(volume: SwarmVolume, id: string, nodeId: string): boolean {
  return findPointById(volume, id)?.nodeIds.includes(nodeId) === true
}

/** Returns whether the point was made just before other code or other data took over. */
export function isFinal({ cause }: Pick<Checkpoint, 'cause'>): boolean {
  return cause === 'deployment' || cause === 'rollback' || cause === 'rewind'
}

/** Returns whether the point has the instant of the others with its id. No task runs during an undo point. */
export function sharesInstant({ isApart, cause }: Checkpoint): boolean {
  return !isApart || cause === 'rewind'
}

/**
 * Returns the checkpoints that give way last, the least important first. Only an undo point has data
 * that the volume itself has given up. A checkpoint counts before it is made.
 */
export function listKept(volume: SwarmVolume): readonly string[] {
  const { points, round } = stateOf(volume)
  const kept = [...points, round?.point ?? []]
    .flat()
    .filter((point) => isFinal(point) && !point.isDropped && point.backupId === '')
    .sort((a, b) => Number(a.cause === 'rewind') - Number(b.cause === 'rewind'))
  return [...new Set(kept.map(({ id }) => id))]
}

/** Returns the backups that retention must spare. */
export function listPinnedBackups(volume: SwarmVolume): readonly string[] {
  const { points, rewind, trial } = stateOf(volume)
  return [...points, (rewind ?? trial)?.source].flatMap((each) => each?.backupId || [])
}

/** Returns the checkpoints that a rewind needs. That of the present data counts before it is made. */
export function listPinned(volume: SwarmVolume): readonly string[] {
  const { round, points, trial, rewind = trial } = stateOf(volume)
  const unfinished = listUnfinished(volume)
  if (rewind === undefined) return unfinished
  const own = [...points, round?.point].flatMap((point) =>
    point?.cause === 'rewind' && point.takenMs >= rewind.startedMs ? point.id : [],
  )
  return [...new Set([rewind.source?.checkpointId ?? '', ...own, ...unfinished])].filter(Boolean)
}

/**
 * A mirror whose link has ended during a rewind may be half-written. It can be mounted only with that
 * checkpoint, so the checkpoint stays until the copy is renewed, or is promoted and open.
 */
function listUnfinished(volume: SwarmVolume): readonly string[] {
  const { standbys, isOpening, isForgotten } = volume
  const { points, outcomes } = stateOf(volume)
  const isBehind = (endedWallMs: number): boolean =>
    standbys.some(
      ({ nodeId, takenWallMs }) =>
        takenWallMs > 0 && takenWallMs <= endedWallMs && !hasCompleteMirror(volume, nodeId),
    )
  const targets = outcomes
    .filter(({ hasBegun, epoch }) => hasBegun && epoch === 0 && !isForgotten)
    .filter(({ endedWallMs }) => isOpening || isBehind(endedWallMs))
    .map(({ targetWallMs }) => targetWallMs)
  return points
    .filter(({ wallMs, isDropped }) => !isDropped && targets.includes(wallMs))
    .map(({ id }) => id)
}
