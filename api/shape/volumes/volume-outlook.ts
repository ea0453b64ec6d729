/**
 * Says for any volume what is lost if its home dies now, and how far back a user can go.
 * `manager/model/volumes/outlook.ts` judges the standbys and backups. This file adds the volumes
 * without a home, and the data that is not in the volume.
 */

import { findDatabaseFlaw } from '../../../manager/model/backups/databases.ts'
import { findReachMs } from '../../../manager/model/checkpoints/reach.ts'
import { isPreviewVolume } from '../../../manager/model/stack-settings/previews.ts'
import { hasOwnBackup } from '../../../manager/model/volumes/backups.ts'
import { isInDoubt, isRemoved } from '../../../manager/model/volumes/copies.ts'
import { findNodeVolume } from '../../../manager/model/volumes/homes.ts'
import { listMissedPaths } from '../../../manager/model/volumes/missed-paths.ts'
import { formatReach, getOutlook } from '../../../manager/model/volumes/outlook.ts'
import type { View } from '../../../manager/store/view.ts'
import { emptyBackupStatus, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { OutlookJson } from '../../../rules/api/volume-status.ts'
import { formatLoss } from '../../../rules/data/loss.ts'
import { formatUnsynced } from '../../../rules/data/unsynced.ts'

export type ShownOutlook = OutlookJson & { readonly lossMs?: number | undefined }

export function describeOutlook(view: View, volume: SwarmVolume, wallMs: number): ShownOutlook {
  const outlook = getOutlook(view, volume, { now: view.timeMs, wallMs })
  const { rescue, lossMs, isMirrored, reachMs, loss, reach } = outlook
  const pointsMs = findReachMs(view, volume, wallMs)
  const GoingBack =
    pointsMs === undefined ? reach : `checkpoints from ${formatReach(pointsMs)} ago on; ${reach}`
  const other = findOtherAnswer(view, volume)
  if (other !== undefined) {
    const [Protection, AtRisk, IfHomeDies] = other
    return { Protection, AtRisk, IfHomeDies, GoingBack }
  }
  const missed = [...new Set(listMissedPaths(view, volume).map(({ path }) => path))].join(', ')
  if (missed !== '')
    return {
      Protection: 'partial',
      AtRisk: 'all data',
      IfHomeDies: `you lose all of ${missed}, which is not in the volume; of the volume, you lose ${loss}`,
      GoingBack:
        reachMs === undefined ? GoingBack : `no backup of ${missed}; of the volume, ${GoingBack}`,
    }
  // The backups of a volume that has had no data yet are as good as they can be.
  const { isEmpty, count, checkError, place } = volume.backups ?? emptyBackupStatus
  const isNew =
    hasOwnBackup(volume) && isEmpty && count === 0 && checkError === '' && place !== 'own-disk'
  const isSaved = reachMs !== undefined && findDatabaseFlaw(view, volume) === undefined
  const withStandby = isSaved || isNew ? 'both' : 'standby'
  const alone = rescue === 'backup' || isNew ? 'backup' : 'none'
  const Protection = rescue === 'none' || rescue === 'backup' ? alone : withStandby
  const known = { Protection, IfHomeDies: `you lose ${loss}`, GoingBack } as const
  if (isMirrored && lossMs === 0) return { ...known, AtRisk: formatUnsynced(0), lossMs }
  const AtRisk = lossMs === undefined ? 'all data' : `at most ${formatLoss(lossMs)}`
  return { ...known, AtRisk, lossMs }
}

function findOtherAnswer(
  view: View,
  volume: SwarmVolume,
): readonly [ShownOutlook['Protection'], atRisk: string, ifHomeDies: string] | undefined {
  const { id, name, nodeId, settings, users, otherServiceIds, copies } = volume
  const perNode = 'each node has its own files, and you lose those of the node that dies'
  if (settings?.perNode) return ['exempt', '', perNode]
  if (isRemoved(volume))
    return ['exempt', '', 'it was removed, and its kept files are lost with their node']
  if (isPreviewVolume(view, name))
    return ['exempt', '', 'you lose all data, which belongs to a preview and expires with it']
  // Every swarm has a node. A caller who may read none must not take the standbys for lost.
  const [anyNode] = view.nodes.list()
  if (anyNode === undefined)
    return ['unknown', 'unknown', 'unknown, because you may not read nodes']
  if (isInDoubt(volume)) return ['unknown', 'unknown', 'unknown until the newest copy is found']
  if (volume.difference !== undefined)
    return ['unknown', 'unknown', 'unknown, because one of its two copies is damaged']
  const isSpread = id === '' || (users.length === 0 && otherServiceIds.length > 0)
  if (nodeId !== '' && !isSpread) return undefined
  const held = [...view.nodes.list()].flatMap((node) => findNodeVolume(node, name) ?? [])
  if (held.length === 0 && copies.length > 0)
    return ['none', 'all data', 'it has no home, and each old copy is lost with its node']
  if (held.length === 0 && !isSpread) return ['exempt', '', 'it has no home and no data yet']
  return held.some(({ hasOptions }) => hasOptions)
    ? ['unknown', 'unknown', 'it depends on the storage that its driver options name']
    : ['none', 'all data', perNode]
}
