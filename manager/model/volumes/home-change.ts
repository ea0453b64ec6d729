/** The two ways in which a volume gets a home. Both give the volume a new epoch. */

import type { CopyReason, KeptCopy, SwarmVolume, VolumeClaim } from '../../../proto/gen/volumes.ts'
import { getKeepOldMs } from '../../../rules/volume-settings.ts'
import type { Stamp } from '../task.ts'

export function withFirstHome(
  volume: SwarmVolume,
  nodeId: string,
  claim: Pick<VolumeClaim, 'mode' | 'isFirstUse'>,
): SwarmVolume {
  const epoch = volume.lastEpoch + 1
  return { ...volume, nodeId, epoch, lastEpoch: epoch, claim: { ...claim, fromEpoch: 0 } }
}

export type NextHome = Pick<
  SwarmVolume,
  'nodeId' | 'epoch' | 'claim' | 'hasSnapshots' | 'baseSnapshot' | 'standbys'
> & {
  /** What the former copy becomes. Undefined if it is the same files as the next one. */
  readonly former: CopyReason | undefined
}

export function withNextHome(volume: SwarmVolume, next: NextHome, stamp: Stamp): SwarmVolume {
  const { former, standbys, ...home } = next
  const kept: readonly KeptCopy[] =
    former === undefined || volume.nodeId === '' || volume.claim !== undefined
      ? []
      : [
          {
            nodeId: volume.nodeId,
            epoch: volume.epoch,
            reason: former,
            sinceWallMs: stamp.wallMs,
            untilMs: former === 'moved' ? stamp.now + getKeepOldMs(volume.settings) : undefined,
          },
        ]
  // Unless a move has just used them, a former standby's snapshots and staged files are left over.
  const isLittered = former !== 'moved' && volume.standbys.some((s) => s.nodeId === home.nodeId)
  return withUntidy(
    {
      ...volume,
      ...home,
      lastEpoch: Math.max(volume.lastEpoch, home.epoch),
      standbys: standbys.filter(({ nodeId }) => nodeId !== home.nodeId),
      copies: [...volume.copies, ...kept],
      jobs: [],
      failures: [],
      usage: volume.usage && { ...volume.usage, nextMs: 0 },
      needsRestore: false,
    },
    isLittered ? [volume.nodeId, home.nodeId] : [volume.nodeId],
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
