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

/** Returns the volume whose standbys must copy again, unless the new data has all their writes. */
export function withReplacedData(
  { view }: Moment,
  volume: SwarmVolume,
  { promoted, spareEpochs = [] }: Replacement,
): SwarmVolume {
  const isContained = ({ snapshot, takenMs }: Standby): boolean =>
    snapshot !== NEWEST_SNAPSHOT && takenMs < (promoted?.takenMs ?? -1)
  let { lastEpoch } = volume
  const ofStandbys = volume.standbys
    .filter((each) => each.snapshot !== '' && each !== promoted && !isContained(each))
    .map(({ nodeId, snapshot, takenWallMs }, at): KeptCopy => {
      const copy = newDivergedCopy(nodeId, spareEpochs[at] ?? ++lastEpoch, takenWallMs)
      return { ...copy, snapshot, isOfStandby: true }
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
    standbys: volume.standbys.map((each) =>
      isContained(each) ? each : { ...emptyStandby, nodeId: each.nodeId },
    ),
  }
}
