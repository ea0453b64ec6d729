/** Plans the `restore` operation that makes a new copy from a checkpoint. */
import type { Checkpoint } from '../../../proto/gen/checkpoints.ts'
import {
  emptySwarmVolume,
  type SwarmVolume,
  type VolumeOperation,
} from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { nameOfNodeId } from '../volumes/homes.ts'
import { findMissingTool, findUnfitness, listStorageTools } from '../volumes/targets.ts'

export type CheckpointRestore = Pick<
  VolumeOperation,
  'kind' | 'cause' | 'nodeId' | 'sourceName' | 'snapshot' | 'checkpointVolumeId'
>

type Target = {
  /** The volume that gets the copy. By default it is a new one. */
  readonly volume?: SwarmVolume
  /** The only node to consider. */
  readonly nodeId?: string | undefined
}

/**
 * Returns the plan, or why no node can make the copy. A volume with a home stays there if it can. A
 * new one avoids the source's home, which has the most to do.
 */
export function planCheckpointRestore(
  view: View,
  source: SwarmVolume,
  point: Checkpoint,
  { volume = emptySwarmVolume, nodeId }: Target = {},
): CheckpointRestore | string {
  const rankOf = (id: string): number => (id === volume.nodeId ? 0 : id === source.nodeId ? 2 : 1)
  const nodes = point.nodeIds
    .filter((id) => (nodeId ?? id) === id)
    .toSorted((a, b) => rankOf(a) - rankOf(b))
    .flatMap((id) => view.nodes.get(id) ?? [])
  const obstacles = nodes.map(
    (node) =>
      findUnfitness(view, [volume], node) ??
      findMissingTool(node, ['rsync', ...listStorageTools(volume.settings)]),
  )
  const node = nodes[obstacles.indexOf(undefined)]
  if (node === undefined) {
    const holders = point.nodeIds.map((id) => nameOfNodeId(view, id)).join(' and ')
    return obstacles[0] ?? `checkpoint ${point.id} is only on ${holders || 'no node'}`
  }
  return {
    kind: 'restore',
    cause: 'request',
    nodeId: node.id,
    sourceName: source.name,
    snapshot: point.id,
    checkpointVolumeId: source.id,
  }
}
