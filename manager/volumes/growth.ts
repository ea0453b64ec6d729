/** Raises the size of a volume that grows with its data. The next measurement carries that out. */
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { canSnapshot } from '../model/checkpoints/sets.ts'
import { isNodeUp } from '../model/volumes/homes.ts'
import {
  findGrownBytes,
  getAskedBytes,
  getGrowingBytes,
  getRoomOf,
  hasGrown,
  isDueToGrow,
} from '../model/volumes/size.ts'
import type { View } from '../store/view.ts'
import type { Step } from './step.ts'

export const growIfDue: Step = ({ view }, volume) => {
  const { production, operation, usage } = volume
  if (production && usage && lacksRoomForCopy(view, volume))
    return {
      volumes: [{ ...volume, production: { ...production, sizeBytes: usage.capacityBytes } }],
    }
  // Nothing is measured during a backup, so the home's word must do.
  const hasItsSize = hasGrown(volume) || (canSnapshot(volume) && usage?.measuredWallMs === 0)
  const isDue =
    operation === undefined
      ? isDueToGrow(volume)
      : yieldsToGrowth(volume) && hasItsSize && isFillingUnmeasured(view, volume)
  const sizeBytes = isDue ? findGrownBytes(view, volume) : undefined
  if (production === undefined || sizeBytes === undefined) return {}
  return { volumes: [{ ...volume, production: { ...production, sizeBytes } }] }
}

/** A file system that cannot grow in place is copied. Others may have taken the room for that meanwhile. */
function lacksRoomForCopy(view: View, volume: SwarmVolume): boolean {
  const { operation, usage, nodeId } = volume
  const isPending = operation === undefined && usage?.isSizeFixed === true && !hasGrown(volume)
  return isPending && getRoomOf(view.nodes.get(nodeId)) < getGrowingBytes(volume)
}

/** A backup can take hours. Only one that is a deployment's way back goes before a growth. */
export function yieldsToGrowth({ operation, checkpoints }: SwarmVolume): boolean {
  return operation?.kind === 'backup' && !operation.stopsTasks && !checkpoints?.round?.operationId
}

/** Returns whether the home has not tried a larger size yet. */
export function awaitsGrowth(view: View, volume: SwarmVolume): boolean {
  const { usage, failures, nodeId } = volume
  return (
    usage !== undefined &&
    canSnapshot(volume) &&
    getAskedBytes(volume) > usage.askedBytes &&
    isNodeUp(view, nodeId) &&
    failures.every(({ kind }) => kind !== 'measure')
  )
}

/** Returns whether the home has seen the volume fill up since the last measurement. */
export function isFillingUnmeasured(view: View, volume: SwarmVolume): boolean {
  const growingBytes = getGrowingBytes(volume)
  const home = growingBytes > 0 ? view.nodes.get(volume.nodeId) : undefined
  const { measuredWallMs = 0, capacityBytes = 0 } = volume.usage ?? {}
  return (
    home?.description?.volumeSupport?.filling.get(volume.name) === growingBytes &&
    (measuredWallMs === 0 || capacityBytes > 0) &&
    !isDueToGrow(volume)
  )
}
