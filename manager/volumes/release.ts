/** Decides what must happen before a node removes its own volume of a name (`volume rm`). */
import { refusal } from '../../lib/errors.ts'
import type { SwarmVolume, VolumeChange, VolumeRemove } from '../../proto/gen/volumes.ts'
import { isPreviewVolume } from '../model/stack-settings/previews.ts'
import { listRemovedCopies } from '../model/volumes/copies.ts'
import { findVolume } from '../model/volumes/homes.ts'
import type { View } from '../store/view.ts'

/**
 * Returns the request that must succeed first, if the node is the home. Throws if the node's volume
 * is a former copy that is about to be set aside. After a `remove` request, the node must leave the
 * files alone.
 */
export function planRelease(
  view: View,
  nodeId: string,
  name: string,
  { canWait = false, awaitedId = '' }: Partial<VolumeRemove> = {},
): VolumeChange | undefined {
  const volume = findVolume(view, name)
  const remove = { nodeId, canWait, awaitedId }
  if (volume !== undefined && isKeptOn(view, volume, nodeId))
    return { name, action: { kind: 'remove', remove }, version: undefined }
  if (volume?.nodeId === nodeId) {
    // The node can set aside only the files that a claim has marked. Those of a first use are empty.
    if (volume.claim?.isFirstUse === false && !isDisposable(view, volume))
      throw refusal(
        `volume ${name} is still being set up, so its files could not be kept: try again, or, to delete them at once, first run 'tsswarm volume forget ${name}'`,
        'failed-precondition',
      )
    return { name, action: { kind: 'forget', forget: { force: false } }, version: undefined }
  }
  const former = volume?.copies.findLast((copy) => copy.nodeId === nodeId)
  if (former !== undefined && volume?.untidyNodeIds.includes(nodeId))
    throw refusal(
      `this node keeps a former copy of volume ${name}: delete it with 'tsswarm volume discard ${name} --copy ${former.epoch}'`,
      'failed-precondition',
    )
  return undefined
}

function isKeptOn(view: View, volume: SwarmVolume, nodeId: string): boolean {
  const { claim, untidyNodeIds } = volume
  // The node may have missed the answer to its first request.
  if (volume.nodeId !== nodeId)
    return untidyNodeIds.includes(nodeId) && listRemovedCopies(volume).at(-1)?.nodeId === nodeId
  return !claim && !isDisposable(view, volume)
}

function isDisposable(view: View, { name, settings }: SwarmVolume): boolean {
  return settings?.perNode === true || isPreviewVolume(view, name)
}
