/**
 * Keeps the other copies of a volume when a promotion, a restore or an adoption replaces its data.
 * The former home may never return, so a standby or the old copy of a move can be all that is left.
 */

import {
  emptyStandby,
  type KeptCopy,
  type Standby,
  type SwarmVolume,
} from '../../proto/gen/volumes.ts'
import { NEWEST_SNAPSHOT } from '../../rules/volume-settings.ts'
import {
  hasHomeCopy,
  hasLastSnapshot,
  isDiscarded,
  newDivergedCopy,
} from '../model/volumes/copies.ts'
import type { View } from '../store/view.ts'
import type { Moment } from './step.ts'

export type Replacement = {
  /** The standby whose copy becomes the current one. */
  readonly promoted?: Standby | undefined
  readonly spareEpochs?: readonly number[]
}

/**
 * Returns the volume whose standbys must copy again. Even one that seems older than the promoted
 * standby is kept, because it may have gone on copying without a leader.
 */
export function withReplacedData(
  { view, wallMs }: Moment,
  volume: SwarmVolume,
  { promoted, spareEpochs = [] }: Replacement,
): SwarmVolume {
  let { lastEpoch } = volume
  const ofStandbys = listHolders(view, volume)
    .filter((each) => each.nodeId !== promoted?.nodeId && each.snapshot !== '')
    .map(({ nodeId, snapshot, takenWallMs }, at): KeptCopy => {
      const copy = newDivergedCopy(nodeId, spareEpochs[at] ?? ++lastEpoch, takenWallMs || wallMs)
      return { ...copy, snapshot, isOfStandby: true }
    })
  const keep = (copy: KeptCopy): KeptCopy => {
    const chosen = { ...copy, isNewer: false }
    if (isDiscarded(copy) || copy.sinceWallMs <= (promoted?.takenWallMs ?? -1)) return chosen
    if (!hasHomeCopy(view, volume)) return { ...chosen, reason: 'diverged', untilMs: undefined }
    // The new data lacks this copy's writes, so a confirmation of it must not let the copy expire.
    return copy.reason === 'moved' ? { ...chosen, untilMs: undefined } : chosen
  }
  return {
    ...volume,
    lastEpoch,
    copies: [...volume.copies.map(keep), ...ofStandbys],
    standbys: volume.standbys.map((each) => ({ ...emptyStandby, nodeId: each.nodeId })),
  }
}

/**
 * Returns the standbys, the nodes on which a failed move has left a whole snapshot, and the former
 * standbys that still have theirs.
 */
export function listHolders(view: View, volume: SwarmVolume): readonly Standby[] {
  const listsSnapshot = (nodeId: string): boolean =>
    (view.nodes.get(nodeId)?.description?.volumeSupport?.copies ?? []).some(
      ({ kind, volumeId, epoch }) =>
        kind === 'standby' && volumeId === volume.id && epoch === volume.epoch,
    )
  const holders = new Map(volume.standbys.map((each) => [each.nodeId, each]))
  const targets = volume.copies.filter(({ reason }) => reason === 'unfinished')
  const listing = [...volume.standbys, ...targets].map(({ nodeId }) => nodeId).filter(listsSnapshot)
  const former = volume.untidyNodeIds.filter(
    (id) =>
      id !== volume.nodeId &&
      hasLastSnapshot(view, volume, id) &&
      !volume.copies.some(({ nodeId, snapshot }) => nodeId === id && snapshot !== ''),
  )
  for (const nodeId of [...listing, ...former])
    if (!holders.get(nodeId)?.snapshot)
      holders.set(nodeId, { ...emptyStandby, nodeId, snapshot: NEWEST_SNAPSHOT })
  return [...holders.values()]
}
