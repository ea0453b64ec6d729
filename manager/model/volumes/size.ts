/** Says how large a volume's own file system should be, and lets it grow with its data. */
import type { Node } from '../../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { getGrowthBytes, isFilling, lacksInodes } from '../../../rules/data/growth.ts'
import { wantsFileSystem } from '../../../rules/volume-settings.ts'
import type { View } from '../../store/view.ts'

/** A file system is somewhat smaller than its file. */
const GROWN_RATIO = 0.9

/** Returns 0 if nobody has asked for a size. */
export function getAskedBytes({ settings, production }: SwarmVolume): number {
  return settings?.sizeBytes || (wantsFileSystem(settings) ? (production?.sizeBytes ?? 0) : 0)
}

/** Returns the present size of a volume that grows with its data, and 0 for any other. */
export function getGrowingBytes({ settings, production, usage }: SwarmVolume): number {
  if (production === undefined || settings?.sizeBytes || !wantsFileSystem(settings)) return 0
  return Math.max(production.sizeBytes, usage?.capacityBytes ?? 0)
}

/** Returns whether the home is carrying out a new size. */
export function isGrowing(volume: SwarmVolume): boolean {
  const { usage, jobs } = volume
  return usage?.askedBytes !== getAskedBytes(volume) && jobs.some(({ kind }) => kind === 'measure')
}

/** A node that has reported no room finds out when it tries. */
export function getRoomOf(node: Node | undefined): number {
  return node?.description?.volumeSupport?.roomBytes ?? Number.POSITIVE_INFINITY
}

/** Returns whether the last measurement has found the present size. */
export function hasGrown(volume: SwarmVolume): boolean {
  return (volume.usage?.capacityBytes ?? 0) >= GROWN_RATIO * getGrowingBytes(volume)
}

/** Returns whether the last measurement asks for more room. */
export function isDueToGrow(volume: SwarmVolume): boolean {
  const {
    usedBytes = 0,
    capacityBytes = 0,
    usedInodes = 0,
    capacityInodes = 0,
  } = volume.usage ?? {}
  const growingBytes = getGrowingBytes(volume)
  return (
    growingBytes > 0 &&
    hasGrown(volume) &&
    (isFilling(growingBytes, capacityBytes - usedBytes) ||
      lacksInodes(capacityInodes, capacityInodes - usedInodes))
  )
}

/** Returns the next size. Each node with a copy must have room for it, or that copy would end. */
export function findGrownBytes(view: View, volume: SwarmVolume): number | undefined {
  const { usage, standbys } = volume
  const presentBytes = getGrowingBytes(volume)
  const rooms = [volume, ...standbys].map(({ nodeId }) => getRoomOf(view.nodes.get(nodeId)))
  // A file system that cannot grow in place is copied into a new one.
  const roomBytes = Math.min(...rooms) - (usage?.isSizeFixed ? presentBytes : 0)
  const growthBytes = getGrowthBytes(presentBytes, roomBytes)
  return growthBytes > 0 ? presentBytes + growthBytes : undefined
}
