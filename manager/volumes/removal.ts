/**
 * Keeps the files of a removed volume for a while (docs/production.md). The volume loses its home,
 * which sets its copy aside. From then on that is a kept copy, which a user can adopt or discard.
 * `release.ts` decides which volumes are removed in this way.
 */
import { DAY_MS } from '../../lib/clock.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import {
  emptyBackupStatus,
  emptySwarmVolume,
  type KeptCopy,
  type SwarmVolume,
} from '../../proto/gen/volumes.ts'
import { isInScope } from '../model/access/access.ts'
import { listOwners } from '../model/access/ownership.ts'
import { isDiscarded, isRemoved, newDivergedCopy } from '../model/volumes/copies.ts'
import { withUntidy } from '../model/volumes/home-change.ts'
import type { View } from '../store/view.ts'
import { forgetVolume, toDiscarded } from './discards.ts'
import { withCheckpointsAside } from './removed/checkpoints.ts'
import type { Moment, Step } from './step.ts'

const KEEP_MS = 7 * DAY_MS

/** Returns the volume without its home. Throws in the same cases as `forgetVolume`. */
export function removeVolume(moment: Moment, volume: SwarmVolume): SwarmVolume {
  const { id, meta, name, labels, settings, declared, stated, production, nodeId, epoch } = volume
  const { backups = emptyBackupStatus } = volume
  const isEarlier = (copy: KeptCopy): boolean => copy.removedUntilMs !== undefined
  const own = { ...volume, copies: volume.copies.filter((copy) => !isEarlier(copy)) }
  const { copies, untidyNodeIds } = forgetVolume(moment, own, false)
  const kept = {
    ...newDivergedCopy(nodeId, epoch, moment.wallMs),
    removedUntilMs: moment.now + KEEP_MS,
    removedLabels: labels,
  }
  // The backups of a new volume with this name must not displace those of the removed one.
  const series = volume.lastEpoch + 1
  const resting = { scheduledWallMs: 0, owedWallMs: 0, failedWallMs: 0, error: '', failures: 0 }
  const { checkpoints, removedCheckpoints } = withCheckpointsAside(volume, moment.now)
  const removed: SwarmVolume = {
    ...emptySwarmVolume,
    id,
    meta,
    name,
    labels,
    settings,
    declared,
    stated,
    withheld: volume.withheld,
    production,
    imported: volume.imported,
    previewCopy: volume.previewCopy,
    checkpoints,
    removedCheckpoints,
    lastEpoch: series,
    copies: [...volume.copies.filter(isEarlier), ...copies, kept],
    seenCopies: volume.seenCopies,
    untidyNodeIds,
    backups: { ...backups, ...resting, series, isContinued: false, isOfOtherData: true },
  }
  return withUntidy(removed, [nodeId])
}

/** Returns the volume with these labels. A new owner inherits nothing from a removed volume. */
export function withLabels(
  view: View,
  volume: SwarmVolume,
  labels: SwarmVolume['labels'],
): SwarmVolume {
  // A service that mounts the volume again needs its settings, even before it has a new home.
  const isUnclaimed = isRemoved(volume) && volume.users.length === 0
  if (!isUnclaimed || isSameOwner(view, volume.labels, labels)) return { ...volume, labels }
  return {
    ...volume,
    labels,
    settings: undefined,
    declared: undefined,
    stated: undefined,
    withheld: [],
    production: undefined,
    imported: undefined,
    backups: { ...emptyBackupStatus, series: volume.backups?.series ?? 0 },
  }
}

/** Outside of stacks, only the scopes of tokens say which labels name an owner. */
function isSameOwner(view: View, was: SwarmVolume['labels'], is: SwarmVolume['labels']): boolean {
  if (was.has(STACK_LABEL) || is.has(STACK_LABEL))
    return was.get(STACK_LABEL) === is.get(STACK_LABEL)
  return listOwners(view).every((token) => isInScope(token, was) === isInScope(token, is))
}

/** Discards the files whose time is over. A removed volume is forgotten with the last of them. */
export const expireRemoved: Step = ({ now }, volume) => {
  const { operation, claim, users, otherServiceIds } = volume
  if (volume.copies.every(({ removedUntilMs }) => removedUntilMs === undefined)) return {}
  const adoptedEpoch = (operation?.claim ?? claim)?.fromEpoch
  const getUntilMs = (copy: KeptCopy): number =>
    isDiscarded(copy) || copy.epoch === adoptedEpoch ? Infinity : (copy.removedUntilMs ?? Infinity)
  const copies = volume.copies.map((copy) =>
    getUntilMs(copy) <= now ? toDiscarded(copy, now) : copy,
  )
  const isUnused = users.length + otherServiceIds.length === 0 && operation === undefined
  const isForgotten = isRemoved(volume) && isUnused && copies.every(isDiscarded)
  const nextMs = Math.min(...copies.map(getUntilMs))
  return {
    volumes: [{ ...volume, copies, isForgotten }],
    nextMs: nextMs === Infinity ? undefined : nextMs,
  }
}
