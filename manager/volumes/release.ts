/** Decides what must happen before a node removes its own volume of a name (`volume rm`). */
import { refusal } from '../../lib/errors.ts'
import type { VolumeChange } from '../../proto/gen/volumes.ts'
import { findVolume } from '../model/volumes/homes.ts'
import type { View } from '../store/view.ts'

/**
 * Returns the request that must succeed first, if the node is the home. Throws if the node's volume
 * is a former copy that is about to be set aside.
 */
export function planRelease(view: View, nodeId: string, name: string): VolumeChange | undefined {
  const volume = findVolume(view, name)
  if (volume?.nodeId === nodeId)
    return { name, action: { kind: 'forget', forget: { force: false } }, version: undefined }
  if (
    volume?.untidyNodeIds.includes(nodeId) &&
    volume.copies.some((copy) => copy.nodeId === nodeId)
  )
    throw refusal(
      `this node keeps a former copy of volume ${name}: delete it with 'tsswarm volume discard ${name}'`,
      'failed-precondition',
    )
  return undefined
}
