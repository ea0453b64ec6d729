/** The two ways in which a volume gets a home. Both give the volume a new epoch. */

import { DAY_MS } from '../../../lib/clock.ts'
import {
  type CopyReason,
  emptyVolumeClaim,
  emptyVolumeMirror,
  type KeptCopy,
  type SwarmVolume,
  type VolumeClaim,
} from '../../../proto/gen/volumes.ts'
import { getKeepOldMs } from '../../../rules/volume-settings.ts'
import type { Stamp } from '../task.ts'
import { newDivergedCopy } from './copies.ts'

export function withFirstHome(
  volume: SwarmVolume,
  nodeId: string,
  claim: Pick<VolumeClaim, 'mode' | 'isFirstUse'>,
): SwarmVolume {
  const epoch = volume.lastEpoch + 1
  return {
    ...volume,
    nodeId,
    epoch,
    lastEpoch: epoch,
    claim: { ...emptyVolumeClaim, ...claim },
    imported: undefined,
  }
}

export type NextHome = Pick<
  SwarmVolume,
  'nodeId' | 'epoch' | 'claim' | 'hasSnapshots' | 'hasBlockFile' | 'baseSnapshot' | 'standbys'
> & {
  /** What the former copy becomes. Undefined if it is the same files as the next one. */
  readonly former: CopyReason | undefined
  /** Whether the next copy was the complete mirror of the former one. */
  readonly usesMirror?: boolean
  readonly isDisplaced?: boolean
  /** When the former copy expires although it has diverged. */
  readonly undoUntilMs?: number | undefined
}

export function withNextHome(volume: SwarmVolume, next: NextHome, stamp: Stamp): SwarmVolume {
  const { former, standbys, usesMirror = false, isDisplaced = false, undoUntilMs, ...home } = next
  const keep = (epochs: readonly number[]): readonly KeptCopy[] =>
    former === undefined || volume.nodeId === ''
      ? []
      : epochs.map((epoch) => ({
          ...newDivergedCopy(volume.nodeId, epoch, stamp.wallMs),
          reason: former,
          isFormerSide: usesMirror,
          undoUntilMs,
          untilMs:
            former === 'moved'
              ? stamp.now + (usesMirror ? DAY_MS : getKeepOldMs(volume.settings))
              : undefined,
        }))
  const { claim, epoch, formerEpochs, mirror } = volume
  const likely = claim === undefined ? [epoch] : formerEpochs
  // A claim may have marked an older copy without the managers hearing of it. Such a copy comes
  // first in the list, because an adoption takes the last one.
  const doubtful = claim !== undefined && (claim.fromEpoch > 0 || likely.length > 0) ? [epoch] : []
  const staying = standbys.filter(({ nodeId }) => nodeId !== home.nodeId)
  // Unless a move has just used them, a former standby's snapshots and staged files are left over.
  const littered = volume.standbys
    .map(({ nodeId }) => nodeId)
    .filter(
      (id) =>
        (former !== 'moved' || (volume.hasBlockFile && !usesMirror)) &&
        staying.every(({ nodeId }) => nodeId !== id),
    )
  return withUntidy(
    {
      ...volume,
      ...home,
      lastEpoch: Math.max(volume.lastEpoch, home.epoch),
      standbys: staying,
      mirror: mirror && {
        ...emptyVolumeMirror,
        isDisplaced,
        hasBeenComplete: mirror.hasBeenComplete,
        nodeId: mirror.nodeId === home.nodeId ? volume.nodeId : mirror.nodeId,
      },
      copies: [...keep(doubtful), ...volume.copies, ...keep(likely)],
      formerEpochs: former === undefined ? [...doubtful, ...likely] : [],
      isOpening: home.claim === undefined,
      jobs: [],
      failures: [],
      usage: volume.usage && { ...volume.usage, nextMs: 0, confirmedMs: 0, isSizeFixed: false },
      needsRestore: false,
      isRestoreDue: false,
      isStaying: false,
      // An unconfirmed claim may have marked files. They are found in the node's list once more.
      seenCopies: volume.seenCopies.filter(
        (each) => !claim || each !== `${volume.nodeId} ${epoch}`,
      ),
      search: undefined,
    },
    [volume.nodeId, ...littered],
  )
}

/** Asks these nodes to set aside or delete what they no longer need. */
export function withUntidy(volume: SwarmVolume, nodeIds: readonly string[]): SwarmVolume {
  const ids = new Set([...volume.untidyNodeIds, ...nodeIds])
  ids.delete('')
  // A job that is under way has older orders.
  const jobs = volume.jobs.filter(
    ({ kind, nodeId }) => kind !== 'tidy' || !nodeIds.includes(nodeId),
  )
  return { ...volume, untidyNodeIds: [...ids], jobs }
}
