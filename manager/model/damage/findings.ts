/** Stores what a node reports without a job. Each node can speak only for its own disk. */
import type { SwarmVolume, VolumeFinding } from '../../../proto/gen/volumes.ts'
import { stateOf, withState } from '../checkpoints/sets.ts'

export function withFinding(
  volume: SwarmVolume,
  nodeId: string,
  { lostCheckpointIds, copiesDiffer }: VolumeFinding,
): SwarmVolume {
  const { mirror, epoch, difference, checkpoints } = volume
  const points = stateOf(volume).points.map((point) =>
    lostCheckpointIds.includes(point.id)
      ? { ...point, nodeIds: point.nodeIds.filter((id) => id !== nodeId) }
      : point,
  )
  const next = checkpoints ? withState(volume, { points }) : volume
  // A report that was on its way must not undo the user's choice.
  const isNew = copiesDiffer && mirror?.nodeId === nodeId && !difference && !mirror.comparesAll
  return isNew ? { ...next, difference: { nodeId, epoch, goodNodeId: '' } } : next
}
