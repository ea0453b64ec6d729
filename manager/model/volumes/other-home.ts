/** Tells a node that is about to create a volume whether the name has its home elsewhere. */
import type { VolumePlace } from '../../../proto/gen/volume-streams.ts'
import type { View } from '../../store/view.ts'
import { findVolume, nameOfNodeId } from './homes.ts'

export function findOtherHome(view: View, nodeId: string, name: string): VolumePlace {
  const { nodeId: homeId = '', settings, isForgotten } = findVolume(view, name) ?? {}
  const isFree = homeId === '' || homeId === nodeId || settings?.perNode || isForgotten
  return { home: isFree ? '' : nameOfNodeId(view, homeId) }
}
