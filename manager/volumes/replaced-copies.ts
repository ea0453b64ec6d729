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
import { hasHomeCopy, isDiscarded, newDivergedCopy } from '../model/volumes/copies.ts'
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
  // A move that has failed can leave a standby's first snapshot without a record.
  const listsSnapshot = ({ nodeId }: Standby): boolean =>
    (view.nodes.get(nodeId)?.description?.volumeSupport?.copies ?? []).some(
      ({ kind, volumeId, epoch }) =>
        kind === 'standby' && volumeId === volume.id && epoch === volume.epoch,
    )
  const ofStandbys = volume.standbys
    .filter((each) => each !== promoted && (each.snapshot !== '' || listsSnapshot(each)))
    .map(({ nodeId, snapshot, takenWallMs }, at): KeptCopy => {
      const copy = newDivergedCopy(nodeId, spareEpochs[at] ?? ++lastEpoch, takenWallMs || wallMs)
      return { ...copy, snapshot: snapshot || NEWEST_SNAPSHOT, isOfStandby: true }
    })
  const keep = (copy: KeptCopy): KeptCopy => {
    const isSpare = hasHomeCopy(view, volume) || copy.sinceWallMs <= (promoted?.takenWallMs ?? -1)
    const chosen = { ...copy, isNewer: false }
    return isSpare || isDiscarded(copy)
      ? chosen
      : { ...chosen, reason: 'diverged', untilMs: undefined }
  }
  return {
    ...volume,
    lastEpoch,
    copies: [...volume.copies.map(keep), ...ofStandbys],
    standbys: volume.standbys.map((each) => ({ ...emptyStandby, nodeId: each.nodeId })),
  }
}
