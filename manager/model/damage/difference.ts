/**
 * Reads and changes the mark of a volume whose two copies have differed (docs/mirrors.md#damaged-blocks).
 * While it is there, nobody knows which copy is good, so the volume changes its home only in a failover.
 */
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { problem } from '../volumes/backup-problems.ts'
import { referToNode } from '../volumes/doubt.ts'
import { nameOfNodeId } from '../volumes/homes.ts'

export function hasDifference({ difference }: SwarmVolume): boolean {
  return difference !== undefined
}

/** Returns whether a user has named the home's copy as the good one. */
export function isHomeChosen({ difference, nodeId }: SwarmVolume): boolean {
  return difference?.goodNodeId === nodeId
}

/** Stores the user's choice, if there is anything to choose. */
export function withGoodCopy(volume: SwarmVolume, goodNodeId: string): SwarmVolume {
  const { difference } = volume
  return difference ? { ...volume, difference: { ...difference, goodNodeId } } : volume
}

/** Says why the volume must not change its home, and what a user can do. */
export function describeDifference(view: View, volume: SwarmVolume): string {
  return `the two copies of volume ${volume.name} differ: ${advise(view, volume)}`
}

export function listDifferenceProblems(
  view: View,
  volume: SwarmVolume,
): readonly ReturnType<typeof problem>[] {
  const { name, difference } = volume
  if (difference === undefined || isHomeChosen(volume)) return []
  const saved = `${nameOfNodeId(view, difference.nodeId)} has both versions in its folder volumes/scrubs/${name}/damage`
  return [
    problem(
      `the two copies of volume ${name} differ, and no checkpoint shows which one is damaged: the volume does not move until you choose one, and ${saved}`,
      advise(view, volume),
    ),
  ]
}

function advise(view: View, volume: SwarmVolume): string {
  const { name, nodeId, epoch, mirror, difference } = volume
  if (isHomeChosen(volume)) return 'wait until the mirror has begun to take the chosen copy'
  const choose = (id: string): string =>
    `'tsswarm volume promote --force ${name} ${referToNode(view, id)}'`
  // After a failover, the former home has taken the blocks of the new one.
  const hasOther = difference?.epoch === epoch && difference.nodeId === mirror?.nodeId
  const other = hasOther
    ? `switch to the mirror's copy with ${choose(difference.nodeId)}`
    : 'first go back to an earlier point'
  return `check the data with your application's tools. If it is fine, keep it with ${choose(nodeId)}. If not, ${other}`
}
