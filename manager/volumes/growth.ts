/** Raises the size of a volume that grows with its data. The next measurement carries that out. */
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { findGrownBytes, getGrowingBytes, isDueToGrow } from '../model/volumes/size.ts'
import type { View } from '../store/view.ts'
import type { Step } from './step.ts'

export const growIfDue: Step = ({ view }, volume) => {
  const { production, operation } = volume
  const sizeBytes = findGrownBytes(view, volume)
  if (production === undefined || sizeBytes === undefined || operation !== undefined) return {}
  return { volumes: [{ ...volume, production: { ...production, sizeBytes } }] }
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
