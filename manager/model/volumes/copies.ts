/**
 * Says which copies of a volume the nodes have, and when a copy may be deleted. Every deletion of a
 * kept copy or a standby asks this file first (docs/volumes.md).
 */
import type { Node, NodeCopy } from '../../../proto/gen/objects.ts'
import { emptyKeptCopy, type KeptCopy, type SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'
import { isHomeLost, isNodeUp } from './homes.ts'

/** Returns a copy that only a user deletes. */
export function newDivergedCopy(nodeId: string, epoch: number, sinceWallMs: number): KeptCopy {
  return { ...emptyKeptCopy, nodeId, epoch, reason: 'diverged', sinceWallMs }
}

export function listsAllCopies(node: Node | undefined): boolean {
  const support = node?.description?.volumeSupport
  return support?.listsCopies === true && !support.isPartial
}

/** Returns the copy with this epoch, if the node has listed it. */
export function findListedCopy(
  view: View,
  { id }: SwarmVolume,
  { nodeId, epoch }: Pick<KeptCopy, 'nodeId' | 'epoch'>,
): NodeCopy | undefined {
  const copies = view.nodes.get(nodeId)?.description?.volumeSupport?.copies
  return copies?.find(
    (copy) => copy.volumeId === id && copy.epoch === epoch && copy.kind !== 'standby',
  )
}

/** Returns whether the home is up, and nothing suggests that it lacks the current copy. */
export function hasHomeCopy(view: View, volume: SwarmVolume): boolean {
  const { nodeId, claim, isOpening, failures } = volume
  if (!isNodeUp(view, nodeId) || claim !== undefined || isOpening || isInDoubt(volume)) return false
  if (isSetBack(view, volume)) return false
  return listsAllCopies(view.nodes.get(nodeId))
    ? findListedCopy(view, volume, volume)?.kind === 'live'
    : !failures.some((each) => each.nodeId === nodeId && each.kind === 'measure')
}

/** A standby that was dropped while it was away keeps its snapshot for as long as the home is lost. */
export function hasLastSnapshot(view: View, volume: SwarmVolume, nodeId: string): boolean {
  if (
    volume.isForgotten ||
    !isHomeLost(view, volume) ||
    volume.standbys.some((each) => each.nodeId === nodeId)
  )
    return false
  const copies = view.nodes.get(nodeId)?.description?.volumeSupport?.copies ?? []
  return copies.some(({ kind, volumeId }) => kind === 'standby' && volumeId === volume.id)
}

/** Returns whether the home has found that its disk is a clone, or was set back to a snapshot. */
export function isSetBack(view: View, volume: SwarmVolume): boolean {
  return findListedCopy(view, volume, volume)?.isSetBack === true
}

/** Returns the latest stamp that the current copy is known to have, or 0. */
export function getStampWallMs({ stamp, epoch }: SwarmVolume): number {
  return stamp?.epoch === epoch ? stamp.wallMs : 0
}

/** Returns whether some node may have newer data than the home. No task starts meanwhile. */
export function isInDoubt({ search, copies }: SwarmVolume): boolean {
  return search !== undefined || copies.some((copy) => copy.isNewer && !isDiscarded(copy))
}

/** Returns whether the current copy has gone on from this one's blocks, with all of its writes. */
export function isFormerSide(copy: KeptCopy): boolean {
  return copy.isFormerSide && copy.reason === 'moved' && copy.untilMs !== undefined
}

/** Returns when a copy expires beside a volume that has a home. Undefined if only a user deletes it. */
export function getExpiryMs({ untilMs, undoUntilMs }: KeptCopy): number | undefined {
  return untilMs ?? undoUntilMs
}

/** Older versions mark a diverged copy that a user has discarded only with a time. */
export function isDiscarded({ isDiscarded, reason, untilMs }: KeptCopy): boolean {
  return isDiscarded || (reason === 'diverged' && untilMs !== undefined)
}

/**
 * Returns the copies to delete now. A copy expires only if the home has shown since then that it
 * has the current one, because a dead home counts as up for some seconds.
 */
export function listDoomedCopies(view: View, volume: SwarmVolume): readonly KeptCopy[] {
  const { copies, usage, isForgotten, mirror } = volume
  // An old copy is the second one until the mirror is whole. The mirror's node may need its room.
  const awaitsMirror = (nodeId: string): boolean =>
    mirror !== undefined && mirror.nodeId !== nodeId && !mirror.link?.isComplete
  const hasExpired = (copy: KeptCopy): boolean =>
    (getExpiryMs(copy) ?? Infinity) <= (usage?.confirmedMs ?? 0) &&
    hasHomeCopy(view, volume) &&
    !awaitsMirror(copy.nodeId)
  return copies.filter((copy) => isForgotten || isDiscarded(copy) || hasExpired(copy))
}

/** Returns whether the volume was removed, and has had no home since. */
export function isRemoved({ nodeId, copies }: SwarmVolume): boolean {
  return nodeId === '' && copies.some(({ removedUntilMs }) => removedUntilMs !== undefined)
}

/** Returns the files that are left of removed volumes with this name, the newest last. */
export function listRemovedCopies({ copies }: SwarmVolume): readonly KeptCopy[] {
  return copies.filter((copy) => copy.removedUntilMs !== undefined && !isDiscarded(copy))
}

/** Returns the other copies that a user can switch to, the newest last. */
export function listAdoptableCopies(view: View, volume: SwarmVolume): readonly KeptCopy[] {
  const isComplete = (copy: KeptCopy): boolean =>
    copy.reason !== 'unfinished' || findListedCopy(view, volume, copy) !== undefined
  return volume.copies
    .filter((copy) => !isDiscarded(copy) && isComplete(copy) && copy.removedUntilMs === undefined)
    .toSorted((a, b) => Number(a.isNewer) - Number(b.isNewer) || a.sinceWallMs - b.sinceWallMs)
}
