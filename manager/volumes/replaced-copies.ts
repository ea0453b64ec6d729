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
import { CHECKPOINT_KEEP_MS } from '../../rules/data/checkpoints.ts'
import { NEWEST_SNAPSHOT } from '../../rules/volume-settings.ts'
import {
  hasHomeCopy,
  hasLastSnapshot,
  isDiscarded,
  listAdoptableCopies,
  listRemovedCopies,
  newDivergedCopy,
} from '../model/volumes/copies.ts'
import { formatAdoption } from '../model/volumes/doubt.ts'
import { nameOfNodeId } from '../model/volumes/homes.ts'
import type { View } from '../store/view.ts'
import type { Moment } from './step.ts'

export type Replacement = {
  /** The standby whose copy becomes the current one. */
  readonly promoted?: Standby | undefined
  readonly spareEpochs?: readonly number[]
  /** As `findUndoUntilMs` returns it. */
  readonly undoUntilMs?: number | undefined
}

/**
 * Returns when the data that this operation replaces expires. It does so only if a user has given it
 * up by going back, and then together with the point that undoes that.
 */
export function findUndoUntilMs(
  { view, now }: Moment,
  volume: SwarmVolume,
  operationId: string,
): number | undefined {
  const { rewind } = volume.checkpoints ?? {}
  const isSaved =
    rewind?.operationId === operationId && rewind.undoId !== '' && rewind.epoch === volume.epoch
  return isSaved && hasHomeCopy(view, volume) ? now + CHECKPOINT_KEEP_MS : undefined
}

/**
 * Returns the volume whose standbys must copy again. Even one that seems older than the promoted
 * standby is kept, because it may have gone on copying without a leader.
 */
export function withReplacedData(
  { view, wallMs }: Moment,
  volume: SwarmVolume,
  { promoted, spareEpochs = [], undoUntilMs }: Replacement,
): SwarmVolume {
  let { lastEpoch } = volume
  const ofStandbys = listHolders(view, volume)
    .filter((each) => each.nodeId !== promoted?.nodeId && each.snapshot !== '')
    .map(({ nodeId, snapshot, takenWallMs }, at): KeptCopy => {
      const copy = newDivergedCopy(nodeId, spareEpochs[at] ?? ++lastEpoch, takenWallMs || wallMs)
      return { ...copy, snapshot, isOfStandby: true, undoUntilMs }
    })
  const keep = (copy: KeptCopy): KeptCopy => {
    const chosen = { ...copy, isNewer: false }
    if (isDiscarded(copy) || copy.sinceWallMs <= (promoted?.takenWallMs ?? -1)) return chosen
    if (!hasHomeCopy(view, volume))
      return { ...chosen, reason: 'diverged', untilMs: undefined, undoUntilMs: undefined }
    // The new data lacks this copy's writes, so the copy stays as long as the data that is replaced.
    const isPart = copy.reason === 'moved' && copy.untilMs !== undefined
    return isPart ? { ...chosen, untilMs: undefined, undoUntilMs } : chosen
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
  const isSettingAside = (id: string): boolean =>
    volume.copies.some(({ nodeId, snapshot }) => nodeId === id && snapshot !== '')
  // A move raises the epoch, so a snapshot with an earlier one can still have the replaced data.
  const listsSnapshot = (nodeId: string): boolean =>
    (view.nodes.get(nodeId)?.description?.volumeSupport?.copies ?? []).some(
      ({ kind, volumeId, epoch }) =>
        kind === 'standby' &&
        volumeId === volume.id &&
        (epoch === volume.epoch || !isSettingAside(nodeId)),
    )
  const holders = new Map(volume.standbys.map((each) => [each.nodeId, each]))
  const targets = volume.copies.filter(({ reason }) => reason === 'unfinished')
  const listing = [...volume.standbys, ...targets].map(({ nodeId }) => nodeId).filter(listsSnapshot)
  const former = volume.untidyNodeIds.filter(
    (id) => id !== volume.nodeId && hasLastSnapshot(view, volume, id) && !isSettingAside(id),
  )
  for (const nodeId of [...listing, ...former])
    if (!holders.get(nodeId)?.snapshot)
      holders.set(nodeId, { ...emptyStandby, nodeId, snapshot: NEWEST_SNAPSHOT })
  return [...holders.values()]
}

/** Names the newest kept copy that may have writes which the latest backup lacks. */
export function warnOfNewerCopy(view: View, volume: SwarmVolume): readonly string[] {
  const { name, backups } = volume
  const mayBeNewer = ({ isNewer, undoUntilMs, sinceWallMs }: KeptCopy): boolean =>
    isNewer || (undoUntilMs === undefined && sinceWallMs > (backups?.succeededWallMs ?? 0))
  const copy = [...listRemovedCopies(volume), ...listAdoptableCopies(view, volume)].findLast(
    mayBeNewer,
  )
  if (copy === undefined) return []
  return [
    `${nameOfNodeId(view, copy.nodeId)} keeps copy ${copy.epoch} of volume ${name}, which may be newer than the backup: switch to it with ${formatAdoption(view, volume, copy)}`,
  ]
}
