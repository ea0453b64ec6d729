/**
 * Keeps the checkpoints of a removed volume for as long as its files (`../removal.ts`). Meanwhile they
 * are outside of the volume's points, so they do not age, and a new volume of that name cannot read them.
 */
import type { Checkpoint } from '../../../proto/gen/checkpoints.ts'
import type { RemovedCheckpoints, SwarmVolume } from '../../../proto/gen/volumes.ts'
import { stateOf, withState } from '../../model/checkpoints/sets.ts'
import { listRemovedCopies } from '../../model/volumes/copies.ts'
import type { Step } from '../step.ts'

/**
 * Returns the volume whose checkpoints are set aside with its current copy. It also clears the last
 * failure, which would otherwise keep the tasks of a new volume with this name from starting.
 */
export function withCheckpointsAside(given: SwarmVolume, now: number): SwarmVolume {
  const volume = given.checkpoints ? withState(given, { error: '', refusal: '' }) : given
  const all = stateOf(volume).points
  const points = all.filter(({ isDropped }) => !isDropped)
  if (points.length === 0) return volume
  const aside = { epoch: volume.epoch, sinceMs: now, points }
  return withState(
    { ...volume, removedCheckpoints: [...volume.removedCheckpoints, aside] },
    { points: all.filter(({ isDropped }) => isDropped) },
  )
}

/** Gives back the checkpoints of the copy that was adopted. They are as old as they were at its removal. */
export function withCheckpointsBack(volume: SwarmVolume, epoch: number, now: number): SwarmVolume {
  const adopted = volume.removedCheckpoints.find((each) => each.epoch === epoch)
  if (adopted === undefined) return volume
  const pausedMs = Math.max(0, now - adopted.sinceMs)
  return release(volume, adopted, (point) => ({ ...point, restedMs: point.restedMs + pausedMs }))
}

/** Has the nodes delete the checkpoints of files that are discarded or gone. */
export const dropRemovedCheckpoints: Step = (_round, volume) => {
  // A node can stop listing a copy before it reports that it has claimed that.
  const epochs = [volume.claim?.fromEpoch, ...listRemovedCopies(volume).map(({ epoch }) => epoch)]
  const ended = volume.removedCheckpoints.find(({ epoch }) => !epochs.includes(epoch))
  if (ended === undefined) return {}
  return { volumes: [release(volume, ended, (point) => ({ ...point, isDropped: true }))] }
}

export function isOfRemovedFiles({ removedCheckpoints }: SwarmVolume, id: string): boolean {
  return removedCheckpoints.some(({ points }) => points.some((point) => point.id === id))
}

function release(
  volume: SwarmVolume,
  aside: RemovedCheckpoints,
  change: (point: Checkpoint) => Checkpoint,
): SwarmVolume {
  const removedCheckpoints = volume.removedCheckpoints.filter((each) => each !== aside)
  const others = stateOf(volume).points.filter(({ id }) =>
    aside.points.every((point) => point.id !== id),
  )
  const points = [...aside.points.map(change), ...others].sort((a, b) => a.takenMs - b.takenMs)
  return withState({ ...volume, removedCheckpoints }, { points })
}
